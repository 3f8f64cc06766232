"""Client libraries for Java and Go work as shipped, while primaries are replaced and slots move.

usage: libraries.py [LIBRARY ...]     (jedis, lettuce, redisson, spring, go-redis, valkey-go; all by default)
Needs redis-cli, and a JDK with Maven, or Go.

Each library has a program in libraries/. It is given `cluster`, `router` or `sentinel`, and ports of 127.0.0.1. It repeats each
of its steps in a thread of its own until its input ends, and writes these lines:

    failed STEP: WHY    The step got an error or a wrong reply, and has stopped.
    doubt STEP: WHY     With `sentinel`: a connection broke, a message was lost, or the library sent a write twice.
                        With `cluster`: one of two faults of Redisson, which RedissonApp.java names.
    worked PORT         The answer to a line of input: each step has ended two more rounds, so one has begun after the question.
                        With `sentinel`, PORT is what INFO says on the library's connection.
"""

import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness import PATIENCE_S, SERVER, Cluster, Failure, Server, TextClient, check, free_ports, wait
from harness.builds import BUILT, go_program, java_program, run
from harness.ports import HOST

SOURCES = Path(__file__).resolve().with_suffix("")
LOG = BUILT / "log"
JAVA = {"jedis": "JedisApp", "lettuce": "LettuceApp", "redisson": "RedissonApp", "spring": "SpringApp"}
GO = ["go-redis", "valkey-go"]
# All failovers here are planned. A busy machine must not cause another.
NODE_TIMEOUT_MS = 5000
# How redis-cli divides the slots among three shards.
RANGES = [(0, 5460), (5461, 10922), (10923, 16383)]


