#!/usr/bin/env python3
"""What `router-consistency strict` costs over three shards, beside `per-shard` and nutcracker, in short turns.

The router is that of one of the three primaries. nutcracker stands before three single servers. Measured is the CPU time of all
servers and proxies for each command. Needs release builds, redis-benchmark and nutcracker.
"""

import argparse
import statistics
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from router import cpu_ns, nutcracker

from harness import SERVER, Cluster, Server, is_free, wait

KEY = "key:__rand_int__"
COMMANDS = {
    "SET": ["SET", KEY, "x" * 16],
    "GET": ["GET", KEY],
    "MGET of 10": ["MGET", *[KEY] * 10],
    "MSET of 10": ["MSET", *[KEY, "x" * 16] * 10],
}
# Clients, command, commands in a pipeline, and commands in a turn.
ROWS = [
    (50, "SET", 1, 20_000),
    *((50, name, depth, 100_000) for name in ("SET", "GET") for depth in (16, 100)),
    *((50, name, 1, 10_000) for name in ("MGET of 10", "MSET of 10")),
    *((1, name, depth, count) for name in ("SET", "GET") for depth, count in ((16, 16_000), (100, 40_000), (1000, 80_000))),
    *((1, name, 1, 1000) for name in ("MGET of 10", "MSET of 10")),
]


def cost_us(port: int, processes: list[object], row: tuple[int, str, int, int]) -> float:
    clients, name, depth, count = row
    command = ["redis-benchmark", "-p", port, "-c", clients, "-P", depth, "-n", count, "-r", 100_000, "-q", *COMMANDS[name]]
    before = cpu_ns(processes)
    subprocess.run([*map(str, command)], capture_output=True, check=True)
    return float(cpu_ns(processes) - before) / 1000 / count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3, timeout_ms=15000))
        cluster.create_shards(3)
        port = cluster.open_router(cluster.nodes[0])
        servers = [stack.enter_context(Server(SERVER, "--workers", 1)) for _ in range(3)]
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        log = stack.enter_context(Path(folder, "log").open("wb"))
        peer = nutcracker(folder, log, [server.process for server in servers], [server.port for server in servers])
        stack.callback(peer.process.kill)
        wait("nutcracker", lambda: not is_free(peer.port))

        def ours(consistency: str, row: tuple[int, str, int, int]) -> float:
            cluster.nodes[0].call("CONFIG", "SET", "router-consistency", consistency)
            return cost_us(port, [node.process for node in cluster.nodes], row)

        print("| clients | command | in a pipeline | `strict` | `per-shard` | nutcracker | `strict` / `per-shard` |")
        print("|---" * 7 + "|")
        for row in ROWS:
            turns = [
                (ours("strict", row), ours("per-shard", row), cost_us(peer.port, [peer.process, *peer.owners], row))
                for _ in range(rounds)
            ]
            medians = [statistics.median(column) for column in zip(*turns, strict=True)]
            cells = [*map(str, row[:3]), *(f"{figure:.1f}" for figure in (*medians, medians[0] / medians[1]))]
            print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
