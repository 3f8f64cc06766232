#!/usr/bin/env python3
"""How often a replica still shows the old value to a client that has just written at the primary.

Each client writes a key of its own at the primary, and reads it at the replica as soon as it has the reply. Replication is
asynchronous, in Redis as well: but Redis writes to its replicas before it answers, so that on one machine such a read finds the
new value, and programs rely on it. The servers are measured in turn, round by round, beside the writes per second with and
without a replica.

usage: first_read.py [--clients 1,20] [--seconds S] [--rounds N] [--workers N] [--at-most PERCENT]
       (--at-most: ends with status 1 if more of our reads were old)
"""

import argparse
import socket
import statistics
import sys
import threading
import time

import servers as s
from harness import PATIENCE_S, encode


def link(server):
    connection = socket.create_connection(("127.0.0.1", server.port), PATIENCE_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


class Client(threading.Thread):
    """Writes, and reads behind each write if there is a replica."""

    def __init__(self, number, primary, replica, until):
        super().__init__()
        self.key, self.until = f"key:{number}", until
        self.primary, self.replica = link(primary), replica and link(replica)
        self.writes = self.old = 0

    def run(self):
        read = encode(("GET", self.key))
        while time.monotonic() < self.until:
            value = b"%012d" % self.writes
            self.primary.sendall(encode(("SET", self.key, value)))
            assert self.primary.recv(64) == b"+OK\r\n"
            if self.replica:
                self.replica.sendall(read)
                self.old += value not in self.replica.recv(64)
            self.writes += 1


def measure(primary, replica, clients, seconds):
    """Writes per second, and the share of old values among the reads."""
    until = time.monotonic() + seconds
    all_clients = [Client(number, primary, replica, until) for number in range(clients)]
    for client in all_clients:
        client.start()
    for client in all_clients:
        client.join()
    writes = sum(client.writes for client in all_clients)
    return writes / seconds, sum(client.old for client in all_clients) / max(writes, 1)


def follow(replica, primary):
    replica.call("REPLICAOF", "127.0.0.1", primary.port)
    deadline = time.monotonic() + PATIENCE_S
    while replica.info("master_link_status") != "up":
        if time.monotonic() > deadline:
            raise SystemExit(f"{replica.name} does not follow")
        time.sleep(0.05)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clients", default="1,20")
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--workers", type=int, default=0)
    parser.add_argument("--at-most", type=float, default=100)
    args = parser.parse_args()
    pairs, figures = {}, {}
    for name, path in s.found(needs_load=False).items():
        options = ("--workers", args.workers) if name == s.OURS else ()
        pairs[name] = [s.Server(name, path, options, cpus="") for _ in range(2)]
    try:
        counts = [int(count) for count in args.clients.split(",")]
        for clients in counts:
            for _ in range(args.rounds):
                for name, (primary, replica) in pairs.items():
                    replica.call("REPLICAOF", "NO", "ONE")
                    alone, _ = measure(primary, None, clients, args.seconds / 2)
                    follow(replica, primary)
                    followed, _ = measure(primary, None, clients, args.seconds / 2)
                    _, old = measure(primary, replica, clients, args.seconds)
                    figures.setdefault((clients, name), []).append((old * 100, alone, followed))
        print("clients  server   old reads   writes/s without a replica   with one")
        for (clients, name), rows in figures.items():
            old, alone, followed = (statistics.median(column) for column in zip(*rows))
            print(f"{clients:7}  {name:7}  {old:7.2f} %   {alone:26.0f}   {followed:8.0f}")
        ours = [row[0] for (_, name), rows in figures.items() if name == s.OURS for row in rows]
        return statistics.median(ours) > args.at_most
    finally:
        for server in (server for pair in pairs.values() for server in pair):
            server.stop()


if __name__ == "__main__":
    sys.exit(main())
