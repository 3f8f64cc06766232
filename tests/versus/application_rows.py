"""The rows of applications.py, and the command for the program of each language. None means that a skip was reported."""

import functools
import importlib.util
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness import TARGET, skip
from harness.builds import go_program, java_program
from harness.peers import installed, npm_install

PROGRAMS = Path(__file__).resolve().with_name("programs")
NPM_PACKAGES = [
    *("bullmq@6.9.14", "ioredis@6.2.0", "redis@6.4.0", "rate-limiter-flexible@11.10.0", "keyv@6.3.0", "@keyv/redis@6.3.0"),
    *("connect-redis@11.0.0", "express-session@1.19.0", "socket.io@4.8.4", "@socket.io/redis-adapter@8.3.0"),
]


@dataclass
class Row:
    label: str
    program: Callable[[], list[str] | None]
    library: str
    # Enough for about a second with one client. A turn has a part of them.
    units: int
    is_routed: bool = True
    # Copies of a recording differ in their database, and channels belong to none.
    is_replayed: bool = True


@functools.cache
def python() -> list[str] | None:
    if missing := [name for name in ("redis", "rq", "limits", "django_redis") if not importlib.util.find_spec(name)]:
        skip("Python's libraries", f"this Python lacks {', '.join(missing)}: see .ci/requirements.txt")
        return None
    return [sys.executable, str(PROGRAMS / "python" / "measure.py")]


@functools.cache
def node() -> list[str] | None:
    if not (installed("node") and installed("npm")):
        return None
    folder = os.path.join(TARGET, "versus-applications")
    npm_install(folder, *NPM_PACKAGES)
    return ["env", f"NODE_PATH={folder}/node_modules", "node", str(PROGRAMS / "node" / "measure.js")]


@functools.cache
def ruby() -> list[str] | None:
    return ["ruby", str(PROGRAMS / "sidekiq_jobs.rb")] if installed("sidekiq") else None


@functools.cache
def php() -> list[str] | None:
    if not installed("php"):
        return None
    probe = "require 'Illuminate/Queue/autoload.php'; require 'Illuminate/Redis/autoload.php'; new Redis();"
    if subprocess.run(["php", "-r", probe], capture_output=True, check=False).returncode != 0:
        skip("Laravel", "it needs php-illuminate-queue, php-illuminate-redis and php-redis")
        return None
    return ["php", str(PROGRAMS / "laravel_jobs.php")]


@functools.cache
def java() -> list[str] | None:
    return java_program("versus-java", "redisson", PROGRAMS / "RedissonUnits.java")


@functools.cache
def go() -> list[str] | None:
    return go_program("versus-go", PROGRAMS / "go", ".")


ROWS = [
    Row("queue: BullMQ", node, "bullmq", 1000, is_routed=False),
    Row("queue: BullMQ with a hash tag", node, "bullmq-tagged", 1000),
    Row("queue: rq", python, "rq", 100, is_routed=False),
    Row("queue: Sidekiq", ruby, "sidekiq", 2000),
    Row("queue: Laravel", php, "laravel", 2000),
    Row("limiter: limits, moving window", python, "limits", 4000),
    Row("limiter: rate-limiter-flexible", node, "rate-limiter-flexible", 6000),
    Row("limiter: Redisson", java, "limiter", 4000),
    Row("limiter: redis_rate", go, "redis_rate", 10_000),
    Row("lock: redis-py", python, "lock", 2000),
    Row("lock: Redisson, contended", java, "lock", 2000),
    Row("lock: redsync", go, "redsync", 6000),
    Row("sessions: connect-redis", node, "connect-redis", 4000),
    Row("cache: django-redis", python, "django-redis", 2000),
    Row("cache: Keyv", node, "keyv", 6000),
    Row("fan-out: Socket.IO to 10 servers", node, "socket.io", 2000, is_replayed=False),
]
