"""The tests of Redisson's search that need one server.

No package has them, so REDISSON_SEARCH_TEST must name the file RedissonSearchTest.java of this version.
"""

import os
from collections.abc import Collection
from pathlib import Path

import junit
from suite import PORT, Results, Suite

from harness import check
from harness.suites import run

VERSION = "4.7.0"
PACKAGES = (
    f"org.redisson:redisson:{VERSION}",
    "org.assertj:assertj-core:3.27.7",
    "org.awaitility:awaitility:4.3.0",
    "com.fasterxml.jackson.datatype:jackson-datatype-jsr310:2.21.4",
    "org.slf4j:slf4j-nop:2.0.17",
)
DEPENDENCY = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
PROJECT = (
    "<project><modelVersion>4.0.0</modelVersion><groupId>shoal</groupId><artifactId>tests</artifactId><version>1</version>"
    "<dependencies>{}</dependencies></project>"
)


def fetch(folder: str) -> str:
    check("REDISSON_SEARCH_TEST" in os.environ, "REDISSON_SEARCH_TEST is not set")
    junit.fetch(folder)
    Path(folder, "pom.xml").write_text(PROJECT.format("".join(DEPENDENCY.format(*one.split(":")) for one in PACKAGES)))
    run("mvn", "--quiet", "dependency:copy-dependencies", f"-DoutputDirectory={folder}", cwd=folder)
    sources = [str(Path(__file__).with_name("RedisDockerTest.java")), os.environ["REDISSON_SEARCH_TEST"]]
    run("javac", "-encoding", "UTF-8", "-proc:none", "-cp", f"{folder}/*", "-d", folder, *sources, cwd=folder)
    return folder


def run_tests(folder: str, _names: Collection[str] | None) -> Results:
    return junit.run_tests([f"{folder}/*", folder], ["org.redisson.RedissonSearchTest"], [f"-Dport={PORT}"], {})


SUITE = Suite(VERSION, ("java", "javac", "mvn"), fetch, run_tests, tests_min=35)
