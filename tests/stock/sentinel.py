"""Applications that ask a Sentinel for their primary follow its failovers. What they saw meanwhile is printed.

usage: sentinel.py [--kills 2] [--planned 2] [--apps redis-py,ioredis,...] [--beside]
A cluster of one shard with two replicas; each node answers as a Sentinel. With --beside the same is done with Redis's own
servers and Sentinels. Needs redis-cli, redis-server, Node.js with npm, and PyPI's redis.
"""

import argparse
import collections
import os
import subprocess

from apps import App, install
from harness import Cluster, Server, free_ports, wait

TIMEOUT_MS = 1000


class Shoal(Cluster):
    """One shard; `sentinels` are the nodes' ports for clients of Sentinel."""

    name = "Shoal"

    def __init__(self):
        super().__init__(3, ["--port-face", "plain"], timeout_ms=TIMEOUT_MS)
        self.sentinels = free_ports(3)

    def __enter__(self):
        super().__enter__()
        first, *others = self.nodes
        first.cli("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        for node in others:
            node.cli("CLUSTER", "MEET", "127.0.0.1", first.port)
        own = first.cli("CLUSTER", "MYID")
        for node in others:
            wait("a replica", lambda: node.cli("CLUSTER", "REPLICATE", own) == "OK")
        self.offer()
        self.wait_ok()
        return self

    def offer(self):
        for node, port in zip(self.nodes, self.sentinels):
            node.cli("CONFIG", "SET", "sentinel-port", port)


class Redis:
    """Three servers of Redis's and three Sentinels, which wait as long as Shoal's nodes do."""

    name = "Redis with Sentinel"

    def __enter__(self):
        self.nodes = []
        for _ in range(3):
            follow = ["--replicaof", "127.0.0.1", self.nodes[0].port] if self.nodes else []
            self.nodes.append(Server("redis-server", "--repl-diskless-sync-delay", 0, *follow))
        self.guards = [Server("redis-server", "--sentinel") for _ in range(3)]
        self.sentinels = [guard.port for guard in self.guards]
        for guard in self.guards:
            file = os.path.join(guard.dir, "sentinel.conf")
            with open(file, "w") as f:
                f.write(f"sentinel monitor mymaster 127.0.0.1 {self.nodes[0].port} 2\n"
                        f"sentinel down-after-milliseconds mymaster {TIMEOUT_MS}\n"
                        "sentinel failover-timeout mymaster 10000\n")
            guard.command.insert(1, file)
        for server in [*self.nodes, *self.guards]:
            server.start()
        return self

    def __exit__(self, kind, error, trace):
        for server in [*self.nodes, *self.guards]:
            server.remove()

    def offer(self):
        """The Sentinels live on."""


def ask(port, *words):
    """A question to a Sentinel, as lines."""
    command = ["redis-cli", "-h", "127.0.0.1", "-p", str(port), "SENTINEL", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=10).stdout.split("\n")


def primary(servers):
    """The node that the Sentinels name, once all that live agree."""
    named = {ask(port, "GET-MASTER-ADDR-BY-NAME", "mymaster")[1:2][0] for port in servers.sentinels
             if "PONG" in subprocess.run(["redis-cli", "-p", str(port), "PING"], capture_output=True, text=True).stdout}
    return next((n for n in servers.nodes if named == {str(n.port)}), None)


def is_whole(servers):
    """Every Sentinel sees a primary and two replicas that follow it."""
    def fields(port, question):
        words = ask(port, question, "mymaster")
        return [words[i + 1] for i in range(len(words) - 1) if words[i] in ("flags", "master-link-status")]
    return all(fields(port, "MASTER") == ["master"] and fields(port, "REPLICAS") == ["slave", "ok"] * 2
               and "2" == dict(zip(*[iter(ask(port, "MASTER", "mymaster"))] * 2))["num-other-sentinels"]
               for port in servers.sentinels)


def follow(servers, names, kills, planned):
    """Applications run while the primary is replaced, again and again."""
    wait("the Sentinels to see all", lambda: is_whole(servers))
    apps = [App(name, "sentinel", servers.sentinels) for name in names]
    try:
        for app in apps:
            app.wait_for_replies()
        for kind, count in (("kill -9", kills), ("planned", planned)):
            gaps, errors = collections.defaultdict(list), collections.defaultdict(list)
            for _ in range(count):
                for app in apps:
                    app.report()
                old = wait("a primary", lambda: primary(servers))
                if kind == "planned":
                    wait("a failover", lambda: "OK" in ask(servers.sentinels[0], "FAILOVER", "mymaster"))
                else:
                    old.kill()
                wait("another primary", lambda: primary(servers) not in (None, old))
                for app in apps:
                    seen = app.wait_for_replies()
                    gaps[app.name].append(seen["gap_ms"])
                    errors[app.name] += seen["errors"]
                if kind != "planned":
                    old.start()
                    servers.offer()
                wait("the old primary as a replica", lambda: is_whole(servers))
            for name in gaps:
                times = sorted(gaps[name])
                print(f"{servers.name}, {count} x {kind}, {name}: without replies for {times[len(times) // 2]} ms "
                      f"(median; at most {times[-1]}), {len(errors[name])} errors: "
                      f"{collections.Counter(e.split(':')[0][:60] for e in errors[name]).most_common(3)}", flush=True)
    finally:
        for app in apps:
            app.end()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--kills", type=int, default=2)
    parser.add_argument("--planned", type=int, default=2)
    parser.add_argument("--apps", default=App.NAMES)
    parser.add_argument("--beside", action="store_true")
    args = parser.parse_args()
    install()
    names = args.apps.split(",")
    for servers in [Shoal, Redis] if args.beside else [Shoal]:
        with servers() as running:
            follow(running, names, args.kills, args.planned)


main()
