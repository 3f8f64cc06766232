#!/usr/bin/env python3
"""What a change feed costs, beside a transaction with XADD in Redis 8.8, and how soon its entries are in the stream.

Needs valgrind, redis-cli and redis-benchmark. README.md in this folder describes the method.
"""

import argparse
import contextlib
import random
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

from backup import ON_ONE_CORE, load, processor_s
from instructions import COMMANDS, FEW, KEYS, MANY, PIPELINE, WARM, Counted, by_function, total
from sweep_load import CONNECTIONS, Line, pipelines

from harness import SERVER, Cluster, Server, check, encode, peers, wait

# In a cluster of three shards these two keys are at different ones.
STREAM, KEY = "{a}changes", "key:{b}"
MAXLEN, VALUE = 100_000, "v" * 64
FEED = f"stream {STREAM} match key:* values 1kb maxlen {MAXLEN}"
IDLE_FEED = f"stream {STREAM} match other:* values 1kb"
SET = f"SET KEY {VALUE}"
FIELDS = f"event set key KEY db 0 slot 1$i n 1 at 1798533974360 type string value {VALUE}"
TRANSACTION = f"MULTI; {SET}; XADD {STREAM} MAXLEN ~ {MAXLEN} * {FIELDS}; EXEC"
# Redis rewrites its AOF in another process, whose time would not be counted.
AOF = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"]
# The consumer has time to block, and writes come at any moment of the 2 ms between the sender's rounds.
PAUSE_S = (0.0005, 0.003)


@dataclass(frozen=True)
class Size:
    rounds: int
    counted_commands: tuple[int, int] = (FEW, MANY)
    cost_sets: int = MAXLEN
    delay_sets: int = 2000
    rate_sets: int = 1_000_000


SHORT = Size(rounds=1, counted_commands=(0, 1600), cost_sets=2000, delay_sets=100, rate_sets=16_000)


def feed_info(server: Server) -> dict[str, str]:
    line = server.info("change_feed0")
    check(line, f"the server at port {server.port} has no feed")
    return dict(part.split("=", 1) for part in str(line).split(","))


def entries_added(server: Server) -> int:
    """Counts trimmed entries too."""
    if not server.call("EXISTS", STREAM):
        return 0
    info: Any = server.call("XINFO", "STREAM", STREAM)
    return int(info[info.index("entries-added") + 1])


def wait_delivered(server: Server) -> None:
    wait("the waiting entries", lambda: feed_info(server)["waiting_bytes"] == "0")


def check_whole(nodes: Sequence[Server], writes: int) -> None:
    """No node tells of a loss, and the stream has got one entry for each write."""
    for info in map(feed_info, nodes):
        check(info["lost"] == info["gaps"] == info["trimmed"] == "0", f"the feed has lost entries: {info}")
    added = entries_added(owner(nodes, STREAM))
    check(added == writes, f"{writes} writes gave {added} entries")


def owner(nodes: Sequence[Server], key: str) -> Server:
    """Waits until a node takes a write in the key's slot. No feed covers that write."""

    def takes_write(node: Server) -> bool:
        with node.client() as client:
            return client.call("SET", f"probe:{key}", 1) == b"OK"

    return wait(f"a primary for {key}", lambda: next(filter(takes_write, nodes), None))


@contextlib.contextmanager
def cluster_with_feed(durability: str) -> Iterator[Cluster]:
    with Cluster(6, ["--durability", durability]) as cluster:
        cluster.create(replicas=1)
        wait("the feed", lambda: cluster.nodes[0].call("CONFIG", "SET", "change-feeds", FEED))
        check(owner(cluster.nodes, KEY) is not owner(cluster.nodes, STREAM), "the stream is at the shard of the key")
        if durability == "in-sync":
            wait_in_sync(cluster)
        yield cluster


def wait_in_sync(cluster: Cluster) -> None:
    wait("the replicas", lambda: [node.info("in_sync_copies") for node in cluster.primaries()] == ["2"] * 3)


def count_instructions(name: str, feed: str, times: int) -> tuple[int, int]:
    """Those of the worker, and those of the other threads. A feed adds a thread that wakes by the clock."""
    server = Counted(SERVER, ["--change-feeds", feed] if feed else [])
    try:
        server.run(COMMANDS["SET"], KEYS)
        server.run(COMMANDS[name], WARM + times)
        if feed:
            check_whole([server], 0)
        *others, worker = sorted(total(by_function(path)) for path in server.counts())
        return worker, sum(others)
    finally:
        server.remove()


def instructions(size: Size) -> None:
    if not peers.installed("valgrind"):
        return
    few, many = size.counted_commands

    def per_command(name: str, feed: str) -> list[float]:
        pairs = zip(count_instructions(name, feed, few), count_instructions(name, feed, many), strict=True)
        return [(more - less) / (many - few) for less, more in pairs]

    for name in COMMANDS:
        with ThreadPoolExecutor(2) as pool:
            (plain, plain_others), (fed, fed_others) = pool.map(partial(per_command, name), ("", IDLE_FEED))
        print(
            f"a {name}: {plain:.1f} instructions without feeds, {fed:.1f} with a feed that covers no key, {fed / plain:.3f}x."
            f" Other threads: {plain_others:.1f} and {fed_others:.1f}"
        )


def write_cost_us(server: Server, write: str, turns: int, has_feed: bool = False) -> float:
    """In each turn, each connection sends one pipeline. redis-benchmark cannot send transactions."""
    requests = [pipelines(write.replace("KEY", f"key:{number}:$i"), number, PIPELINE) for number in range(CONNECTIONS)]
    with contextlib.ExitStack() as stack:
        lines = [stack.enter_context(Line(server.port)) for _ in requests]
        before = processor_s(server)
        for _ in range(turns):
            for line, request in zip(lines, requests, strict=True):
                line.send(next(request))
            for line in lines:
                for _ in range(PIPELINE * len(write.split(";"))):
                    line.read()
        if has_feed:
            wait_delivered(server)
        return (processor_s(server) - before) / (turns * CONNECTIONS * PIPELINE) * 1e6


