#!/usr/bin/env python3
"""What clients notice of the router: the reply of a lone client, what others do to it, and what a client at rest costs.

The cluster and the other proxies are those of router.py. All is measured in turn, and the medians of the rounds are shown.

- lone: the median reply of one client that sends a command at a time, at an owner and through the proxies.
- others: the p99 of ten clients of one shard, while other clients of the same router trouble the other shard: its process is
  stopped, it runs scripts of 100 ms, or a client does not read its large replies.
- rest: memory for each client that has used both shards and is at rest for eleven seconds, beyond that of a client of `port`.

usage: router_clients.py [--rounds N] [lone] [others] [rest]     (all by default)
Needs what router.py needs.
"""

import argparse
import contextlib
import csv
import io
import signal
import socket
import statistics
import subprocess
import threading
import time

from harness import check, encode
from router import proxies

# Keys with these tags are in the slots of the first and of the second owner.
TAGS = ["{b}", "{a}"]
AT_REST = 1000


def command(*words):
    return encode(words)


def p99_us(port):
    """Of GET by ten clients of the first shard."""
    words = ["redis-benchmark", "-p", port, "-c", 10, "-n", 20_000, "-r", 1000, "--csv", "GET", f"{TAGS[0]}:__rand_int__"]
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True)
    rows = [row for row in csv.reader(io.StringIO(done.stdout)) if len(row) == 8]
    check(done.returncode == 0 and len(rows) == 2, f"{port}: {done.stdout}{done.stderr}")
    return float(dict(zip(*rows))["p99_latency_ms"]) * 1000


def reply_us(port):
    """The median time for the reply to a GET. redis-benchmark counts in steps of 8 us."""
    question, times = command("GET", TAGS[0]), []
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for _ in range(20_000):
            begun = time.perf_counter_ns()
            client.sendall(question)
            check(client.recv(100) == b"$-1\r\n", "GET")
            times.append(time.perf_counter_ns() - begun)
    return statistics.median(times) / 1000


def lone(cluster, found, rounds):
    doors = {"direct": cluster.nodes[0].port, **{proxy.name: proxy.port for proxy in found}}
    times = {name: [] for name in doors}
    for _ in range(rounds):
        for name, port in doors.items():
            times[name].append(reply_us(port))
    medians = {name: statistics.median(values) for name, values in times.items()}
    print("lone client, median reply: " + ", ".join(f"{name} {us:.0f} us" for name, us in medians.items()), flush=True)


@contextlib.contextmanager
def stopped(cluster, port):
    """The other shard does not answer, and clients wait for it."""
    process = cluster.nodes[1].process
    process.send_signal(signal.SIGSTOP)
    waiting = [socket.create_connection(("127.0.0.1", port)) for _ in range(10)]
    for client in waiting:
        client.sendall(command("GET", TAGS[1]) * 100)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)
        for client in waiting:
            client.close()


@contextlib.contextmanager
def script(_, port):
    """The other shard runs scripts of 100 ms, one after the other."""
    is_over = threading.Event()
    text = "local t = redis.call('TIME') local b = t[1] * 1000000 + t[2] repeat t = redis.call('TIME') until t[1] * 1000000 + t[2] > b + 100000 return 1"
    client = socket.create_connection(("127.0.0.1", port))

    def run():
        while not is_over.is_set():
            client.sendall(command("EVAL", text, 1, TAGS[1]))
            check(client.recv(100).startswith(b":1"), "the script did not run")

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
        client.close()


@contextlib.contextmanager
def deaf(_, port):
    """A client of the other shard asks for 200 MB and reads nothing."""
    client = socket.create_connection(("127.0.0.1", port))
    client.sendall(command("SET", TAGS[1] + "large", "x" * 1_000_000))
    check(client.recv(100) == b"+OK\r\n", "SET")
    client.sendall(command("GET", TAGS[1] + "large") * 200)
    try:
        yield
    finally:
        client.close()


def others(cluster, found, rounds):
    port = found[0].port
    for trouble in stopped, script, deaf:
        pairs = []
        for _ in range(rounds):
            quiet = p99_us(port)
            with trouble(cluster, port):
                pairs.append((quiet, p99_us(port)))
            cluster.wait_ok()
        quiet, troubled = (statistics.median(values) for values in zip(*pairs))
        print(f"others, p99 beside '{trouble.__name__}': {troubled:.0f} us, without {quiet:.0f} us, ratio {troubled / quiet:.2f}", flush=True)


def used(node):
    """Memory of the process in bytes."""
    node.cli("MEMORY", "PURGE")
    with open(f"/proc/{node.process.pid}/status") as file:
        return next(int(line.split()[1]) * 1024 for line in file if line.startswith("RssAnon:"))


def at_rest(nodes, port):
    """Bytes for each client at each of the nodes."""
    before = [used(node) for node in nodes]
    clients = [socket.create_connection(("127.0.0.1", port)) for _ in range(AT_REST)]
    for client in clients:
        for tag in TAGS:
            client.sendall(command("GET", tag))
            client.recv(200)
    time.sleep(11)
    after = [used(node) for node in nodes]
    for client in clients:
        client.close()
    return [(b - a) / AT_REST for a, b in zip(before, after)]


def rest(cluster, found, _rounds):
    *owners, router = cluster.nodes
    at_rest([router], router.port)  # What a node makes once is not counted.
    [plain] = at_rest([router], router.port)
    at_rest([router], found[0].port)
    routed, *at_owners = at_rest([router, *owners], found[0].port)
    print(f"client at rest: {routed:.0f} bytes at the router, {plain:.0f} for one of `port`; at the owners "
          + " and ".join(f"{n:.0f}" for n in at_owners), flush=True)


def main():
    parts = {"lone": lone, "others": others, "rest": rest}
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("parts", nargs="*", metavar="part", choices=[[], *parts])
    options = parser.parse_args()
    # A shard that is stopped for a measurement has not failed.
    with proxies(timeout_ms=60_000) as (cluster, found):
        for name in options.parts or parts:
            parts[name](cluster, found, options.rounds)


if __name__ == "__main__":
    main()
