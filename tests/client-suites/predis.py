"""The tests of Predis that need one server, with those for modules. They come from Debian's source package."""

import os
import re
import subprocess
import tempfile
from collections.abc import Collection
from pathlib import Path
from xml.etree import ElementTree

from suite import PORT, RUN_S, Results, Suite

from harness import check
from harness.suites import debian_source

VERSION = "2.4.0"
# These need a cluster client, Webdis or extensions of PHP.
GROUPS_LEFT_OUT = "cluster,realm-webdis,ext-relay,ext-curl,ext-phpiredis"
# These name hosts and sockets that are not the server's.
TESTS_LEFT_OUT = "MIGRATE_Test|OnConnectionTimeout|OnUnixDomainSocketNotFound|OnUnresolvableHostname"
# With GITHUB_ACTIONS the suite skips the tests that its authors know to be unsteady. They publish before SUBSCRIBE has its reply.
SUITE_VARIABLES = {"REDIS_STACK_SERVER_PORT": str(PORT), "GITHUB_ACTIONS": "true"}


def fetch(folder: str) -> str:
    return debian_source(folder, "php-nrk-predis", VERSION)


def run_tests(source: str, names: Collection[str] | None) -> Results:
    wanted = "|".join(map(pattern_of, names or ()))
    with tempfile.TemporaryDirectory() as scratch:
        report = Path(scratch, "report.xml")
        command = ["phpunit", "--no-coverage", "--do-not-cache-result", "--colors=never", "--log-junit", str(report)]
        command += ["--group", "connected", "--exclude-group", GROUPS_LEFT_OUT]
        command += ["--filter", f"/^(?!.*(?:{TESTS_LEFT_OUT})).*(?:{wanted})/"]
        environment = os.environ | SUITE_VARIABLES
        done = subprocess.run(
            command, cwd=source, env=environment, capture_output=True, errors="replace", timeout=RUN_S, check=False
        )
        has_report = report.exists() and report.stat().st_size > 0
        check(has_report, f"Predis's tests wrote no report: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        return results_of(ElementTree.parse(report).getroot())


def pattern_of(name: str) -> str:
    """PHPUnit writes the arguments behind the name of a test with a data set."""
    return re.escape(name).replace("/", r"\/") + r"(?: |$)"


def results_of(report: ElementTree.Element) -> Results:
    results: Results = {}
    for case in report.iter("testcase"):
        if case.find("skipped") is None:
            name = f"{case.get('class')}::{case.get('name')}".removeprefix("Predis\\")
            faults = [fault.text or "" for fault in case if fault.tag in ("failure", "error")]
            # The first line repeats the name.
            results[name] = faults[0].partition("\n")[2] if faults else None
    return results


SUITE = Suite(VERSION, ("phpunit",), fetch, run_tests, tests_min=1150)
