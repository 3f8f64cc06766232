#!/usr/bin/env python3
"""The workload from which packaging/build takes its profile.

It starts servers on free ports of 127.0.0.1, and shuts each down, so that it writes its counts. The compiler favours the code
that runs most, so the frequent work of real applications has the greatest weights.
"""

import argparse
import contextlib
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial

from clients import Clients

from harness import Server, check, free_port, start_together, wait
from harness.resp import Word


@contextlib.contextmanager
def running(*servers: Server) -> Iterator[None]:
    try:
        start_together(servers)
        yield
        for server in reversed(servers):
            server.end("SIGTERM")
            check(server.process.returncode == 0, f"a server has failed: {server.last_words()}")
    finally:
        for server in servers:
            server.remove()


def restart(server: Server) -> None:
    server.end("SIGTERM")
    server.start()


def has(server: Server, field: str, value: str) -> bool:
    return server.info(field) == value


def one_server(program: list[Word], share: float) -> None:
    with running(server := Server(*program)):
        clients = Clients(server.port, share)
        clients.tell("applications", 160)
        clients.tell("types", 40)
        clients.tell("models", 20)
        clients.connect_often(6000)
        clients.wake_others(4000)
        server.call("SAVE")
        restart(server)
        clients.tell("indexes", 20)


def cache(program: list[Word], share: float) -> None:
    for policy in ("allkeys-lru", "allkeys-lfu", "volatile-ttl"):
        with running(server := Server(*program, "--maxmemory", "6mb", "--maxmemory-policy", policy)):
            Clients(server.port, share).tell("cache", 40)


def files_and_replica(program: list[Word], share: float) -> None:
    primary, replica = Server(*program, "--appendonly", "yes", "--repl-diskless-sync-delay", 0), Server(*program)
    with running(primary, replica):
        clients = Clients(primary.port, share)
        clients.tell("types", 6)
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        wait("the replica", partial(has, replica, "master_link_status", "up"))
        primary.call("BGREWRITEAOF")
        clients.tell("applications", 30)
        clients.tell("cache", 15)
        clients.tell("models", 3)
        primary.call("CONFIG", "SET", "appendfsync", "always")
        clients.tell("applications", 2)
        restart(primary)


def tls(program: list[Word], share: float) -> None:
    with tempfile.TemporaryDirectory() as folder:
        certificate, key, port = f"{folder}/certificate", f"{folder}/key", free_port()
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=training -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
        files = ["--tls-cert-file", certificate, "--tls-key-file", key, "--tls-auth-clients", "no"]
        with running(Server(*program, "--tls-port", port, *files)):
            clients = Clients(port, share, ssl.create_default_context(cafile=certificate))
            clients.tell("applications", 15)
            clients.connect_often(200)


@contextlib.contextmanager
def cluster(program: list[Word], shards: int, replicas: int, *options: Word) -> Iterator[list[Server]]:
    """Its nodes, with the primaries first."""
    seed = free_port()
    forming: list[Word] = ["--cluster-seeds", f"127.0.0.1:{seed}", "--cluster-shards", shards, "--cluster-replicas", replicas]
    command = [*program, "--cluster-enabled", "yes", "--shutdown-timeout", 0, *forming, *options]
    nodes = [Server(*command, port=None if number else seed) for number in range(shards * (1 + replicas))]

    def is_formed() -> bool:
        is_ok = all("cluster_state:ok" in str(node.call("CLUSTER", "INFO")) for node in nodes)
        return is_ok and sum(has(node, "master_link_status", "up") for node in nodes) == shards * replicas

    with running(*nodes):
        wait("the cluster", is_formed)
        yield sorted(nodes, key=lambda node: not has(node, "role", "master"))


def one_shard(program: list[Word], share: float) -> None:
    with cluster(program, 1, 2, "--port-face", "plain", "--durability", "in-sync") as nodes:
        Clients(nodes[0].port, share).tell("applications", 30)
        Clients(nodes[0].port, share).tell("cache", 10)
        Clients(nodes[1].port, share).tell("applications", 8)


def router(program: list[Word], share: float) -> None:
    with cluster(program, 3, 0) as nodes:
        nodes[0].call("CONFIG", "SET", "router-port", port := free_port())
        Clients(port, share, tagged=1).tell("applications", 20)
        Clients(port, share, tagged=0).tell("cache", 10)
        Clients(port, share).wake_others(500)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", help="the path of shoal-server")
    parser.add_argument("--share", type=float, default=1.0, help="of the full training; with 0 each story runs once")
    options = parser.parse_args()
    # The same on every machine, so that the profile does not depend on its cores.
    program: list[Word] = [options.server, "--workers", 2]
    for scene in (one_server, cache, files_and_replica, tls, one_shard, router):
        print(f"Training: {scene.__name__.replace('_', ' ')}", file=sys.stderr)
        scene(program, options.share)


if __name__ == "__main__":
    main()
