"""The Ginkgo specs of go-redis that need one server. Its plain Go tests are left out: most of them talk to mocks."""

import json
import os
import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Collection
from pathlib import Path
from typing import Any

from suite import RUN_S, Results, Suite

from harness import TARGET, check
from harness.suites import run

MODULE, VERSION = "github.com/redis/go-redis/v9", "9.24.0"
# The caches are those of tests/stock/libraries.py, which builds the same version.
GO_VARIABLES = {
    "GOMODCACHE": f"{TARGET}/libraries/go-modules",
    "GOCACHE": f"{TARGET}/libraries/go-cache",
    "GOFLAGS": "-modcacherw -buildvcs=false",
    "CGO_ENABLED": "0",
}
# With RE_CLUSTER the suite does not wait for its rings, Sentinels and clusters. It skips the specs for later versions.
SUITE_VARIABLES = {"RE_CLUSTER": "true", "REDIS_VERSION": "8.8"}
# These need more servers or certificates, or no server.
FILES_LEFT_OUT = "^(.*/)?(osscluster|ring|sentinel|universal|tls|tls_cluster|internal|error)_test.go$"
SPECS_LEFT_OUT = "cluster races|commands on ClusterClient|commands on Ring"
NUMBER = re.compile(r" #\d+$")


def fetch(folder: str) -> str:
    """Builds the tests into one program. Optimizing it would take longer than it saves."""
    run("go", "mod", "download", f"{MODULE}@v{VERSION}", cwd=folder, **GO_VARIABLES)
    source, program = f"{GO_VARIABLES['GOMODCACHE']}/{MODULE}@v{VERSION}", f"{folder}/specs"
    run("go", "test", "-c", "-vet=off", "-gcflags=-N -l", "-ldflags=-w", "-o", program, cwd=source, **GO_VARIABLES)
    return program


def run_specs(program: str, names: Collection[str] | None) -> Results:
    with tempfile.TemporaryDirectory() as scratch:
        report = Path(scratch, "report.json")
        command = [program, "-test.run=^TestGinkgoSuite$", "-ginkgo.seed=1", "-ginkgo.no-color", f"-ginkgo.timeout={RUN_S}s"]
        command += [f"-ginkgo.json-report={report}", f"-ginkgo.skip-file={FILES_LEFT_OUT}", f"-ginkgo.skip={SPECS_LEFT_OUT}"]
        command += [f"-ginkgo.focus={pattern_of(name)}" for name in names or ()]
        environment = os.environ | SUITE_VARIABLES
        done = subprocess.run(command, cwd=scratch, env=environment, capture_output=True, errors="replace", check=False)
        check(report.exists(), f"go-redis's tests wrote no report: {done.stdout[-2000:]}{done.stderr[:2000]}")
        [suite] = json.loads(report.read_text())
    check(not suite["SpecialSuiteFailureReasons"], f"go-redis's tests stopped: {suite['SpecialSuiteFailureReasons']}")
    return results_of([spec for spec in suite["SpecReports"] if spec["LeafNodeType"] == "It"])


def pattern_of(name: str) -> str:
    """Ginkgo puts the name of the suite before that of a spec."""
    return r"^go-redis\s+" + r"\s+".join(map(re.escape, NUMBER.sub("", name).split())) + r"\s*$"


def results_of(specs: list[dict[str, Any]]) -> Results:
    """Some specs have the same text. The later ones get " #2" and so on."""
    results: Results = {}
    seen: Counter[str] = Counter()
    for spec in sorted(specs, key=lambda spec: (spec["LeafNodeLocation"]["FileName"], spec["LeafNodeLocation"]["LineNumber"])):
        text = " ".join(" ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]).split())
        seen[text] += 1
        name = text if seen[text] == 1 else f"{text} #{seen[text]}"
        if spec["State"] == "passed":
            results[name] = None
        elif spec["State"] not in ("skipped", "pending"):
            failure, place = spec["Failure"], spec["Failure"]["Location"]
            why = f"{failure['Message']} {failure.get('ForwardedPanic', '')}"
            results[name] = f"{Path(place['FileName']).name}:{place['LineNumber']}: {why}"
    return results


SUITE = Suite(VERSION, ("go",), fetch, run_specs, tests_min=1180)
