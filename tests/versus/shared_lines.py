#!/usr/bin/env python3
"""Writes to cache lines that two workers both write, for each command, counted by valgrind's lackey.

Such a write makes cores wait for each other, so it limits what more cores gain. The server has an append-only file and a
replica. Two connections at different workers send pipelines on keys of their own. Pipelines of two lengths tell what is written
for each command from what is written for each batch. It fails if a command writes to a shared line.
"""

import re
import subprocess
import time
from collections import Counter, defaultdict
from pathlib import Path

from sweep_load import Line, commands, pipelines
from sweep_rows import SCRIPTS, WORDS

from harness import SERVER, Server, check, wait

ROWS = ("GET @a", "SET @a v", "EVALSHA $sha_limiter 1 @b", "FCALL limiter 1 @b", "PUBLISH nobody v")
SHORT, LONG, TURNS = 10, 60, 3
LINE_BYTES = 64
# What batches write differs a little from turn to turn.
WRITES_MAX = 0.5


class Trace:
    """The stores of the server, as lackey prints them between its notes of which thread runs."""

    def __init__(self, path: Path) -> None:
        self.file, self.thread = path.open(), ""

    def stores(self) -> dict[str, Counter[int]]:
        """Since the last call: for each thread, the writes to each line."""
        time.sleep(0.3)  # What the server has printed is still on its way through the filter.
        by_thread: dict[str, Counter[int]] = defaultdict(Counter)
        for line in self.file:
            if store := re.match(r" [SM] ([0-9a-f]+),", line):
                by_thread[self.thread][int(store[1], 16) // LINE_BYTES] += 1
            elif switch := re.search(r"SCHED\[(\d+)\]: +acquired lock", line):
                self.thread = switch[1]
        return by_thread


def shared_writes(trace: Trace, lines: list[Line], row: str, depth: int) -> float:
    """For one batch. The two threads that write most are the workers."""
    trace.stores()
    for _ in range(TURNS):
        for number, line in enumerate(lines):
            line.send(next(pipelines(row, number, depth)))
            for _ in range(depth):
                line.read()
    first, second = sorted(trace.stores().values(), key=Counter.total)[-2:]
    return sum(first[line] + second[line] for line in first.keys() & second.keys()) / TURNS / len(lines)


def measure(server: Server, trace: Trace) -> dict[str, tuple[float, float]]:
    """For each row, the writes for a command and those for a batch."""
    with Line(server.port, reply_s=300) as first, Line(server.port, reply_s=300) as second:
        first.calls([["DEBUG", "PAUSE-CRON", 1], ["DEBUG", "SET-SCRIPTS-SHORT", 1]])
        first.calls([["FUNCTION", "LOAD", *WORDS["library"]], ["SCRIPT", "LOAD", SCRIPTS["limiter"]]])
        replica = Server(SERVER, "--replicaof", "127.0.0.1", server.port)
        replica.start()
        try:
            wait("the replica", lambda: first.call("WAIT", 1, 1000) == 1)
            check("0" not in str(first.info("workers_clients")).split(","), "both connections are at one worker")
            figures = {}
            for row in ROWS:
                for number, line in enumerate((first, second)):
                    line.calls(commands(f"SET @a v;{f'{row};' * 5}", number))
                short, long = (shared_writes(trace, [first, second], row, depth) for depth in (SHORT, LONG))
                each = (long - short) / (LONG - SHORT)
                figures[row] = (each, short - each * SHORT)
            return figures
        finally:
            replica.remove()


def main() -> None:
    options = "--workers 2 --appendonly yes --repl-diskless-sync-delay 0 --enable-debug-command yes --loglevel warning"
    server = Server(SERVER, *options.split())
    pipe, path = Path(server.dir, "pipe"), Path(server.dir, "trace")
    subprocess.run(["mkfifo", pipe], check=True)
    server.command[:0] = ["valgrind", "--tool=lackey", "--trace-mem=yes", "--trace-sched=yes", f"--log-file={pipe}"]
    with path.open("w") as out, subprocess.Popen(["grep", "--line-buffered", "-v", "^I\\|^ L", pipe], stdout=out):
        try:
            server.start(patience_s=300)
            figures = measure(server, Trace(path))
        finally:
            server.remove()
    for row, (each, batch) in figures.items():
        print(f"{each:6.2f} for a command, {batch:4.0f} for a batch  {row}")
    check(all(each <= WRITES_MAX for each, _ in figures.values()), "a command writes to a line that workers share")


if __name__ == "__main__":
    main()
