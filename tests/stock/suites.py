#!/usr/bin/env python3
"""Tests of client libraries, as their authors wrote them, against a fresh Shoal: redis-py's and hiredis's; redis-py's also through the
router, which shows a cluster of three shards as one server.

Both are fetched by the name of their package: redis-py's source distribution from PyPI, hiredis's source package from Debian. Where
a test fails, it runs against redis-server as well; what fails there too does not count, nor does what DIFFERS names. Of the tests for
modules, those for sketches, documents and time series run, and all have to pass. Tests for TLS and clusters are left out.

`search` runs the tests for indexes and vector sets in both protocols. Those that ask for more than Redis 8.4 are left out.

Some tests look for servers at addresses of their own. So all of this runs in a network of its own, where only our servers are: the
script needs the right to make one (root, or user namespaces).

A suite that cannot be fetched is skipped.

usage: suites.py [redis-py] [modules] [hiredis] [router] [search]     (all but search by default)
Needs redis-server, a C compiler and make.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time

from harness import ROOT, SERVER, Failure, Server, check, raise_loopback, skip
from harness.suites import Router, debian_source, own_network, run, unpack

REDIS_PY = "8.2.1"
# Fails with Shoal and not with Redis 7.0, and why.
DIFFERS = {
    "test_info_with_non_utf8_errorstat": "INFO shows what is no UTF-8 in the name of an error as U+FFFD",
    "test_client_setinfo": "fails with Redis 7.4 as well: redis-py does not know its own version where it is not installed",
    "test_client_setinfo_with_driver_info": "as test_client_setinfo",
    "test_acl_getuser_setuser": "ACL GETUSER leaves out rules that change nothing, as Redis 7.0 does, and not as 7.2",
    "test_xgroup_create_entriesread_fixed_max_entries_read": "ENTRIESREAD may be above the entries that were added, as in Redis 7",
    "test_xgroup_setid_fixed_max_entries_read": "as test_xgroup_create_entriesread_fixed_max_entries_read",
    "test_xinfo_stream_idempotent_fields": "XINFO STREAM has no idmp fields for a stream without producers",
    "test_hotkeys_get_no_session": "without a session HOTKEYS GET answers as Valkey's does",
    "test_hotkeys_reset": "as test_hotkeys_get_no_session",
}
# The same for `search`, by patterns of names.
SEARCH_DIFFERS = {
    "test_client$|test_get$": "FT.DEL and FT.MGET are of RediSearch 1",
    "test_expire$|test_search_query_with_timeout": "they need FT.DEBUG",
    "new_default_scorer|invalid_zero_limit|exposes_search_info|profile_with_coordinator": "they expect Redis 8, not RediSearch 2.10",
    "test_vinfo$": "its vectors are all equal in BIN. They share one node of the graph, so max-level stays 0",
    "test_synupdate": "synonyms hold for documents that were there before, too",
    "hybrid_search_query_with_cursor": "FT.HYBRID has no cursor",
    "hybrid_search_query_with_timeout": "a timeout is an error, not a part of the results with a warning",
    r"\[default|profile_field_encodings.*None-True": "they want no protocol to be named, and fail with Redis too where one is",
}
# What a cluster of three shards cannot do behind the router, by what the client is told or by the test's name: docs/router.md.
APART = re.compile("CrossSlot|same slot|no shard channels|SORT denied in Cluster mode|non local key|REPLICAOF not allowed|has no user"
                   "|test_slowlog_get|test_exec_error_raised|after_ssubscribe|noncluster_setup_with_slots")
FILES = ["commands", "pubsub", "pipeline", "scripting", "lock", "function", "monitor", "hash", "encoding", "connection_pool",
         "client", "keyspace_notifications"]
ROUTER_FILES = ["commands", "pipeline", "scripting", "lock"]
MARKS = "not redismod and not onlycluster and not ssl and not replica"


# What needs the network.

def fetch_redis_py(folder, *more):
    """The unpacked source; the packages that its tests need stand in `lib` beside it."""
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
    run(*pip, "download", "--no-binary", "redis", "--no-deps", "--dest", folder, f"redis=={REDIS_PY}")
    run(*pip, "install", "--target", f"{folder}/lib", "--constraint", f"{ROOT}/.ci/requirements.txt", "pytest", "pytest-asyncio",
        "pytest-timeout", "packaging", "async-timeout", "ujson", "xxhash", *more)
    return unpack(folder, "redis-*.tar.gz")


def fetch_hiredis(folder):
    """The folder with the program of its tests."""
    source = debian_source(folder, "hiredis")
    run("make", "hiredis-test", cwd=source)
    return source


# What runs in a network of its own.

def single(binary):
    """A fresh server that also listens at ::1 and at the Unix socket `socket` in its folder."""
    server = Server(binary, "--bind", "127.0.0.1", "-::1", "--enable-debug-command", "yes")
    server.command += ["--unixsocket", f"{server.dir}/socket"]
    return server


def redis_py(source, binary, tests, server=single, marks=MARKS):
    """Which tests fail and why, and the last line of the output."""
    lib = os.path.join(os.path.dirname(os.path.dirname(source)), "lib")
    with server(binary) as server:
        url = f"redis://localhost:{server.port}"
        command = [sys.executable, "-m", "pytest", "--quiet", "-p", "no:cacheprovider", "--timeout", "20", "--tb", "no", "-rfE",
                   "-W", "ignore", "-m", marks, "--redis-url", f"{url}/0", "--redis-mod-url", url, *tests]
        done = subprocess.run(command, cwd=source, env={**os.environ, "PYTHONPATH": lib, "COLUMNS": "400"}, capture_output=True, text=True)
    lines = done.stdout.splitlines()
    check(done.returncode in (0, 1) and lines, f"redis-py's tests did not run: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    failures = (re.match(r"(?:FAILED|ERROR) (.+?)(?: - (.*))?$", line) for line in lines)
    return {failure[1]: failure[2] or "" for failure in failures if failure}, lines[-1]


def check_redis_py(source):
    failed, summary = redis_py(source, SERVER, [f"tests/test_{name}.py" for name in FILES])
    print(f"redis-py {REDIS_PY}: {summary}", flush=True)
    unknown = {test for test in failed if test.split("::")[-1].split("[")[0] not in DIFFERS}
    # Some measure time: a busy machine may have made them fail. And what fails with Redis too does not count.
    unknown = set(redis_py(source, SERVER, sorted(unknown))[0]) if unknown else set()
    return unknown - set(redis_py(source, shutil.which("redis-server"), sorted(unknown))[0]) if unknown else set()


def check_modules(source):
    run_up_to(source, "8.10.0")
    tests = [f"tests/{place}test_{name}.py" for name in ("bloom", "json", "timeseries") for place in ("", "test_asyncio/")]
    failed, summary = redis_py(source, SERVER, tests, marks="redismod and not onlycluster")
    print(f"redis-py {REDIS_PY}, modules: {summary}", flush=True)
    return {f"{test}: {why}" for test, why in failed.items()}


def run_up_to(source: str, version: str) -> None:
    """Has the tests run that ask for this version of Redis or an older one, whatever the server says."""
    with open(f"{source}/tests/conftest.py", "a") as file:
        file.write(f"\ndef skip_if_server_version_lt(v):\n    return pytest.mark.skipif(Version(v) > Version('{version}'), reason='later')\n")


def check_search(source):
    run_up_to(source, "8.4.0")
    unknown = set()
    for name, protocol in (("search", "2"), ("search", "3"), ("vsets", "2"), ("vsets", "3")):
        failed, summary = redis_py(source, SERVER, ["--protocol", protocol, f"tests/test_{name}.py"], marks="not onlycluster")
        print(f"redis-py {REDIS_PY}, {name}, RESP{protocol}: {summary}", flush=True)
        unknown |= {f"{test}, RESP{protocol}: {why}" for test, why in failed.items() if not re.search("|".join(SEARCH_DIFFERS), test)}
    return unknown


def check_router(source):
    failed, summary = redis_py(source, SERVER, [f"tests/test_{name}.py" for name in ROUTER_FILES], lambda _: Router())
    unknown = {test for test, why in failed.items() if not APART.search(f"{test} {why}")}
    print(f"redis-py {REDIS_PY} through the router: {summary}; {len(failed) - len(unknown)} of these need one shard", flush=True)
    # What fails without the router too does not count here.
    return unknown - set(redis_py(source, SERVER, sorted(unknown))[0]) if unknown else set()


def hiredis(source, binary):
    """What became of each test by its number and name. The program is ended by its own assertions in some tests."""
    with single(binary) as server:
        command = ["./hiredis-test", "-h", "127.0.0.1", "-p", str(server.port), "-s", f"{server.dir}/socket", "--skip-throughput"]
        done = subprocess.run(command, cwd=source, capture_output=True, text=True)
    return dict(re.findall(r"(#\d+ .*?): \x1b\[[\d;]*m(\w+)", done.stdout))


def check_hiredis(source):
    ours, theirs = (hiredis(source, binary) for binary in (SERVER, shutil.which("redis-server")))
    passed = [test for test, result in theirs.items() if result == "PASSED"]
    print(f"hiredis: {sum(ours.get(test) == 'PASSED' for test in passed)} of the {len(passed)} tests that Redis passes")
    check(len(passed) > 80, f"hiredis's tests did not run: {theirs}")
    return {f"hiredis {test}" for test in passed if ours.get(test) != "PASSED"}


SUITES = {
    "redis-py": (fetch_redis_py, check_redis_py),
    "modules": (fetch_redis_py, check_modules),
    "search": (lambda folder: fetch_redis_py(folder, "numpy"), check_search),
    "router": (fetch_redis_py, check_router),
    "hiredis": (fetch_hiredis, check_hiredis),
}


def main():
    if sys.argv[1:2] == ["--inside"]:
        raise_loopback()
        failed = set()
        for name, source in zip(sys.argv[2::2], sys.argv[3::2]):
            failed |= SUITES[name][1](source)
        check(not failed, "with Shoal alone:\n" + "\n".join(sorted(failed)))
        return
    if not (unshare := own_network()):
        return
    begun = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="shoal-suites-") as folder:
        sources = []
        for name in sys.argv[1:] or [name for name in SUITES if name != "search"]:
            os.makedirs(f"{folder}/{name}")
            try:
                sources += [name, SUITES[name][0](f"{folder}/{name}")]
            except Failure as reason:
                skip(f"the suite {name}", f"it could not be fetched: {reason}")
        inside = subprocess.run([*unshare, sys.executable, __file__, "--inside", *sources])
    print(f"{time.monotonic() - begun:.0f} s")
    sys.exit(inside.returncode)


if __name__ == "__main__":
    main()
