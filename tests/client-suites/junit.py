"""Runs tests that are written for JUnit 5."""

import os
import subprocess
import tempfile
from pathlib import Path
from xml.etree import ElementTree

from suite import RUN_S, Results

from harness import check
from harness.suites import run

LAUNCHER = "org.junit.platform:junit-platform-console-standalone:1.14.4"
# Jedis's test of MONITOR would wait for ever behind a balancer.
SETTINGS = ["junit.jupiter.execution.timeout.default=8s", "junit.jupiter.execution.timeout.thread.mode.default=SEPARATE_THREAD"]


def fetch(folder: str) -> None:
    run("mvn", "--quiet", "dependency:copy", f"-Dartifact={LAUNCHER}", f"-DoutputDirectory={folder}", cwd=folder)


def run_tests(path: list[str], classes: list[str], options: list[str], environment: dict[str, str]) -> Results:
    """`options` are for Java. A test that runs several times fails if one of its runs does."""
    with tempfile.TemporaryDirectory() as scratch:
        command = ["java", "-XX:TieredStopAtLevel=1", *options, "-cp", os.pathsep.join(path)]
        command += ["org.junit.platform.console.ConsoleLauncher", "execute", "--reports-dir=."]
        command += [*(f"--config={one}" for one in SETTINGS), *(f"--select-class={one}" for one in classes)]
        done = subprocess.run(command, cwd=scratch, env=os.environ | environment, capture_output=True, timeout=RUN_S, check=False)
        report = Path(scratch, "TEST-junit-jupiter.xml")
        check(report.exists(), f"the tests wrote no report: {done.stderr[-2000:]!r}")
        cases = ElementTree.parse(report).findall("testcase")
    results: Results = {}
    for case in cases:
        if case.find("skipped") is None:
            name = f"{case.attrib['classname'].rpartition('.')[2]}#{case.attrib['name'].partition('(')[0]}"
            results[name] = results.get(name) or case.findtext("failure") or case.findtext("error")
    return results
