#!/usr/bin/env python3
"""How long a transaction of three INCRs takes through the router: over three shards, and within one other shard.

One client sends one transaction at a time to the router of a node without slots. The kinds are measured in turn, and the medians
of the rounds are shown. Redis, without a router, runs beside them.

usage: transactions.py [ROUNDS]
"""

import socket
import statistics
import sys
import time

from harness import SERVER, Cluster, Server, check, encode, wait

# Their slots belong to the first, the second and the third shard.
KEYS = ["b", "c", "a"]
RANGES = [(0, 5460), (5461, 10922), (10923, 16383)]
TRANSACTIONS = 5000


def median_us(port: int, keys: list[str]) -> float:
    request = b"".join(map(encode, [["MULTI"], *(["INCR", key] for key in keys), ["EXEC"]]))
    times = []
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for _ in range(TRANSACTIONS):
            begun, reply = time.perf_counter_ns(), b""
            client.sendall(request)
            while reply.count(b"\r\n:") < len(keys):
                reply += client.recv(1000)
                check(b"-" not in reply, f"the transaction failed: {reply!r}")
            times.append(time.perf_counter_ns() - begun)
    return statistics.median(times) / 1000


def main() -> None:
    rounds = int(sys.argv[1]) if sys.argv[1:] else 5
    with Cluster(4, timeout_ms=60_000) as cluster, Server("redis-server") as redis:
        *owners, router = cluster.nodes
        for node, (first, last) in zip(owners, RANGES, strict=True):
            node.call("CLUSTER", "ADDSLOTSRANGE", first, last)
            node.call("CLUSTER", "MEET", "127.0.0.1", router.port)
        wait("one cluster", lambda: "cluster_known_nodes:4" in router.cli("CLUSTER", "INFO"))
        cluster.wait_ok()
        port = cluster.open_router(router)
        kinds = {"three shards": (port, KEYS), "one shard": (port, ["{a}1", "{a}2", "{a}3"]), "Redis": (redis.port, KEYS)}
        measured = [{name: median_us(*kind) for name, kind in kinds.items()} for _ in range(rounds)]
    medians = {name: statistics.median(times[name] for times in measured) for name in kinds}
    print(f"{SERVER}: " + ", ".join(f"{name} {us:.0f} us" for name, us in medians.items()))
    print(f"three shards / one shard: {medians['three shards'] / medians['one shard']:.2f}")


if __name__ == "__main__":
    main()
