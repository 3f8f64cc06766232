#!/usr/bin/env python3
"""Resident memory reaches a plateau while clients, users, scripts, indexes, groups and keys come and go.

usage: churn.py [--minutes N]

Each round has new connections and new names. A primary and its replica are measured.
"""

import argparse
import itertools
import random
import time

from harness import SERVER, Server, check, wait
from harness.memory import MIB, describe, is_level, resident_bytes
from harness.ports import HOST
from harness.resp import Word

# The last quarter of the run may take so much more than the second. A leak of 100 bytes in each round would pass it in an hour.
GROWTH_MAX = 3 * MIB
SAMPLES = 120


def commands(number: int, draw: random.Random) -> list[list[Word]]:
    name, value = f"n{number}", "x" * draw.choice([10, 100, 1000, 5000, 40_000])
    orders = ",".join(f"'order:{number}:{at}'" for at in range(100))
    library = f"#!lua name={name}\nredis.register_function('{name}', function() return {number} end)"
    often: list[list[Word]] = [
        ["CLIENT", "SETNAME", name],
        ["SET", f"cache:{number}", value, "EX", draw.randint(1, 600)],
        ["HSET", f"doc:{number % 500}", "text", f"word{number}", "n", number],
        ["HEXPIRE", f"doc:{number % 500}", 5, "FIELDS", 1, "n"],
        ["JSON.SET", f"json:{number % 500}", "$", f'{{"{name}":[{number}]}}'],
        ["EVAL", f"return #{{{orders}}}", 0],
        ["XADD", "jobs", "MAXLEN", 100, "*", "job", number],
        ["XGROUP", "CREATE", "jobs", name, 0],
        ["XREADGROUP", "GROUP", name, name, "COUNT", 5, "STREAMS", "jobs", ">"],
        ["XGROUP", "DESTROY", "jobs", name],
        ["WATCH", f"watched:{number}"],
        ["MULTI"],
        ["SET", f"left:{number}", value],
    ]
    seldom: list[list[Word]] = [
        ["ACL", "SETUSER", name, "on", f">{name}", f"~{name}:*", "+@read"],
        ["ACL", "DELUSER", name],
        ["FT.CREATE", name, "PREFIX", 1, "doc:", "SCHEMA", "text", "TEXT", "n", "NUMERIC"],
        ["FT.SEARCH", name, "word*"],
        ["FT.DROPINDEX", name],
        ["FUNCTION", "LOAD", library],
        ["FCALL", name, 0],
        ["FUNCTION", "DELETE", name],
        ["GRAPH.QUERY", "graph", f"CREATE (:Round {{{name}: 1}})"],
        ["DEL", "graph"],
    ]
    return (seldom if number % 20 == 0 else []) + often


def run_round(primary: Server, number: int, draw: random.Random) -> None:
    """The clients leave in the middle of a transaction and of a subscription."""
    with primary.connect() as client, primary.connect() as subscriber:
        subscriber.call("SUBSCRIBE", f"channel:{number}")
        for words in commands(number, draw):
            client.call(*words)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60)
    seconds = parser.parse_args().minutes * 60
    options = ["--maxmemory", "32mb", "--maxmemory-policy", "volatile-lru", "--workers", "4", "--appendonly", "yes"]
    with Server(SERVER, *options) as primary, Server(SERVER, "--replicaof", HOST, primary.port) as replica:
        wait("the replica", lambda: replica.info("master_link_status") == "up")
        draw, numbers, begun = random.Random(1), itertools.count(), time.monotonic()
        samples: dict[str, list[int]] = {"primary": [], "replica": []}
        for sample in range(1, SAMPLES + 1):
            while time.monotonic() < begun + seconds * sample / SAMPLES:
                run_round(primary, next(numbers), draw)
                # Closed connections keep their ports for a minute.
                time.sleep(0.02)
            samples["primary"].append(resident_bytes(primary))
            samples["replica"].append(resident_bytes(replica))
        rounds = next(numbers)
        check(primary.info("evicted_keys") != "0", "the cache was never full")
        for role, own in samples.items():
            print(f"{role}: {describe(own)} of {rounds} rounds")
        check(all(is_level(own, GROWTH_MAX) for own in samples.values()), "memory has not reached a plateau")


main()
