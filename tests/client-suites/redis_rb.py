"""The tests of redis-rb that need one server. They and the library redis-client come from Debian's source packages."""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Collection
from pathlib import Path

from suite import RUN_S, Results, Suite

from harness import check
from harness.balancer import HAPROXY
from harness.suites import debian_source

VERSION, CLIENT_VERSION = "5.3.0", "0.22.2"
MAIN = Path(__file__).resolve().with_suffix(".rb")
# These name a host or a socket that is not the server's, or test TLS against a mock.
TESTS_LEFT_OUT = "^TestInternals#test_(connection_timeout|connecting_to_unix_domain_socket)$|^SslTest#"
# The suite does not start without the name of a socket.
SUITE_VARIABLES = {"REDIS_SOCKET_PATH": "unused", "LC_ALL": "C.UTF-8"}


def fetch(folder: str) -> str:
    source = debian_source(f"{folder}/redis", "ruby-redis", VERSION)
    os.rename(debian_source(f"{folder}/client", "ruby-redis-client", CLIENT_VERSION), f"{source}/client")
    return source


def run_tests(source: str, names: Collection[str] | None) -> Results:
    with tempfile.TemporaryDirectory() as scratch:
        report = Path(scratch, "report.json")
        command = ["ruby", "-Itest:lib:client/lib", str(MAIN), str(report), "--seed=1", f"--exclude=/{TESTS_LEFT_OUT}/"]
        if names:
            command.append(f"--name=/^({'|'.join(map(re.escape, names))})$/")
        environment = os.environ | SUITE_VARIABLES
        done = subprocess.run(
            command, cwd=source, env=environment, capture_output=True, errors="replace", timeout=RUN_S, check=False
        )
        check(report.exists(), f"redis-rb's tests wrote no report: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        results: Results = json.loads(report.read_text())
    return results


WAYS = ("server", "former-primary", "balancer")
SUITE = Suite(VERSION, ("ruby", HAPROXY), fetch, run_tests, tests_min=820, ways=WAYS, port=6381)