class Program:
    """A running program. `failures` and `doubts` hold what it has reported."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.failures: list[str] = []
        self.doubts: list[str] = []

    def work(self, when: str) -> int:
        """Waits until each step has run again, and returns the port that the program names."""
        assert self._process.stdin and self._process.stdout
        deadline = threading.Timer(PATIENCE_S, self._process.kill)
        deadline.start()
        try:
            os.write(self._process.stdin.fileno(), b"\n")
            for line in self._process.stdout:
                kind, _, text = line.strip().partition(" ")
                if kind == "worked":
                    return int(text)
                (self.doubts if kind == "doubt" else self.failures).append(f"{when}, {text}")
        finally:
            deadline.cancel()
        raise Failure(f"{when}, the program ended or hung: {self.failures} {LOG.read_text()[-2000:]}")


@contextmanager
def running(command: list[str], setup: str, ports: list[int]) -> Iterator[Program]:
    words = [*command, setup, *map(str, ports)]
    with LOG.open("w") as log, subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as p:
        try:
            program = Program(p)
            program.work("at the start")
            program.failures += program.doubts
            yield program
        finally:
            p.kill()


def on_three_shards(command: list[str], setup: str) -> Program:
    """Each shard gets a new primary. Then each gives its slots to the next."""
    with Cluster(6, timeout_ms=NODE_TIMEOUT_MS) as cluster:
        cluster.create(replicas=1)
        ports = [cluster.open_router(node) if setup == "router" else node.port for node in cluster.nodes]
        replicas = [node for node in cluster.nodes if not is_primary(node)]
        check(len(replicas) == 3, "each shard has a replica")
        with running(command, setup, ports) as program:
            for replica in replicas:
                replica.call("CLUSTER", "FAILOVER")
                wait("the failover", partial(is_primary, replica))
                cluster.wait_ok()
                program.work("at a failover")
            owners = [next(node for node in replicas if serves(node, first)) for first, _ in RANGES]
            for (first, last), source, target in zip(RANGES, owners, owners[1:] + owners[:1], strict=True):
                check(source.call("DBSIZE"), "the program has keys in each shard")
                # One slot stays, so that the source remains a primary.
                source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first + 1, last, "NODE", name_of(target))
                wait("the slots to move", partial(serves, target, last))
                program.work("at a slot move")
            return program


def by_sentinel(command: list[str]) -> Program:
    """The only shard gets a new primary, and the program must go there."""
    # As with Redis, replicas need the events for Spring Session in their own configuration.
    with Cluster(3, ["--port-face", "plain", "--notify-keyspace-events", "Egx"], NODE_TIMEOUT_MS) as cluster:
        addresses = [f"{HOST}:{node.port}" for node in cluster.nodes]
        run([str(Path(SERVER).with_name("shoal-cli")), "cluster", "create", *addresses, "--replicas", "2", "--yes"])
        cluster.wait_ok()
        ports = free_ports(3)
        for node, port in zip(cluster.nodes, ports, strict=True):
            node.call("CONFIG", "SET", "sentinel-port", port)
        for port in ports:
            wait("the Sentinels to know each other", partial(knows_all, port))
        [old] = cluster.primaries()
        with running(command, "sentinel", ports) as program, TextClient(ports[0]) as sentinel:
            sentinel.call("SENTINEL", "FAILOVER", "mymaster")
            new = wait("the failover", lambda: next((n for n in cluster.nodes if n is not old and is_primary(n)), None))

            def has_settled() -> bool:
                doubts = len(program.doubts)
                is_there = program.work("at the failover") == new.port
                return bool(program.failures) or (is_there and len(program.doubts) == doubts)

            wait("the program to work at the new primary", has_settled, PATIENCE_S / 2)
            return program


def is_primary(node: Server) -> bool:
    return node.info("role") == "master"


def name_of(node: Server) -> str:
    return str(node.call("CLUSTER", "MYID"))


def serves(node: Server, slot: int) -> bool:
    own = next(line for line in str(node.call("CLUSTER", "NODES")).split("\n") if "myself" in line)
    ranges = [word.split("-") for word in own.split()[8:] if not word.startswith("[")]
    return any(int(ends[0]) <= slot <= int(ends[-1]) for ends in ranges)


def knows_all(port: int) -> bool:
    with TextClient(port) as sentinel:
        lists = [sentinel.call("SENTINEL", question, "mymaster") for question in ("REPLICAS", "SENTINELS")]
    return all(isinstance(others, list) and len(others) == 2 for others in lists)


def build_java(library: str) -> list[str] | None:
    """Returns the command that starts the program, or None if the check is skipped."""
    return java_program(library, library, SOURCES / "java" / f"{JAVA[library]}.java", SOURCES / "java" / "App.java")


def build_go(library: str) -> list[str] | None:
    return go_program(library, SOURCES / "go", f"./{library}", "./app")


def passes(library: str, command: list[str], setup: str) -> bool:
    """Runs one library in one set-up, and prints the result."""
    began = time.monotonic()
    try:
        program = by_sentinel(command) if setup == "sentinel" else on_three_shards(command, setup)
        check(not program.failures, "; ".join(program.failures))
    except (Failure, OSError, RuntimeError) as error:
        print(f"{library}, {setup}: FAILED: {error}", flush=True)
        return False
    doubts = f", {len(program.doubts)} in doubt (first {program.doubts[0]})" if program.doubts else ""
    print(f"{library}, {setup}: ok in {time.monotonic() - began:.0f} s{doubts}", flush=True)
    return True


def main() -> int:
    libraries = sys.argv[1:] or [*JAVA, *GO]
    if not set(libraries) <= {*JAVA, *GO}:
        raise SystemExit(__doc__)
    BUILT.mkdir(parents=True, exist_ok=True)
    results: list[bool] = []
    for library in libraries:
        try:
            command = build_java(library) if library in JAVA else build_go(library)
        except (Failure, subprocess.TimeoutExpired) as error:
            print(f"{library}, build: FAILED: {error}", flush=True)
            results.append(False)
            continue
        if command:
            results += [passes(library, command, setup) for setup in ("cluster", "router", "sentinel")]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
