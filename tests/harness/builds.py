"""Builds programs in Java and Go into the build folder, with the libraries that they use.

A function returns the command that starts the program. If it returns None, it has reported the skipped check through `skip`.
"""

import os
import shutil
import subprocess
from pathlib import Path

from .checks import check
from .paths import ROOT, TARGET
from .peers import installed

BUILT = Path(TARGET, "libraries")
POM = Path(ROOT, "tests", "stock", "libraries", "java", "pom.xml")
# These runs are too short for the second compiler of the JVM to pay.
JVM_OPTIONS = ["-XX:TieredStopAtLevel=1", "-Xshare:auto", "-XX:+UseSerialGC"]
BUILD_S = 600


def java_program(name: str, profile: str, *sources: Path) -> list[str] | None:
    """The jars are those of a profile in `POM`. The first source has `main`."""
    if not all(installed(tool) for tool in ("java", "javac", "mvn")):
        return None
    folder = BUILT / name
    # Jars of an earlier version must not stay in the class path.
    shutil.rmtree(folder, ignore_errors=True)
    maven = ["mvn", "--batch-mode", "--quiet", "--file", str(POM), f"-Dmaven.repo.local={BUILT / 'maven'}", f"-P{profile}"]
    run([*maven, "dependency:copy-dependencies", f"-DoutputDirectory={folder}"], MAVEN_OPTS=" ".join(JVM_OPTIONS))
    path = ["-cp", f"{folder}{os.pathsep}{folder / '*'}"]
    javac = ["javac", *(f"-J{option}" for option in JVM_OPTIONS), "-Xlint:all", "-Werror", *path, "-d", str(folder)]
    run([*javac, *map(str, sources)])
    return ["java", *JVM_OPTIONS, *path, sources[0].stem]


def go_program(name: str, module: Path, *packages: str) -> list[str] | None:
    """The first package has `main`. All must pass `go vet`."""
    if not installed("go"):
        return None
    caches = {"GOMODCACHE": str(BUILT / "go-modules"), "GOCACHE": str(BUILT / "go-cache")}
    for words in (["build", "-o", str(BUILT / name), packages[0]], ["vet", *packages]):
        run(["go", "-C", str(module), *words], **caches, CGO_ENABLED="0", GOFLAGS="-modcacherw -buildvcs=false")
    return [str(BUILT / name)]


def run(command: list[str], **variables: str) -> None:
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=BUILD_S, check=False)
    check(done.returncode == 0, f"{' '.join(command)}\n{done.stdout}{done.stderr}")
