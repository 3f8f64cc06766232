"""Copies of large values: for how long others wait in their slot while they are saved, synced and moved, and how fast a replica follows."""

import contextlib
import time

import servers as s
from harness import free_port
from large import COUNT, WAIT_AT_MOST_MS, encoded, others, processor, send, until
from table import Table, medians, per_round_ratio

WRITE = ["SET", "{set}small", "x"]
OPTIONS = ["--repl-diskless-sync-delay", 0, "--repl-backlog-size", "200mb"]


def fill(server):
    server.fill(COUNT, "SADD set m{i}")
    if server.name == s.OURS:
        # 256 MB, of which every page is written to.
        server.call("BF.RESERVE", "{set}filter", 0.01, 190_000_000)
        send(server, encoded(server, [["BF.MADD", "{set}filter", *range(i, i + 1000)] for i in range(0, 100_000, 1000)]))


def sync(primary, replica):
    replica.call("REPLICAOF", "127.0.0.1", primary.port)
    until(lambda: replica.info("master_link_status") == "up")


@contextlib.contextmanager
def pair(name, path, options=lambda: OPTIONS):
    with contextlib.ExitStack() as stack:
        started = [s.Server(name, path, options(), cpus=None) for _ in range(2)]
        for server in started:
            stack.callback(server.stop)
        yield started


def copy(name, path, waits):
    with pair(name, path) as (primary, replica):
        fill(primary)
        for command, field in (("BGSAVE", "rdb_bgsave_in_progress"), ("BGREWRITEAOF", "aof_rewrite_in_progress")):
            with others(primary, WRITE, waits[command][name]):
                primary.call(command)
                until(lambda: primary.info(field) == "0")
        with others(primary, WRITE, waits["full sync"][name]):
            sync(primary, replica)


def move(path, waits):
    with pair(s.OURS, path, lambda: ["--cluster-enabled", "yes", "--cluster-port", free_port()]) as (source, target):
        source.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        target.call("CLUSTER", "MEET", "127.0.0.1", source.port, source.call("CONFIG", "GET", "cluster-port")[1])
        until(lambda: all("cluster_state:ok" in node.call("CLUSTER", "INFO") for node in (source, target)))
        fill(source)
        slot = source.call("CLUSTER", "KEYSLOT", "set")
        with others(source, WRITE, waits):
            source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.call("CLUSTER", "MYID"))
            until(lambda: source.call("DBSIZE") == 0)


def follow(name, path, times, costs):
    """The replica stands still while its primary works, and then catches up."""
    unions = [["ZINTERSTORE", f"made{i % 4}", 2, f"z{i % 4}", f"z{i % 4}"] for i in range(32)]
    with pair(name, path) as (primary, replica):
        for i in range(4):
            primary.fill(COUNT // 10, f"ZADD z{i} {{i}} m{{i}}")
        sync(primary, replica)
        for label, work in zip(times, (lambda: primary.fill(COUNT, "SET k{i} v"), lambda: send(primary, encoded(primary, unions)))):
            replica.hold()
            work()
            end, begun = int(primary.info("master_repl_offset")), time.monotonic()
            with processor(replica, costs[label][name]):
                replica.go_on()
                until(lambda: int(replica.info("slave_repl_offset")) >= end)
                times[label][name].append((time.monotonic() - begun) * 1000)


def run(found, rounds, _only):
    waits = {label: {name: [] for name in found} for label in ("BGSAVE", "BGREWRITEAOF", "full sync", "slot move")}
    times, costs = ({label: {name: [] for name in found} for label in ("a million SETs", "32 ZINTERSTOREs")} for _ in range(2))
    for _ in range(rounds):
        for name, path in found.items():
            copy(name, path, waits)
            follow(name, path, times, costs)
        move(found[s.OURS], waits["slot move"][s.OURS])
    waited = Table("SET in the slot of a million members (and at Shoal of a filter of 256 MB), p99.9", list(found), "ms")
    for label, results in waits.items():
        waited.absolute(label, medians(results), WAIT_AT_MOST_MS)
    followed = Table("A replica catches up", list(found), "ms")
    for label in times:
        followed.ratio(label, medians(times[label]), 1.0, per_round_ratio(times[label]), digits=0)
        followed.ratio("  processor time", medians(costs[label]), 1.0, per_round_ratio(costs[label]), digits=0)
    return [waited, followed]
