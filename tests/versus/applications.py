#!/usr/bin/env python3
"""What the work of real libraries costs the server, and how long it takes them, beside Redis 8.8 and Valkey 9.1.

Each language has a program in programs/. Its arguments are LIBRARY PORT CLIENTS WARM TOTAL. Units of work have the numbers from 0
to TOTAL - 1. The clients take the numbers in turn, and each does one unit at a time. A program

1. does the first WARM units, prints "ready", and waits for a line;
2. does the other units, and prints their latencies in microseconds on one line;
3. waits for the end of its input, checks its result, and ends with status 0 if that is right.

The processor time of the servers is taken around the second step.

No library keeps a server busy on a small machine. So the traffic of one client is also recorded, and replayed 16 times at once.
"""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from dataclasses import dataclass, replace

from application_rows import ROWS, Row
from recording import Recording, recording
from servers import LOAD, OURS
from several_shards import System
from sweep import PEERS
from table import Table, medians, per_round_ratio

from harness import PATIENCE_S, SERVER, Cluster, Failure, Server, TextClient, check
from harness.peers import conda_server

CLIENTS = (1, 16)
BEFORE = "before"
ROUTED = " routed"
RUN_S = 3 * PATIENCE_S
# One for each database of a server with default settings.
COPIES = 16
# Replays are short, and the machine's speed changes within seconds.
REPLAYS_PER_ROUND = 5


@dataclass
class Figures:
    cost_us: float
    p99_us: float


@contextlib.contextmanager
def single(name: str, path: str) -> Iterator[System]:
    with Server(path) as server:
        yield System(name, server.port, [server])


