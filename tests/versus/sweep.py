#!/usr/bin/env python3
"""Server processor time of each command, beside Redis 8.8 and Valkey 9.1.

Every command in Shoal's command table has a row in sweep_rows.py, or a reason there why it has none. Shoal runs with one worker.
The servers share one core, and the load has another. Twelve connections send pipelines of 16, unless the scene says otherwise.
A figure is for one repetition of all commands in its row. A dash means that the peer refuses the row.
"""

import argparse
import contextlib
import fnmatch
import os
import re
import resource
import statistics
import sys
import tempfile
from collections.abc import Iterator

from servers import LOAD_CPU, OURS, Server
from sweep_load import BEFORE, SCENES, measure, running
from sweep_rows import LEFT_OUT, ROWS

from harness import SERVER, Failure, check
from harness.peers import conda_server

PEERS = {"redis8": "redis-server=8.8", "valkey": "valkey-server=9.1"}
# Single rounds differ by a fifth, so a row that seems dearer than the better peer gets at least this many.
DEAR_ROUNDS = 5


def expanded(row: str) -> Iterator[str]:
    """The rows that the short forms in a row stand for. All keys of one row get the same size and kind of score."""
    if choice := re.search(r"\{(.*?)\}", row):
        variants = [row.replace(choice[0], word, 1) for word in choice[1].split(",")]
    elif "@zset" in row:
        variants = [row.replace("@zset", kind) for kind in ("@whole", "@fraction")]
    elif re.search(r"\w~", row):
        variants = [re.sub(r"(?<=\w)~", size, row) for size in ("10", "1000")]
    else:
        yield row
        return
    for variant in variants:
        yield from expanded(variant)


def all_rows() -> dict[str, list[str]]:
    """The rows of each scene."""
    sections = re.findall(r"^\[([^\]]+)\](.*?)(?=^\[|\Z)", ROWS, re.MULTILINE | re.DOTALL)
    written = {scene: re.split(r" \| |\n", text.strip()) for scene, text in sections}
    return {scene: [row for short in each for row in expanded(short)] for scene, each in written.items()}


def check_coverage(rows: dict[str, list[str]]) -> None:
    """Fails unless each of Shoal's commands and subcommands is measured or left out."""
    server = Server(OURS, SERVER, cpus="")
    try:
        names = {entry[0].lower() for command in server.call("COMMAND") for entry in command[9] or [command]}
    finally:
        server.stop()
    texts = [row.rpartition("=>")[2] for each in rows.values() for row in each] + [SCENES[scene].listen for scene in rows]
    used = [command.lower().split() for text in texts for command in re.split(";|<-", text)]
    rest = names - {"|".join(words[:length]) for words in used for length in (1, 2)}
    patterns = " ".join(LEFT_OUT.values()).split()
    missing = rest.difference(*(fnmatch.filter(rest, pattern) for pattern in patterns))
    check(not missing, f"these commands have no row and are not in LEFT_OUT: {' '.join(sorted(missing))}")
    stale = [pattern for pattern in patterns if not fnmatch.filter(rest, pattern)]
    check(not stale, f"these entries of LEFT_OUT leave nothing out: {' '.join(stale)}")
    print(f"{len(names)} commands: {len(names) - len(rest)} have a row, {len(rest)} are left out")


def is_dear(times: dict[str, list[float]]) -> bool:
    medians = {name: statistics.median(each) for name, each in times.items()}
    return OURS in medians and medians[OURS] > min(medians.values())


def sweep(paths: dict[str, str], rows: dict[str, list[str]], rounds: int, seconds: float) -> dict[str, dict[str, float]]:
    """The median of each server for each row. A server that refuses a row has no figure for it."""
    figures = {}
    for scene in filter(rows.get, rows):
        with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
            started = {name: stack.enter_context(running(name, path, scene, folder, seconds > 0)) for name, path in paths.items()}
            for row in rows[scene]:
                label = row if scene == "plain" else f"[{scene}] {row}"
                times: dict[str, list[float]] = {name: [] for name in started}
                for number in range(max(rounds, DEAR_ROUNDS)):
                    if number == rounds and not is_dear(times):
                        break
                    for name in list(times)[:: -1 if number % 2 else 1]:
                        try:
                            times[name].append(measure(*started[name], scene, row, seconds))
                        except RuntimeError as error:
                            del times[name]
                            if name == OURS or "unknown" not in str(error).lower():
                                print(f"{name} refuses {label}: {error}", file=sys.stderr)
                        except OSError as error:
                            raise Failure(f"{name} does not answer {label}: {error}") from error
                figures[label] = {name: statistics.median(each) for name, each in times.items()}
    return figures


def report(figures: dict[str, dict[str, float]], others: list[str]) -> None:
    ours = {label: us[OURS] for label, us in figures.items() if OURS in us}
    peers = {label: [us for name, us in figures[label].items() if name != OURS] for label in ours}
    ratios = {label: ours[label] / min(peers[label]) for label in ours if peers[label]}
    print("".join(f"{name:>10}" for name in (OURS, *others, "ratio")) + "  row (µs of server processor time)")
    for label in sorted(ours, key=lambda label: -ratios.get(label, 0)):
        cells = [*map(figures[label].get, (OURS, *others)), ratios.get(label)]
        shown = "".join(f"{'-':>10}" if cell is None else f"{cell:10.2f}" for cell in cells)
        print(f"{shown}  {label}{'' if label in ratios else '  (without a peer)'}")
    above = ", ".join(f"{sum(ratio > limit for ratio in ratios.values())} above {limit}" for limit in (1.0, 1.1, 1.5, 2.0))
    median = f"{statistics.median(ratios.values()):.2f}" if ratios else "-"
    print(f"{len(ours)} rows, {len(ours) - len(ratios)} without a peer, {above}; median ratio {median}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", help="only the rows that have one of these words, or whose scene has it")
    parser.add_argument("--check", action="store_true", help="only check the coverage, and try each row on Shoal")
    parser.add_argument("--rounds", type=int, default=1, help="show the medians of this many rounds")
    parser.add_argument("--seconds", type=float, default=0.1, help="the time for one row on one server")
    parser.add_argument("--before", metavar="SERVER", help="compare with this build of Shoal instead of the peers")
    arguments = parser.parse_args()
    check(arguments.rounds > 0 and arguments.seconds >= 0.01, "--rounds must be at least 1, and --seconds at least 0.01")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    rows = all_rows()
    check_coverage(rows)
    if arguments.words:
        wanted = re.compile(rf"(?<!\w)({'|'.join(map(re.escape, arguments.words))})(?!\w)", re.IGNORECASE)
        rows = {scene: [row for row in each if wanted.search(f"{scene} {row}")] for scene, each in rows.items()}
        check(any(rows.values()), "no row has one of these words")
    if arguments.check:
        figures = sweep({OURS: SERVER}, rows, rounds=1, seconds=0)
        print(f"{len(figures)} rows were tried")
    else:
        peers = {name: path for name, package in PEERS.items() if (path := conda_server(package))}
        peers = {BEFORE: arguments.before} if arguments.before else peers
        os.sched_setaffinity(0, {int(LOAD_CPU)})
        figures = sweep({OURS: SERVER, **peers}, rows, arguments.rounds, arguments.seconds)
        report(figures, list(peers))
    check(all(OURS in us for us in figures.values()), "Shoal refuses the rows that are named above")


if __name__ == "__main__":
    main()
