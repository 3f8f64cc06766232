#!/usr/bin/env python3
"""Instructions and system calls of a worker for rows of different kinds, counted by valgrind's callgrind.

The rows are written as in sweep_rows.py, and the agreed figures stand in costs.json. A row fails if it takes a tenth more
instructions, or half as many system calls more. What the kernel and other threads do is not counted.
"""

import argparse
import contextlib
import json
import re
from pathlib import Path

from sweep_load import Line, commands, fixtures_of, pipelines
from sweep_rows import SCRIPTS, WORDS

from harness import SERVER, Server, check, wait

AGREED = Path(__file__).with_name("costs.json")
DEPTH, WARM, TURNS = 16, 20, 100
LIMITS = {"instructions": 1.1, "system calls": 1.5}
# Each row with what its listeners send, and their number. The last one runs with an append-only file.
ROWS = {
    "HGETALL @hash10": ("", 0),
    "ZRANGE @fraction1000 0 99 WITHSCORES": ("", 0),
    "XADD @a MAXLEN 100 * f v": ("", 0),
    "SORT @list10 ALPHA": ("", 0),
    "PFCOUNT @sparse @dense": ("", 0),
    "MULTI; INCR @a; INCR @b; EXEC": ("", 0),
    "EVALSHA $sha_limiter 1 @a": ("", 0),
    "EVALSHA $sha_three_hsets 1 @a": ("", 0),
    "EVALSHA $sha_lrange100 1 @list1000": ("", 0),
    "FCALL limiter 1 @a": ("", 0),
    "PUBLISH channel $bytes100": ("SUBSCRIBE channel", 20),
    "SET @a v": ("HELLO 3; CLIENT TRACKING ON BCAST", 10),
    "SET key:$i $bytes100": ("", 0),
}


def run_row(server: Server, row: str) -> None:
    """LOLWUT makes callgrind write its counts: once before the turns that count, and once after them."""
    with contextlib.ExitStack() as stack:
        listen, count = ROWS[row]
        line, *listeners = [stack.enter_context(Line(server.port)) for _ in range(1 + count)]
        line.calls(commands(f"FLUSHALL;{fixtures_of(row)}"))
        for listener in listeners:
            listener.calls(commands(listen))
        requests = pipelines(row, 0, DEPTH)
        for turns in (WARM, TURNS):
            for _ in range(turns):
                line.send(next(requests))
                for _ in range(len(commands(row)) * DEPTH):
                    line.read()
                for listener in listeners:
                    check(listener.drain(wait_s=10), f"a listener receives nothing from {row}")
            line.call("LOLWUT", 1, 1)


def has_log(line: Line) -> bool:
    return line.info("aof_rewrite_in_progress") == "0" and line.info("aof_base_size") not in (None, "0")


def measure() -> dict[str, dict[str, float]]:
    server = Server(SERVER, "--workers", 1, "--enable-debug-command", "yes", "--loglevel", "warning")
    options = "--tool=callgrind --separate-threads=yes --collect-systime=yes --dump-before=node::commands::lolwut::lolwut*"
    server.command[:0] = ["valgrind", *options.split(), f"--callgrind-out-file={server.dir}/out"]
    server.start()
    try:
        with Line(server.port) as line:
            # What goes by the clock would depend on the machine.
            line.calls([["DEBUG", "PAUSE-CRON", 1], ["DEBUG", "SET-SCRIPTS-SHORT", 1]])
            line.calls([["FUNCTION", "LOAD", *WORDS["library"]], *(["SCRIPT", "LOAD", text] for text in SCRIPTS.values())])
            figures = {}
            for number, row in enumerate(ROWS, 1):
                if number == len(ROWS):
                    line.call("CONFIG", "SET", "appendonly", "yes")
                    wait("the append-only file", lambda: has_log(line))
                run_row(server, row)
                (counts,) = Path(server.dir).glob(f"out.{2 * number}-*")
                totals = re.search(r"^totals: (\d+) (\d+)", counts.read_text(), re.MULTILINE)
                assert totals, f"{counts} has no totals"
                each = [round(int(total) / TURNS / DEPTH, 2) for total in totals.groups()]
                figures[row] = dict(zip(LIMITS, each, strict=True))
            return figures
    finally:
        server.remove()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="write what is measured into costs.json")
    is_update, figures = parser.parse_args().update, measure()
    if is_update:
        AGREED.write_text(json.dumps(figures, indent=1) + "\n")
    agreed, dearer = json.loads(AGREED.read_text()), []
    for row, own in figures.items():
        print(*(f"{own[name]:10.2f} {name} ({own[name] / agreed[row][name]:.2f}x)" for name in LIMITS), row)
        dearer += [f"{row}: {name}" for name, limit in LIMITS.items() if own[name] > agreed[row][name] * limit]
    check(not dearer, f"more than agreed: {', '.join(dearer)}")


if __name__ == "__main__":
    main()