def cost(size: Size) -> None:
    if not (peer := peers.conda_server("redis-server=8.8")):
        return
    ours, turns = [*ON_ONE_CORE, SERVER, "--workers", "1", *AOF], size.cost_sets // (CONNECTIONS * PIPELINE) + 1
    with Server(*ours, "--change-feeds", FEED) as fed, Server(*ON_ONE_CORE, peer, *AOF) as redis, Server(*ours) as plain:
        loads = [(fed, SET), (redis, TRANSACTION), (plain, SET)]
        # The first round makes the keys and fills the streams.
        _, *rounds = (
            [write_cost_us(server, write, turns, has_feed=server is fed) for server, write in loads]
            for _ in range(size.rounds + 1)
        )
        check_whole([fed], entries_added(redis))
    own, other, bare = map(statistics.median, zip(*rounds, strict=True))
    ratio = statistics.median(costs[0] / costs[1] for costs in rounds)
    print(f"a covered SET: {own:.2f} us, Redis with XADD {other:.2f} us, {ratio:.2f}x. A SET without feeds: {bare:.2f} us")


def delay_at(where: str, nodes: Sequence[Server], writes: int) -> None:
    times_ms, last_id, pauses = [], "0", random.Random(1)
    with owner(nodes, KEY).connect() as writer, Line(owner(nodes, STREAM).port) as consumer:
        for number in range(writes):
            consumer.send(encode(["XREAD", "BLOCK", 0, "STREAMS", STREAM, last_id]))
            time.sleep(pauses.uniform(*PAUSE_S))
            writer.call("SET", KEY, number)
            began = time.perf_counter()
            reply: Any = consumer.read()
            times_ms.append((time.perf_counter() - began) * 1000)
            [(_, [(last_id, fields)])] = reply
            check(value_of(fields) == number, f"write {number} gave {fields}")
    check_whole(nodes, writes)
    median, p99 = statistics.median(times_ms), statistics.quantiles(times_ms, n=100, method="inclusive")[-1]
    print(f"from the reply to the consumer, {where}: p99 {p99:.1f} ms, median {median:.1f} ms")


def value_of(fields: list[str]) -> int:
    return int(fields[fields.index("value") + 1])


def delay(size: Size) -> None:
    with Server(SERVER, "--change-feeds", FEED) as server:
        delay_at("one server", [server], size.delay_sets)
    for durability in ("async", "in-sync"):
        with cluster_with_feed(durability) as cluster:
            delay_at(f"another shard, {durability}", cluster.nodes, size.delay_sets)


def rate(size: Size) -> None:
    rates, rests_s = [], []
    # No write waits for a feed, so the buffer must hold what the writers are ahead.
    with Server(SERVER, "--change-feeds", FEED, "--change-buffer", "1gb") as server:
        for _ in range(size.rounds):
            began = time.perf_counter()
            load(server, size.rate_sets)
            written = time.perf_counter()
            wait_delivered(server)
            rates.append(size.rate_sets / (time.perf_counter() - began))
            rests_s.append(time.perf_counter() - written)
        check_whole([server], size.rounds * size.rate_sets)
    per_s, rest_s = statistics.median(rates), statistics.median(rests_s)
    print(f"into one stream: {per_s:,.0f} entries a second. The last is there {rest_s:.2f} s after the last write")


def fail_over_s(cluster: Cluster, key: str) -> tuple[float, float]:
    """Kills the primary of the key, and brings it back. Returns the time of the failover, and the feed's pause after it."""
    source, victim = owner(cluster.nodes, KEY), owner(cluster.nodes, key)
    with source.connect() as writer:
        writer.calls([["INCR", KEY]] * 100)
        victim.kill()
        killed = time.perf_counter()
        if source is not victim:
            # The sender has an entry to try in vain.
            writer.call("INCR", KEY)
    nodes = cluster.running()
    owner(nodes, key)
    served = time.perf_counter()
    writes, target = int(str(owner(nodes, KEY).call("INCR", KEY))), owner(nodes, STREAM)
    wait("the feed", lambda: entries_added(target) >= writes)
    resumed = time.perf_counter()
    check_whole(nodes, writes)
    entries: Any = target.call("XRANGE", STREAM, "-", "+")
    check([value_of(fields) for _, fields in entries] == list(range(1, writes + 1)), "the entries are out of order")
    victim.start()
    wait_in_sync(cluster)
    cluster.wait_ok()
    return served - killed, resumed - served


def failover(size: Size) -> None:
    with cluster_with_feed("in-sync") as cluster:
        for whose, key in (("key", KEY), ("stream", STREAM)):
            failovers, pauses = zip(*(fail_over_s(cluster, key) for _ in range(size.rounds)), strict=True)
            took = statistics.median(failovers)
            print(f"the primary of the {whose} fails: a pause of at most {max(pauses):.2f} s beyond a failover of {took:.2f} s")


PARTS = {part.__name__: part for part in (instructions, cost, delay, rate, failover)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=PARTS, help="run this part; may be repeated")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--rounds", type=int, default=3, help="of cost, rate and failover")
    length.add_argument("--short", action="store_true", help="only try the parts: the figures mean little")
    arguments = parser.parse_args()
    check(arguments.rounds > 0, "--rounds must be at least 1")
    for name in arguments.only or PARTS:
        PARTS[name](SHORT if arguments.short else Size(arguments.rounds))


if __name__ == "__main__":
    main()
