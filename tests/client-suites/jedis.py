"""The tests of Jedis's commands, pipelines and transactions that need one server.

No package has them, so JEDIS_CLASSPATH must name them: absolute paths of the compiled tests, and of all that they need.
"""

import json
import os
import re
import tempfile
from collections.abc import Collection
from pathlib import Path

import junit
from suite import PORT, Results, Suite

from harness import Client, check
from harness.balancer import HAPROXY

VERSION = "8.0 (9bcb5c602)"
CLASSES = re.compile(r"redis\.clients\.jedis\.(commands\.(jedis|unified\.client\.\w+)\.\w+|Pipelining|TransactionV2)(Test|IT)")
# These need further servers, or a module of Jedis's own.
LEFT_OUT = re.compile("Cluster|Sentinel|Migrate|Failover|ModuleTest")
PASSWORD = "foobared"
# A test waits for a slow subscriber to be disconnected.
OPTIONS = ("--client-output-buffer-limit", "pubsub 256k 128k 5")


def fetch(folder: str) -> str:
    check("JEDIS_CLASSPATH" in os.environ, "JEDIS_CLASSPATH is not set")
    junit.fetch(folder)
    return folder


def test_classes() -> list[str]:
    """Those of ACL come last, since one that fails may lock the others out."""
    found = []
    for root in map(Path, os.environ["JEDIS_CLASSPATH"].split(os.pathsep)):
        found += [".".join(path.relative_to(root).with_suffix("").parts) for path in root.rglob("*.class")]
    chosen = [name for name in found if CLASSES.fullmatch(name) and not LEFT_OUT.search(name)]
    return sorted(chosen, key=lambda name: ("AccessControl" in name, name))


def run_tests(launcher: str, names: Collection[str] | None) -> Results:
    """A test runs once for each protocol, and fails if one of its runs does."""
    # A test expects that the slow log has had an entry. A balancer gives each of these connections another node.
    for _ in range(3):
        with Client(PORT) as client:
            for microseconds in (0, 10000):
                client.call("CONFIG", "SET", "slowlog-log-slower-than", microseconds)
    with Client(PORT) as client:
        client.call("ACL", "SETUSER", "acljedis", "on", "allcommands", "allkeys", ">fizzbuzz")
        client.call("ACL", "SETUSER", "third")
        client.call("CONFIG", "SET", "requirepass", PASSWORD)
    wanted = {name.partition("#")[0] for name in names or ()}
    classes = [name for name in test_classes() if not wanted or name.rpartition(".")[2] in wanted]
    with tempfile.TemporaryDirectory() as scratch:
        endpoint = {"password": PASSWORD, "tls": False, "endpoints": [f"redis://localhost:{PORT}"]}
        endpoints = Path(scratch, "endpoints.json")
        endpoints.write_text(json.dumps({"standalone0": endpoint, "modules-docker": endpoint}))
        # The launcher brings an old Hamcrest, so it comes last.
        path = [os.environ["JEDIS_CLASSPATH"], f"{launcher}/*"]
        return junit.run_tests(path, classes, [], {"REDIS_ENDPOINTS_CONFIG_PATH": str(endpoints)})


WAYS = ("server", "former-primary", "balancer")
SUITE = Suite(VERSION, ("java", "mvn", HAPROXY), fetch, run_tests, tests_min=1000, ways=WAYS, options=OPTIONS)
