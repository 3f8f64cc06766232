#!/usr/bin/env python3
"""Everyday commands at one server, beside Redis 8.8 and Valkey 9.1: few and many clients, new keys, longer values, a full cache.

The load is that of redis-benchmark. With --also, a mechanism that steers load can be switched off and compared.
"""

import contextlib
from dataclasses import dataclass
from functools import partial

from several_shards import System
from turns import chosen, in_turns, parser_of, programs_of, show, single

KEY, KILOBYTE = "key:__rand_int__", "v" * 1000
NEW_KEYS = ("-r", 1_000_000_000)
FULL = ("--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru")


@dataclass
class Row:
    # For about a third of a second.
    count: int
    # Arguments of redis-benchmark, which has 50 clients and 100,000 keys unless they say otherwise.
    load: tuple[object, ...]
    directives: tuple[str, ...] = ()


ROWS = {
    "SET, 1 client": Row(5000, ("-c", 1, "SET", KEY, "v")),
    "SET, 4 clients": Row(12_000, ("-c", 4, "SET", KEY, "v")),
    "SET, 50 clients": Row(20_000, ("SET", KEY, "v")),
    "SET, 50 clients, pipelines of 16": Row(160_000, ("-P", 16, "SET", KEY, "v")),
    "SET of a new key, pipelines of 16": Row(80_000, ("-P", 16, *NEW_KEYS, "SET", KEY, "v" * 64)),
    "SET of 1 KB that expires": Row(15_000, ("SET", KEY, KILOBYTE, "EX", 600)),
    "HSET of five values of 1 KB": Row(10_000, ("-r", 10_000, "HSET", KEY, *(word for at in "abcde" for word in (at, KILOBYTE)))),
    "HSETEX of two fields, pipelines of 16": Row(80_000, ("-P", 16, "HSETEX", KEY, "EX", 600, "FIELDS", 2, "a", 1, "b", 2)),
    "SET that evicts, pipelines of 16": Row(80_000, ("-P", 16, *NEW_KEYS, "SET", KEY, "v" * 100), FULL),
    "a new connection with one GET": Row(1500, ("-c", 1, "-k", 0, "GET", KEY)),
}
# They fill the cache, and let the servers adapt to the load.
WARM_TURNS = 3


def cost_us(row: Row, scale: float, system: System) -> float:
    return system.benchmark(round(row.count * scale), *row.load)[1]


def main() -> None:
    parser = parser_of(__doc__, 11)
    parser.add_argument("--scale", type=float, default=1.0, help="makes the turns longer: workers adapt within about a second")
    options = parser.parse_args()
    programs, results = programs_of(options), {}
    for label, row in chosen(options, ROWS).items():
        with contextlib.ExitStack() as stack:
            servers = (single(name, [*command, *row.directives]) for name, command in (programs.ours | programs.peers).items())
            systems = [stack.enter_context(server) for server in servers]
            turns = in_turns(systems, WARM_TURNS + options.turns, partial(cost_us, row, options.scale))
        results[label] = {name: costs[WARM_TURNS:] for name, costs in turns.items()}
    show("Processor time for a command, µs", results)


if __name__ == "__main__":
    main()
