#!/usr/bin/env python3
"""Hit rates of each eviction policy, beside Redis 8.8.

A client asks for keys by Zipf's law, and sets those that it misses. Each row has three servers that get the same requests: Redis,
a Shoal with as much memory for keys, and a Shoal whose maxmemory is adjusted so that it holds as many keys as Redis.
What a server takes without keys comes on top. The part of that which Shoal's databases take is printed.
"""

import argparse
import contextlib
import itertools
import random
import re
import shlex
import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass

from harness import SERVER, Failure, Server, TextClient, check
from harness.peers import conda_server

# The keys take the entries of these lists in turn, in the order of their popularity. A place is a database and a prefix.
PLACES = {
    "no tags": [(0, "")],
    "one tag": [(0, "{all}")],
    "20 tags": [(0, f"{{{tag}}}") for tag in range(20)] + [(0, "")] * 3,
    "4 databases": [(0, "")] * 14 + [(1, "")] * 5 + [(2, "")] * 3 + [(3, "")],
}
SIZES = {"32 B": [32], "500 B": [500], "8 KB": [8000], "mixed": [32] * 14 + [500] * 5 + [8000]}
ZIPF_EXPONENT = 0.99
# The client asks for this many times the keys that fit.
DEMAND = 10
# About what Redis needs for a key beside its value.
KEY_BYTES = 70
PIPELINE = 100
# The LRU clock counts seconds. At this pace an unused key stays for about 15 of them.
STEP_S, STEPS, WARM_UP_STEPS, STEPS_PER_COUNT = 0.1, 900, 300, 10
POINTS_BELOW_MAX = 1.0
KEYS_TOLERANCE = 0.02


@dataclass(frozen=True)
class Row:
    policy: str
    places: str
    sizes: str
    # For each key that fits in the cache, this many have no time to live and are never asked for.
    lasting: int = 0

    def __str__(self) -> str:
        part = f", 1 in {self.lasting + 1} with TTL" if self.lasting else ""
        return f"{self.policy}, {self.places}, {self.sizes}{part}"


ROWS = [
    Row("allkeys-lru", "no tags", "32 B"),
    Row("allkeys-lru", "one tag", "500 B"),
    Row("allkeys-lru", "20 tags", "mixed"),
    Row("allkeys-lru", "4 databases", "500 B"),
    Row("allkeys-lfu", "no tags", "500 B"),
    Row("allkeys-lfu", "20 tags", "8 KB"),
    Row("allkeys-random", "20 tags", "500 B"),
    Row("allkeys-lrm", "no tags", "mixed"),
    Row("volatile-lru", "no tags", "500 B", lasting=9),
    Row("volatile-lfu", "4 databases", "mixed"),
    Row("volatile-random", "one tag", "32 B", lasting=9),
    Row("volatile-ttl", "no tags", "500 B"),
    Row("volatile-lrm", "one tag", "32 B"),
]


class Cache:
    """A server and what its client has seen. A key is known by its rank: 0 is the most popular."""

    def __init__(self, client: TextClient, row: Row, keys: int) -> None:
        self.client, self.row, self.keys = client, row, keys
        self.places, self.values = PLACES[row.places], [b"v" * size for size in SIZES[row.sizes]]
        self.base_bytes = self.room_bytes = self.hits = self.requests = 0
        self.key_counts: list[int] = []
        # The first key of a database brings its fixed memory, which is no room for keys in either server.
        before = self.figure("used_memory")
        for db in sorted({db for db, _ in self.places}, reverse=True):
            client.calls([("SELECT", db), ("SET", "first", "v", "EX", 3600), ("DEL", "first")])
        self.fixed_bytes = self.figure("used_memory") - before
        for start in range(0, keys * row.lasting, PIPELINE):
            ranks = range(start, min(start + PIPELINE, keys * row.lasting))
            client.calls([("SET", self.name(rank) + ":lasting", "v") for rank in ranks])

    def name(self, rank: int) -> str:
        return f"{self.places[rank % len(self.places)][1]}key:{rank:08}"

    def store_command(self, rank: int) -> tuple[str | bytes | int, ...]:
        # No key expires during the run. Popular keys live longer, so that volatile-ttl gains by a good choice.
        expiry = ("EX", 3600 + self.keys * DEMAND - rank) if self.row.policy.startswith("volatile") else ()
        return ("SET", self.name(rank), self.values[rank % len(self.values)], *expiry)

    def ask(self, ranks: Sequence[int]) -> None:
        """A key that is absent misses as often as the pipeline has it, and is then set once."""
        for db in sorted({db for db, _ in self.places}):
            asked = [rank for rank in ranks if self.places[rank % len(self.places)][0] == db]
            replies = self.client.calls([("SELECT", db), *(("GET", self.name(rank)) for rank in asked)])[1:]
            missed = [rank for rank, reply in zip(asked, replies, strict=True) if reply is None]
            self.client.calls([self.store_command(rank) for rank in dict.fromkeys(missed)])
            self.requests += len(asked)
            self.hits += len(asked) - len(missed)

    def figure(self, field: str) -> int:
        return int(self.client.info(field) or 0)

    def limit(self, room_bytes: float) -> None:
        self.room_bytes = round(room_bytes)
        self.client.call("CONFIG", "SET", "maxmemory", self.base_bytes + self.room_bytes)

    def count_keys(self) -> None:
        counts = re.findall(r":keys=(\d+)", str(self.client.call("INFO", "keyspace")))
        self.key_counts.append(sum(map(int, counts)) - self.keys * self.row.lasting)

    def follow(self, other: Cache) -> None:
        """Adjusts the limit to hold as many keys as the other. There is no limit until the other is full."""
        if self.room_bytes or other.figure("evicted_keys"):
            room_bytes = self.room_bytes or self.figure("used_memory") - self.base_bytes
            self.limit(room_bytes * other.key_counts[-1] / self.key_counts[-1])

    def hit_rate(self) -> float:
        return 100 * self.hits / self.requests

    def mean_keys(self) -> float:
        return statistics.mean(self.key_counts)


