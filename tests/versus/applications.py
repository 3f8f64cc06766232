#!/usr/bin/env python3
"""What the work of real libraries costs the server, and how long it takes them, beside Redis 8.8 and Valkey 9.1.

Each language has a program in programs/. Its arguments are LIBRARY PORT CLIENTS TOTAL. Units of work have the numbers from 0
to TOTAL - 1. The clients take the numbers in turn, and each does one unit at a time. A program

1. reads lines "FIRST END". For each it does these units, and prints their latencies in microseconds on one line;
2. checks its result at the end of its input, and ends with status 0 if that is right.

Each server has a program of its own, and each line is a turn.

No library keeps a server busy on a small machine. So the traffic of one client is also recorded, and replayed 16 times at once.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from application_rows import ROWS, Row
from recording import Recording, recording
from servers import LOAD
from several_shards import System
from turns import (
    DURABILITIES,
    Programs,
    Turns,
    chosen,
    cluster,
    in_turns,
    parser_of,
    part_of,
    programs_of,
    replicated_peer,
    shard,
    show,
    single,
)

from harness import PATIENCE_S, Failure, TextClient, check

CLIENTS = (1, 16)
SETUPS = {
    "server": "One server",
    "router": "The router of three shards, beside one server",
    **{name: f"One shard with two replicas and `{name}`, beside two replicas without WAIT" for name in DURABILITIES},
}
RUN_S = 5 * PATIENCE_S
# A turn takes this share of a row's units, and the warm-up takes as many as two turns.
TURN_SHARE, WARM_TURNS = 8, 2
# One for each database of a server with default settings.
COPIES = 16


@dataclass
class Figures:
    cost_us: float
    p99_us: float


@dataclass
class Program:
    process: subprocess.Popen[str]
    done: int = 0

    def run(self, units: int) -> list[int]:
        """Returns the latencies."""
        assert self.process.stdin and self.process.stdout
        print(self.done, self.done + units, file=self.process.stdin, flush=True)
        self.done += units
        latencies = self.process.stdout.readline().split()
        check(len(latencies) == units, "a program did not do all units")
        return [*map(int, latencies)]


@contextlib.contextmanager
def running(command: list[str], row: Row, port: int, clients: int, total: int) -> Iterator[Program]:
    """A program that has to do all units. It is killed with its children at the end of the `with`, or after `RUN_S`."""
    words = [*command, row.library, *map(str, (port, clients, total))]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0) as process:

        def kill() -> None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        deadline = threading.Timer(RUN_S, kill)
        deadline.start()
        try:
            yield Program(process)
            assert process.stdin
            process.stdin.close()
            check(process.wait() == 0, f"the result at port {port} is wrong")
        finally:
            deadline.cancel()
            kill()


def systems_of(setup: str, programs: Programs) -> Iterator[contextlib.AbstractContextManager[System]]:
    for name, command in programs.ours.items():
        if setup in DURABILITIES:
            yield shard(name, command, setup)
        else:
            yield cluster(name, command, 3) if setup == "router" else single(name, command)
    for name, command in programs.peers.items():
        yield replicated_peer(name, command, setup) if setup in DURABILITIES else single(name, command)


def empty(port: int) -> None:
    with TextClient(port) as client:
        client.call("FLUSHALL", "SYNC")


def take_turn(programs: dict[str, Program], units: int, system: System) -> Figures:
    before_ns = system.cpu_ns()
    latencies = programs[system.name].run(units)
    return Figures((system.cpu_ns() - before_ns) / 1000 / units, sorted(latencies)[(units - 1) * 99 // 100])


def measure(systems: list[System], command: list[str], row: Row, clients: int, turns: int) -> dict[str, list[Figures]]:
    units = max(row.units // TURN_SHARE, clients)
    with contextlib.ExitStack() as stack:
        programs = {}
        for system in systems:
            empty(system.port)
            programs[system.name] = stack.enter_context(running(command, row, system.port, clients, (WARM_TURNS + turns) * units))
            programs[system.name].run(WARM_TURNS * units)
        return in_turns(systems, turns, partial(take_turn, programs, units))


def record(peer: System, command: list[str], row: Row) -> tuple[Recording, int]:
    """The traffic of one client from its start, and how many units of work that has."""
    units = row.units // 4
    empty(peer.port)
    with recording(peer.port) as recorded, running(command, row, recorded.port, 1, units) as program:
        program.run(units)
    return recorded, units


def replays(systems: list[System], recorded: Recording, units: int, turns: int) -> Turns:
    def cost_us(system: System) -> float:
        empty(system.port)
        before_ns = system.cpu_ns()
        done = subprocess.run([LOAD, "replay", str(system.port), str(COPIES), file.name], capture_output=True, check=False)
        spent_ns = system.cpu_ns() - before_ns
        check(done.returncode == 0, f"{system.name}: {done.stderr.decode()}")
        check(json.loads(done.stdout)["errors"] <= COPIES * recorded.errors, f"{system.name}: a replayed command has failed")
        return spent_ns / 1000 / units / COPIES

    with tempfile.NamedTemporaryFile() as file:
        file.write(b"".join(recorded.steps))
        file.flush()
        return in_turns(systems, turns, cost_us)


def measure_setup(setup: str, programs: Programs, rows: dict[str, tuple[Row, int]], turns: int) -> list[str]:
    """Prints its tables, and returns what has failed."""
    results, replayed, failed = {}, {}, []
    with contextlib.ExitStack() as stack:
        systems = [stack.enter_context(each) for each in systems_of(setup, programs)]
        for label, (row, clients) in rows.items():
            is_possible = (setup != "router" or row.is_routed) if clients else setup == "server"
            if not is_possible or not (command := row.program()):
                continue
            print(f"{setup}: {label}", file=sys.stderr)
            try:
                if clients:
                    results[label] = measure(systems, command, row, clients, turns)
                else:
                    replayed[label] = replays(systems, *record(systems[-1], command, row), turns)
            except Failure as failure:
                failed.append(f"{setup}: {label}: {failure}")
    show(f"{SETUPS[setup]}: processor time of a unit, µs", part_of(results, "cost_us"))
    show(f"{SETUPS[setup]}: p99 latency of a unit, µs", part_of(results, "p99_us"))
    show(f"One server, {COPIES} replays at once: processor time of a unit, µs", replayed)
    return failed


def main() -> None:
    parser = parser_of(__doc__, 11)
    parser.add_argument("--setup", action="append", choices=SETUPS, help="may be repeated; one server unless given")
    options = parser.parse_args()
    rows = {f"{row.label}, {clients} at once": (row, clients) for row in ROWS for clients in CLIENTS}
    rows |= {f"{row.label}, replayed": (row, 0) for row in ROWS if row.is_replayed}
    programs, failed = programs_of(options), []
    for setup in options.setup or ["server"]:
        failed += measure_setup(setup, programs, chosen(options, rows), options.turns)
    check(not failed, "\n".join(failed))


if __name__ == "__main__":
    main()
