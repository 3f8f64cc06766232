#!/usr/bin/env python3
"""Applications that know no cluster work as their authors ship them: with default options, and without tags in their keys.

router-*    through the routers of three shards
failover-*  at the plain ports of one shard. Each job is done exactly once, although the primary is replaced meanwhile
single-*    on a single server with four workers

usage: applications.py [NAME ...]

It needs node, npm, and a Python that has redis, celery, limits, cachelib, django, django-redis and rq. Two checks run only by
name: router-langgraph needs langgraph and langgraph-checkpoint-redis, and failover-sidekiq needs the program sidekiq.
"""

import json
import multiprocessing
import os
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

from shipped import queues, routed
from shipped.programs import expect, node

from harness import PATIENCE_S, SERVER, Cluster, Failure, Server, check

CLI = Path(SERVER).with_name("shoal-cli")
# Most libraries wait for a reply without a limit.
CHECK_S = 3 * PATIENCE_S


def through_routers(application: Callable[[list[int]], None]) -> None:
    with Cluster(3, ["--cluster-databases", 16]) as cluster:
        cluster.create(0)
        application([cluster.open_router(server) for server in cluster.nodes])


def through_failover(application: Callable[[queues.Shard], None]) -> None:
    with Cluster(3, ["--port-face", "plain"]) as cluster:
        # redis-cli makes no cluster of fewer than three shards.
        addresses = [f"127.0.0.1:{server.port}" for server in cluster.nodes]
        subprocess.check_output([CLI, "cluster", "create", *addresses, "--replicas", "2", "--yes"], timeout=PATIENCE_S)
        cluster.wait_ok()
        [primary] = cluster.primaries()
        heir, replica = (server for server in cluster.nodes if server is not primary)
        ledger = Path(primary.home, "ledger")
        ledger.touch()
        application(queues.Shard(primary, heir, replica, ledger))


def single_bullmq() -> None:
    with Server(SERVER, "--workers", 4, "--workers-active", 4) as server:
        seen = json.loads(subprocess.check_output([*node("bullmq", "bullmq.js"), str(server.port)], timeout=PATIENCE_S))
        expect(seen["errors"][:3], [], "errors")
        check(list(seen["done"].values()) == [1] * seen["jobs"], "each job is done exactly once")
        expect(seen["counts"], {"completed": seen["jobs"]}, "states of the jobs")


QUICK: dict[str, Callable[[], None]] = {
    "router-redis-py": partial(through_routers, routed.redis_py),
    "router-celery": partial(through_routers, routed.celery),
    "router-celery-prefix": partial(through_routers, partial(routed.celery, prefix="{jobs}")),
    "router-limits": partial(through_routers, routed.limits),
    "router-cachelib": partial(through_routers, routed.cachelib),
    "router-django": partial(through_routers, routed.django),
    "router-django-redis": partial(through_routers, routed.django_redis),
    "router-keyv": partial(through_routers, routed.keyv),
    "failover-bullmq": partial(through_failover, queues.bullmq),
    "failover-rq": partial(through_failover, queues.rq),
    "failover-celery": partial(through_failover, queues.celery),
    "single-bullmq": single_bullmq,
}
CHECKS = QUICK | {
    "router-langgraph": partial(through_routers, routed.langgraph),
    "failover-sidekiq": partial(through_failover, queues.sidekiq),
}


def run(name: str, scenario: Callable[[], None]) -> None:
    """Ends its process at once, because Celery's results look for their server when they are freed."""
    signal.signal(signal.SIGALRM, lambda *_: check(False, f"no end after {CHECK_S} s"))
    signal.alarm(CHECK_S)
    start = time.monotonic()
    try:
        scenario()
    except (Exception, Failure) as error:
        traceback.print_exc(file=sys.stdout)
        print(f"{name}: FAILED: {error!r:.300}", flush=True)
        os._exit(1)
    print(f"{name}: ok in {time.monotonic() - start:.1f} s", flush=True)
    os._exit(0)


def passes(name: str, scenario: Callable[[], None]) -> bool:
    """A check has a process of its own, because Django and Celery keep global state."""
    process = multiprocessing.get_context("fork").Process(target=run, args=[name, scenario])
    process.start()
    process.join()
    return process.exitcode == 0


def main() -> None:
    names = sys.argv[1:] or list(QUICK)
    check(set(names) <= set(CHECKS), f"the checks are {', '.join(CHECKS)}")
    failed = [name for name in names if not passes(name, CHECKS[name])]
    check(not failed, ", ".join(failed))


if __name__ == "__main__":
    main()
