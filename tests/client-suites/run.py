#!/usr/bin/env python3
"""The tests of go-redis, Jedis, Predis, redis-rb and Redisson's search, as their authors wrote them.

Each reaches Shoal in some of these ways:

    server           one server
    router           the router of three shards
    former-primary   a node of one shard with `port-face plain`, which a planned failover has made a replica
    balancer         the three routers of such a shard, behind HAProxy with round robin

`known/LIBRARY-WAY.txt` lists the tests that fail, one on each line, in groups under a comment with the reason. The lists may only
shrink. The check fails if a test fails that is not listed, if a listed test does not fail, or if too few tests have run.
A line that begins with "? " names a test whose result depends on chance. It may pass.

A test that fails and is not listed runs against Redis 8.8 with the modules of Redis Stack. What fails there too does not count.
Some tests measure time, so run this on a machine that has nothing else to do.

The suites use fixed ports, so they run in a network namespace. The script needs the right to make one, Go, PHPUnit 9,
Ruby with Mocha, Java, Maven and HAProxy.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection
from contextlib import AbstractContextManager
from pathlib import Path

import go_redis
import jedis
import predis
import redis_rb
import redisson
from suite import Results, Suite

from harness import SERVER, Failure, Server, check, peers, raise_loopback, skip
from harness.suites import Router, balanced_routers, former_primary, own_network

SUITES = {
    "go-redis": go_redis.SUITE,
    "jedis": jedis.SUITE,
    "predis": predis.SUITE,
    "redis-rb": redis_rb.SUITE,
    "redisson": redisson.SUITE,
}
WAYS = ["server", "router", "former-primary", "balancer"]
KNOWN = Path(__file__).resolve().with_name("known")
BY_CHANCE = "? "
OPTIONS = ["--bind", "127.0.0.1", "-::1", "--enable-debug-command", "yes"]
MODULES = ["rejson.so", "redisbloom.so", "redistimeseries.so", "redisearch.so"]
WHY_LENGTH_MAX = 600


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--library", choices=SUITES, action="append", help="only this library; may be repeated")
    parser.add_argument("--way", choices=WAYS, help="only this way")
    parser.add_argument("--print", action="store_true", help="print the failures that count as a list, and ignore the lists")
    parser.add_argument("--inside", metavar="PLACE", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.inside:
        raise_loopback()
        act = print_failures if arguments.print else passes
        # `fetch_and_run` has named it last.
        library = arguments.library[-1]
        ways = [arguments.way] if arguments.way else SUITES[library].ways
        verdicts = [act(library, arguments.inside, way) for way in ways]
    else:
        libraries = arguments.library or SUITES
        verdicts = [fetch_and_run(library) for library in libraries if arguments.way in (None, *SUITES[library].ways)]
        check(verdicts, f"no chosen library has the way {arguments.way}")
    return 0 if all(verdicts) else 1


def fetch_and_run(library: str) -> bool:
    """Fetches what needs the network, and starts this script again without it."""
    suite, unshare = SUITES[library], own_network()
    if not (unshare and redis_command() and all(map(peers.installed, suite.programs))):
        return True
    with tempfile.TemporaryDirectory(prefix="shoal-suites-") as folder:
        try:
            place = suite.fetch(folder)
        except Failure as reason:
            skip(f"the suite {library}", f"it could not be fetched: {reason}")
            return True
        command = [*unshare, sys.executable, __file__, *sys.argv[1:], "--library", library, "--inside", place]
        return subprocess.run(command, check=False).returncode == 0


def passes(library: str, place: str, way: str) -> bool:
    """Compares the failures with the list, and prints each difference."""
    path = KNOWN / f"{library}-{way}.txt"
    lines = {line for line in path.read_text().splitlines() if line and not line.startswith("#")}
    results, counted = run_all(library, place, way, {line.removeprefix(BY_CHANCE) for line in lines})
    faults = [f"{name}\n    fails with Shoal alone: {why}" for name, why in counted.items()]
    for line in sorted(lines):
        if line.removeprefix(BY_CHANCE) not in results:
            faults.append(f"{line}\n    does not run: remove its line from {path.name}")
        elif line in results and results[line] is None:
            faults.append(f"{line}\n    passes: remove its line from {path.name}")
    for fault in faults:
        print(f"FAILED: {library}, {way}: {fault}", flush=True)
    return not faults


def print_failures(library: str, place: str, way: str) -> bool:
    """Each test stands under a comment with what it reported."""
    _, counted = run_all(library, place, way, set())
    print(f"# {library}-{way}.txt")
    for name, why in counted.items():
        print(f"\n# {why}\n{name}", flush=True)
    return True


def run_all(library: str, place: str, way: str, listed: set[str]) -> tuple[Results, dict[str, str]]:
    """Runs the whole suite. Returns its results, and the failures that are not listed and that Redis does not have."""
    began, suite = time.monotonic(), SUITES[library]
    results = run_on(way, library, place, None)
    check(len(results) >= suite.tests_min, f"{library}, {way}: {len(results)} tests ran, fewer than {suite.tests_min}")
    failed = failures_of(results)
    unlisted = failed.keys() - listed
    counted = unlisted - failures_of(run_on("redis", library, place, unlisted)).keys()
    print(
        f"{library} {suite.version}, {way}: {len(results)} tests ran in {time.monotonic() - began:.0f} s, {len(failed)} failed: "
        f"{len(failed) - len(unlisted)} listed, {len(unlisted) - len(counted)} with Redis too, {len(counted)} others",
        file=sys.stderr,
    )
    return results, {name: failed[name] for name in sorted(counted)}


def run_on(way: str, library: str, place: str, names: Collection[str] | None) -> Results:
    """Runs the named tests, or all, against new servers."""
    if names is not None and not names:
        return {}
    with server_for(way, SUITES[library]) as server:
        results = SUITES[library].run(place, names)
        check(server.is_running(), f"{library}, {way}: a server has ended")
    return results


def server_for(way: str, suite: Suite) -> AbstractContextManager[Server | Router]:
    port, options = suite.port, [*OPTIONS, *suite.options]
    if way == "router":
        return Router(port)
    if way == "former-primary":
        return former_primary(port, *options)
    if way == "balancer":
        return balanced_routers(port, *options)
    if way == "server":
        return Server(SERVER, *options, port=port)
    redis = Server(*redis_command() or (), *options, port=port)
    redis.environment["LD_LIBRARY_PATH"] = str(peers.STACK)
    return redis


def redis_command() -> list[str] | None:
    """Without modules every test of a module would fail with Redis too, and so would never count."""
    redis = peers.conda_server("redis-server=8.8")
    if not (redis and peers.stack_command()):
        return None
    return [redis, *(word for name in MODULES for word in ("--loadmodule", str(peers.STACK / name)))]


def failures_of(results: Results) -> dict[str, str]:
    """The tests that failed, each with the reason on one line."""
    return {name: " ".join(why.split())[:WHY_LENGTH_MAX] for name, why in results.items() if why is not None}


if __name__ == "__main__":
    sys.exit(main())