def start(stack: contextlib.ExitStack, command: Sequence[str], row: Row, keys: int) -> Cache:
    # The latency histograms of Redis would take a part of so small a cache.
    server = stack.enter_context(Server(*command, "--maxmemory-policy", row.policy, "--latency-tracking", "no"))
    return Cache(stack.enter_context(server.connect()), row, keys)


def set_limits(redis: Cache, same_memory: Cache, same_keys: Cache) -> None:
    for cache in (redis, same_memory, same_keys):
        cache.base_bytes = cache.figure("used_memory")
    for cache in (redis, same_memory):
        cache.limit(cache.keys * (statistics.mean(map(len, cache.values)) + KEY_BYTES))


def play(trios: Sequence[Sequence[Cache]], steps: int, keys: int, rng: random.Random) -> None:
    """All servers finish a step before the next begins, so a busy machine delays them alike."""
    caches = [cache for trio in trios for cache in trio]
    for cache in caches:
        cache.hits, cache.requests, cache.key_counts = 0, 0, []
    weights = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, keys * DEMAND + 1)))
    for step in range(1, steps + 1):
        end = time.monotonic() + STEP_S
        ranks = rng.choices(range(len(weights)), cum_weights=weights, k=keys // 50)
        for at, cache in itertools.product(range(0, len(ranks), PIPELINE), caches):
            cache.ask(ranks[at : at + PIPELINE])
        if step % STEPS_PER_COUNT == 0:
            for cache in caches:
                cache.count_keys()
            for redis, _, same_keys in trios:
                same_keys.follow(redis)
        time.sleep(max(0, end - time.monotonic()))


def report(title: str, pairs: Sequence[tuple[Cache, Cache]]) -> list[str]:
    """Prints a table, and returns the rows in which Shoal is too far below Redis."""
    print(f"\n{title}\n\n| row | Redis, % | Shoal, % | difference, points | keys in Redis | keys in Shoal |")
    print("|---|--:|--:|--:|--:|--:|")
    below = []
    for redis, shoal in pairs:
        difference = shoal.hit_rate() - redis.hit_rate()
        rates = f"{redis.hit_rate():.2f} | {shoal.hit_rate():.2f} | {difference:+.2f}"
        print(f"| {redis.row} | {rates} | {redis.mean_keys():.0f} | {shoal.mean_keys():.0f} |", flush=True)
        if difference < -POINTS_BELOW_MAX:
            below.append(f"{title}: {redis.row}")
    return below


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", help="only the rows whose label contains one of these texts")
    parser.add_argument("--check", action="store_true", help="fail if Shoal is more than one point below Redis in a row")
    parser.add_argument("--shoal", action="append", default=[], metavar="DIRECTIVE", help="such as 'maxmemory-samples 10'")
    parser.add_argument("--keys", type=int, default=5000, help="about how many keys fit in Redis; the requests grow with it")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the requests")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    keys, rng = arguments.keys, random.Random(arguments.seed)
    check(keys >= 1000, "--keys must be at least 1000")
    rows = [row for row in ROWS if any(word in str(row) for word in arguments.words or [""])]
    check(rows, "no row contains one of these texts")
    peer = conda_server("redis-server=8.8")
    if not peer:
        raise Failure("there is no Redis to compare with")
    ours = [SERVER, *(word for directive in arguments.shoal for word in shlex.split(f"--{directive}"))]
    with contextlib.ExitStack() as stack:
        trios = [[start(stack, command, row, keys) for command in ([peer], ours, ours)] for row in rows]
        # Tables that have just grown give their old memory back.
        time.sleep(2)
        for trio in trios:
            set_limits(*trio)
        play(trios, WARM_UP_STEPS, keys, rng)
        check(all(same_keys.room_bytes for _, _, same_keys in trios), "a Redis was not full after the warm-up")
        play(trios, STEPS - WARM_UP_STEPS, keys, rng)
    below = report("The same memory", [(redis, shoal) for redis, shoal, _ in trios])
    below += report("The same number of keys", [(redis, shoal) for redis, _, shoal in trios])
    fixed = sorted({(len({db for db, _ in shoal.places}), shoal.fixed_bytes // 100_000 / 10) for _, shoal, _ in trios})
    print("\nFixed memory of Shoal's databases:", ", ".join(f"{megabytes} MB for {count}" for count, megabytes in fixed))
    for redis, _, shoal in trios:
        check(abs(shoal.mean_keys() / redis.mean_keys() - 1) <= KEYS_TOLERANCE, f"the numbers of keys differ: {redis.row}")
    if arguments.check:
        check(not below, "Shoal is more than one point below Redis:\n" + "\n".join(below))


if __name__ == "__main__":
    main()