@contextlib.contextmanager
def routed(name: str, path: str) -> Iterator[System]:
    cluster = Cluster(0)
    cluster.nodes = [Server(path, "--cluster-enabled", "yes") for _ in range(3)]
    with cluster:
        cluster.create(0)
        yield System(name + ROUTED, cluster.open_router(cluster.nodes[0]), cluster.nodes)


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[subprocess.Popen[str]]:
    """A program that is killed with its children at the end of the `with`, or after `RUN_S`."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0) as program:

        def kill() -> None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)

        deadline = threading.Timer(RUN_S, kill)
        deadline.start()
        try:
            yield program
        finally:
            deadline.cancel()
            kill()


def empty(port: int) -> None:
    with TextClient(port) as client:
        client.call("FLUSHALL", "SYNC")


def measure(system: System, command: list[str], row: Row, clients: int) -> Figures:
    warm = row.units // 4
    with running([*command, row.library, *map(str, (system.port, clients, warm, warm + row.units))]) as program:
        assert program.stdin and program.stdout
        check(program.stdout.readline() == "ready\n", f"{system.name}: the program did not get ready")
        before_ns = system.cpu_ns()
        print(file=program.stdin, flush=True)
        latencies = program.stdout.readline().split()
        spent_ns = system.cpu_ns() - before_ns
        check(len(latencies) == row.units, f"{system.name}: the program did not do all units")
        program.stdin.close()
        check(program.wait() == 0, f"{system.name}: the result is wrong")
    return Figures(spent_ns / 1000 / row.units, sorted(map(int, latencies))[(row.units - 1) * 99 // 100])


def in_rounds(systems: list[System], command: list[str], row: Row, clients: int, rounds: int) -> dict[str, list[Figures]]:
    figures: dict[str, list[Figures]] = {each.name: [] for each in systems if row.is_routed or ROUTED not in each.name}
    for number in range(rounds):
        for system in systems[:: -1 if number % 2 else 1]:
            if system.name in figures:
                empty(system.port)
                figures[system.name].append(measure(system, command, row, clients))
    return figures


def record(peer: System, command: list[str], row: Row) -> tuple[Recording, int]:
    """The traffic of one client from its start, and how many units of work that has."""
    short = replace(row, units=row.units // 4)
    empty(peer.port)
    with recording(peer.port) as recorded:
        measure(System(peer.name, recorded.port, peer.servers), command, short, 1)
    return recorded, short.units + short.units // 4


def replays(systems: list[System], recorded: Recording, units: int, rounds: int) -> dict[str, list[Figures]]:
    figures: dict[str, list[Figures]] = {each.name: [] for each in systems}
    with tempfile.NamedTemporaryFile() as file:
        file.write(b"".join(recorded.steps))
        file.flush()
        for number in range(rounds):
            for system in systems[:: -1 if number % 2 else 1]:
                empty(system.port)
                command = [LOAD, "replay", str(system.port), str(COPIES), file.name]
                before_ns = system.cpu_ns()
                done = subprocess.run(command, capture_output=True, check=False)
                spent_ns = system.cpu_ns() - before_ns
                check(done.returncode == 0, f"{system.name}: {done.stderr.decode()}")
                errors = json.loads(done.stdout)["errors"]
                check(errors <= COPIES * recorded.errors, f"{system.name}: a replayed command has failed")
                figures[system.name].append(Figures(spent_ns / 1000 / units / COPIES, 0))
    return figures


def show(title: str, part: str, builds: list[str], suffix: str, results: dict[str, dict[str, list[Figures]]]) -> None:
    """One table, of a `part` of the figures. `suffix` is `ROUTED` for the clusters of the builds, and empty for their servers."""
    table = Table(title, [*builds, *PEERS], "us")
    columns = {name: name + suffix for name in builds} | {name: name for name in PEERS}
    ratios = []
    for label, figures in results.items():
        if columns[OURS] not in figures:
            table.skipped(label, "it needs one shard")
            continue
        rounds = {name: [getattr(each, part) for each in figures[system]] for name, system in columns.items()}
        ratios.append(per_round_ratio({name: values for name, values in rounds.items() if name != BEFORE}))
        table.ratio(label, medians(rounds), None, ratios[-1], digits=1)
    if ratios:
        above = ", ".join(f"{sum(ratio > limit for ratio in ratios)} above {limit}" for limit in (1.0, 1.1))
        table.note(f"{len(ratios)} rows, {above}; median ratio {statistics.median(ratios):.2f}")
    table.show()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="show the medians of this many rounds")
    parser.add_argument("--only", metavar="TEXT", default="", help="only the rows whose label contains this, in any case")
    parser.add_argument("--before", metavar="SERVER", help="add a column for this build of Shoal")
    arguments = parser.parse_args()
    check(arguments.rounds > 0, "--rounds must be at least 1")
    labelled = {f"{row.label}, {clients} at once": (row, clients) for row in ROWS for clients in CLIENTS}
    labelled |= {f"{row.label}, replayed": (row, 0) for row in ROWS if row.is_replayed}
    chosen = {label: each for label, each in labelled.items() if arguments.only.lower() in label.lower()}
    check(chosen, "no label contains this text")
    commands = {row.program: row.program() for row, _ in chosen.values()}
    builds = {OURS: SERVER} | ({BEFORE: arguments.before} if arguments.before else {})
    peers = {name: path for name, package in PEERS.items() if (path := conda_server(package))}
    check(len(peers) == len(PEERS), "a peer is missing")

    results, replayed, failed = {}, {}, []
    with contextlib.ExitStack() as stack:
        singles = [stack.enter_context(single(*each)) for each in (builds | peers).items()]
        systems = singles + [stack.enter_context(routed(*each)) for each in builds.items()]
        for label, (row, clients) in chosen.items():
            if command := commands[row.program]:
                print(label, file=sys.stderr)
                try:
                    if clients:
                        results[label] = in_rounds(systems, command, row, clients, arguments.rounds)
                    else:
                        recorded, units = record(singles[-1], command, row)
                        replayed[label] = replays(singles, recorded, units, REPLAYS_PER_ROUND * arguments.rounds)
                except Failure as failure:
                    failed.append(f"{label}: {failure}")
    show(f"One server, {COPIES} replays at once: processor time of a unit", "cost_us", list(builds), "", replayed)
    for setup, suffix in ("One server", ""), ("The router of three shards, beside one server", ROUTED):
        show(f"{setup}: processor time of a unit", "cost_us", list(builds), suffix, results)
        show(f"{setup}: p99 latency of a unit", "p99_us", list(builds), suffix, results)
    check(not failed, "\n".join(failed))


if __name__ == "__main__":
    main()
