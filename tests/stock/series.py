#!/usr/bin/env python3
"""Shoal's time series beside those of Redis Stack 7.4: drawn commands get the same replies in RESP2 and RESP3, and series go
both ways as DUMP payloads, in RDB files, in append-only files and to replicas, where their rules go on.

usage: series.py [SEED] [COMMANDS]
"""

import math
import shutil
import sys
from collections.abc import Iterable
from typing import Any

from series_draw import KEYS, Command, Draw

from harness import SERVER, Error, Server, check, peers, wait

# What is not drawn, since Redis Stack 7.4 answers otherwise than Redis 8.10 or contradicts itself.
LEFT_OUT = """
EMPTY in a part of a series, or with filters: before 8.8 it leaves out the buckets at the ends of the range
first and last in a reverse range: before 8.10 they are swapped
twa with filters or LATEST: before 8.10 a sample that a filter has removed is a neighbour
LATEST in a reverse range with AGGREGATION or FILTER_BY_TS: it loses closed buckets
TS.DEL with a retention, and a retention that grows: samples that it has passed count and come back, until their chunk is freed
TS.DEL of a source's newest buckets, TS.INCRBY that ends in TIMESTAMP, twa with EMPTY and ALIGN: the server crashes
TS.INCRBY with wrong arguments: it creates the key, and takes negative times
a late sample as the first of a rule: its bucket is added to the next one
a late sample that gives a destination a new last one: TS.GET and TS.INFO stay at the one before
LATEST in a range that ends at 0: it is left out
REDUCE count of nothing but NaN: it is NaN
EMPTY with a retention: it returns numbers that were never added, or the server crashes
TS.ALTER that lowers CHUNK_SIZE, TS.DEL with a small one: a late sample splits an oversized chunk of one sample, and one is lost
std.p and std.s of values whose squares are rounded: if they are equal or nearly so, it is NaN
COPY of a series that was loaded without labels: the server may crash once both are deleted
"""
STEPS = 150


def comparable(command: Command, reply: Any) -> Any:
    """A reply without what may differ: memory, and what Redis 8 has changed."""
    if isinstance(reply, Error):
        return Error(reply.partition(b", or either current or new value is NaN")[0])
    if command[0] == "TS.MADD" and isinstance(reply, list):
        return [comparable(command, item) for item in reply]
    if command[0] == "TS.INFO":
        info = reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))
        return {**info, b"memoryUsage": 0, b"chunkCount": 0, b"duplicatePolicy": info[b"duplicatePolicy"] or b"block"}
    return reply


def is_same(a: Any, b: Any, tolerance: float) -> bool:
    if type(a) is not type(b) or a == b:
        return type(a) is type(b)
    if isinstance(a, dict):
        return list(a) == list(b) and is_same([*a.values()], [*b.values()], tolerance)
    if isinstance(a, list):
        return len(a) == len(b) and all(is_same(x, y, tolerance) for x, y in zip(a, b, strict=True))
    try:
        x, y = float(a), float(b)
    except ValueError:
        return False
    is_close = x != y and not isinstance(a, int) and math.isclose(x, y, rel_tol=tolerance / 1000, abs_tol=tolerance)
    return is_close or (math.isnan(x) and math.isnan(y))


def tolerance_of(command: Command) -> float:
    """Sums in another order, variances and areas differ in their last digits, and rules write them to their destinations."""
    is_of_samples = command[0] in ("TS.RANGE", "TS.GET") and not str(command[1]).startswith(("d", "copy"))
    return 0 if is_of_samples and not any(str(word).startswith(("std", "var", "twa")) for word in command) else 1e-5


def compare(what: str, one: Server, other: Server, commands: list[Command], protocol: int = 2) -> None:
    with one.client(protocol) as first, other.client(protocol) as second:
        for command, *replies in zip(commands, first.calls(commands), second.calls(commands), strict=True):
            a, b = (comparable(command, reply) for reply in replies)
            if not is_same(a, b, tolerance_of(command)):
                check(False, f"{what}: {' '.join(map(str, command))}\n{a}\n{b}")


def send(server: Server, commands: Iterable[Command]) -> None:
    with server.client() as client:
        client.calls(list(commands))


STATE: list[Command] = [
    ["TS.QUERYINDEX", "x=(1,2)"],
    *(["TS.INFO", key] for key in KEYS),
    *(["TS.RANGE", key, "-", "+", "LATEST"] for key in KEYS),
]


def by_payloads(source: Server, target: Server) -> None:
    target.call("FLUSHALL")
    with source.client() as client:
        send(target, (["RESTORE", key, 0, payload] for key in KEYS if isinstance(payload := client.call("DUMP", key), bytes)))
    compare("restored", source, target, [["TS.RANGE", key, "-", "+"] for key in KEYS])


def by_file(source: Server, target: Server) -> None:
    shutil.copy(source.file(), target.dir)
    target.call("DEBUG", "RELOAD", "NOSAVE")


def by_log(source: Server, target: Server) -> None:
    target.kill()
    shutil.rmtree(f"{target.dir}/appendonlydir")
    shutil.copytree(f"{source.dir}/appendonlydir", f"{target.dir}/appendonlydir")
    target.start()


def by_replication(source: Server, target: Server, draw: Draw) -> None:
    target.call("REPLICAOF", "127.0.0.1", source.port)
    wait("the full sync", lambda: target.info("master_link_status") == "up")
    send(source, [*draw.steps(STEPS), ["SET", "end", 1]])
    wait("the stream", lambda: target.call("GET", "end"))
    target.call("REPLICAOF", "NO", "ONE")


def exchange(seed: int, source: Server, target: Server) -> None:
    """The copy has the same series, and goes on as the original does."""
    for number, way in enumerate([by_log, *[by_file] * 12, None]):
        draw = Draw(seed + number)
        send(source, draw.beginning() + draw.steps(STEPS))
        draw.is_loaded = True
        by_payloads(source, target)
        if way:
            way(source, target)
        else:
            by_replication(source, target, draw)
        compare(
            f"seed {seed + number}, {(way or by_replication).__name__}", source, target, STATE + draw.steps(STEPS // 3) + STATE
        )


def main() -> None:
    seed, count = (int(word) for word in (sys.argv[1:] + ["1", "10000"][len(sys.argv) - 1 :]))
    stack = peers.stack_series_command()
    if not stack:
        return
    with Server(SERVER) as ours, Server(*stack) as theirs:
        for episode in range(seed, seed + math.ceil(count / STEPS)):
            draw = Draw(episode)
            compare(f"seed {episode}", ours, theirs, draw.beginning() + draw.steps(STEPS), 2 + episode % 2)
    options = ["--appendonly", "yes", "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"]
    for first, second in (([SERVER], stack), (stack, [SERVER])):
        with Server(*first, *options) as source, Server(*second, *options) as target:
            exchange(seed, source, target)
    print(f"{count} commands have the same replies; payloads, files, logs and replicas go both ways")


if __name__ == "__main__":
    main()
