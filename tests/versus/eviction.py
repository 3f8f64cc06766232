#!/usr/bin/env python3
"""Server processor time of a SET that evicts, beside Redis 8.8 and Valkey 9.1.

Each server is filled to its maxmemory, and then gets SETs of new keys in pipelines. Shoal runs with one worker. The servers share
one core and take turns. The ratio is the median over the rounds of Shoal against the better peer of the round.
"""

import argparse
import contextlib
import itertools
import os
import statistics

from servers import LOAD_CPU, OURS, Server, in_turn
from sweep import PEERS
from sweep_load import Line, settled_cpu_ns
from table import Table, medians, per_round_ratio

from harness import SERVER, check, encode
from harness.peers import conda_server

POLICIES = ("allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-ttl")
PREFIXES = {"no tags": "", "one tag": "{all}"}
# About 100,000 keys fit, which is more than the processor's nearer caches hold.
MAXMEMORY, VALUE = "20mb", "v" * 100
# A deep pipeline keeps the kernel's share of the cost small.
PIPELINE, PIPELINES_PER_ROUND = 100, 200
# In a full cache each new key replaces about one other. A round in which a table grows or shrinks differs.
EVICTED_PER_SET = (0.9, 1.1)
# The ratios of two runs differ by about a tenth, so a check at 1 would fail by chance.
RATIO_MAX = 1.2


class Cache:
    """A server and a client that sets new keys."""

    def __init__(self, server: Server, line: Line, policy: str, prefix: str) -> None:
        self.server, self.line, self.numbers = server, line, itertools.count()
        expiry = ["EX", 3600] if policy.startswith("volatile") else []
        # The placeholder is as long as the number that replaces it.
        self.request = encode(["SET", f"{prefix}key:########", VALUE, *expiry]).replace(b"########", b"%08d")

    def set_keys(self) -> float:
        """One round. Returns the server's processor time for a SET, in µs."""
        before_ns = settled_cpu_ns(self.server)
        for _ in range(PIPELINES_PER_ROUND):
            self.line.send(b"".join(self.request % number for number in itertools.islice(self.numbers, PIPELINE)))
            for _ in range(PIPELINE):
                self.line.read()
        return (settled_cpu_ns(self.server) - before_ns) / 1000 / (PIPELINE * PIPELINES_PER_ROUND)

    def evicted_keys(self) -> int:
        return int(self.line.info("evicted_keys") or 0)


def measure(paths: dict[str, str], policy: str, prefix: str, rounds: int) -> dict[str, list[float]]:
    """The cost at each server in each round."""
    with contextlib.ExitStack() as stack:
        caches = {}
        for name, path in paths.items():
            workers = ["--workers", "1"] if name == OURS else []
            server = Server(name, path, [*workers, "--maxmemory", MAXMEMORY, "--maxmemory-policy", policy])
            stack.callback(server.stop)
            cache = caches[server] = Cache(server, stack.enter_context(Line(server.port)), policy, prefix)
            while cache.evicted_keys() < PIPELINE * PIPELINES_PER_ROUND:
                cache.set_keys()
            server.hold()
        costs: dict[str, list[float]] = {name: [] for name in paths}
        evicted: dict[str, list[float]] = {name: [] for name in paths}
        for number in range(rounds):
            for server in in_turn(list(caches), number):
                before = caches[server].evicted_keys()
                costs[server.name].append(caches[server].set_keys())
                evicted[server.name].append((caches[server].evicted_keys() - before) / (PIPELINE * PIPELINES_PER_ROUND))
    for name, each in evicted.items():
        share = statistics.median(each)
        check(EVICTED_PER_SET[0] < share < EVICTED_PER_SET[1], f"{name} evicted {share:.2f} keys for each SET under {policy}")
    return costs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help=f"fail if a row costs more than {RATIO_MAX} times the better peer")
    parser.add_argument("--rounds", type=int, default=7, help="show the medians of this many rounds")
    arguments = parser.parse_args()
    check(arguments.rounds > 0, "--rounds must be at least 1")
    peers = {name: path for name, package in PEERS.items() if (path := conda_server(package))}
    check(peers, "there is no peer to compare with")
    os.sched_setaffinity(0, {int(LOAD_CPU)})
    table = Table("A SET that evicts", [OURS, *peers], "µs of server processor time")
    for policy, (label, prefix) in itertools.product(POLICIES, PREFIXES.items()):
        costs = measure({OURS: SERVER, **peers}, policy, prefix, arguments.rounds)
        table.ratio(f"{policy}, {label}", medians(costs), at_most=RATIO_MAX, ratio=per_round_ratio(costs))
    table.show()
    if arguments.check:
        check(not table.missed(), f"Shoal costs more than {RATIO_MAX} times the better peer: {'; '.join(table.missed())}")


if __name__ == "__main__":
    main()
