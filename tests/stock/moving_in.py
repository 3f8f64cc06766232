#!/usr/bin/env python3
"""What Redis 8.8, Redis 8.10 and Valkey 9.1 write while an operator reshards them arrives whole: at replicas, and by their files.

Each peer forms a cluster of two nodes with an append-only file, and a Shoal replicates each node. Slots move atomically and
key by key. Shoal also starts with each directive that the peer shows, and with a rule about each of its commands.

usage: moving_in.py
"""

import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from own_words import strings

from harness import SERVER, Error, Server, check, free_port, peers, wait
from harness.resp import Reply, Word

KEYS_OF_A_TYPE = 40
LATER_MS = 4_102_444_800_000
READS: dict[bytes, tuple[Word, ...]] = {
    b"string": ("GET",),
    b"hash": ("HGETALL",),
    b"list": ("LRANGE", 0, -1),
    b"set": ("SMEMBERS",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
}
# They name this process, or have no form in a file while they are empty.
NOT_COPIED = {"port", "dir", "bind", "save", "replicaof", "slaveof", "primaryof"}


def main() -> None:
    commands = {name: [path] for name in ("redis-server=8.8", "valkey-server=9.1") if (path := peers.conda_server(name))}
    if newest := peers.redis_8_10_command():
        commands["redis-server=8.10"] = newest
    for name, command in commands.items():
        print(f"ok: {name}: {reshard(command)} keys at replicas and from files, {configure(command)} names", flush=True)


def reshard(command: Sequence[Word]) -> int:
    options = ("--cluster-enabled", "yes", "--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", 0)
    with ExitStack() as stack:
        buses = free_port(), free_port()
        nodes = source, target = [stack.enter_context(Server(*command, *options, "--cluster-port", bus)) for bus in buses]
        source.call("CLUSTER", "ADDSLOTSRANGE", 1, 16383)
        target.call("CLUSTER", "ADDSLOTS", 0)
        source.call("CLUSTER", "MEET", "127.0.0.1", target.port, buses[1])
        wait("the cluster", lambda: all("state:ok" in str(node.call("CLUSTER", "INFO")) for node in nodes))
        fill(source, "synced")
        replicas = [stack.enter_context(Server(SERVER, "--replicaof", "127.0.0.1", node.port)) for node in nodes]
        for replica in replicas:
            wait_for_link(replica)
        fill(source, "streamed")
        move_atomically(source, target)
        move_key_by_key(source, target)
        for node, replica in zip(nodes, replicas, strict=True):
            check_replica(node, replica)
            check_files(node)
        return sum(len(content(node)) for node in nodes)


def wait_for_link(replica: Server) -> None:
    wait("the full sync", lambda: replica.info("master_link_status") == "up")


def fill(server: Server, prefix: str) -> None:
    with server.connect() as client:
        has_templates = "himport" in str(client.call("COMMAND", "LIST"))
        if has_templates:
            client.call("HIMPORT", "PREPARE", "short", "name", "age")
            client.call("HIMPORT", "PREPARE", "long", "n" * 100, 7)
        for number in range(KEYS_OF_A_TYPE):
            key, value = f"{prefix}:{number}", "v" * number * 4
            client.call("SET", f"string:{key}", value, "PXAT", LATER_MS + number)
            client.call("HSET", f"hash:{key}", "a", value, "b", number)
            client.call("RPUSH", f"list:{key}", value, number)
            client.call("SADD", f"set:{key}", value, number)
            client.call("ZADD", f"zset:{key}", number, value)
            client.call("XADD", f"stream:{key}", "*", "a", value)
            for template in ("short", "long") if has_templates else ():
                client.call("HIMPORT", "SET", f"{template}:{key}", template, value, number)
                client.call("HINCRBY", f"{template}:{key}", "age", 1)


def move_atomically(source: Server, target: Server) -> None:
    count = len(content(source))
    if source.info("server_name") == "valkey":
        source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 1, 9000, "NODE", str(target.call("CLUSTER", "MYID")))
    else:
        target.call("CLUSTER", "MIGRATION", "IMPORT", 1, 9000)

    def has_moved() -> bool:
        left, arrived = (int(str(node.call("DBSIZE"))) for node in (source, target))
        return arrived > 0 and left + arrived == count

    wait("the atomic migration", has_moved)


def move_key_by_key(source: Server, target: Server) -> None:
    source_id, target_id = (str(node.call("CLUSTER", "MYID")) for node in (source, target))
    for slot in {str(source.call("CLUSTER", "KEYSLOT", key)) for key in sorted(content(source))[::10]}:
        target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
        source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
        with source.client() as client:
            keys = strings(client.call("CLUSTER", "GETKEYSINSLOT", slot, 100))
        source.call("MIGRATE", "127.0.0.1", target.port, "", 0, 5000, "KEYS", *keys)
        for node in (target, source):
            node.call("CLUSTER", "SETSLOT", slot, "NODE", target_id)


def check_replica(node: Server, replica: Server) -> None:
    wait("the replica to catch up", lambda: replica.info("slave_repl_offset") == node.info("master_repl_offset"))
    check_same(node, replica, "the replica")
    check(replica.log().count("Full resync from master") == 1, "the replica has needed a second full sync")


def check_files(node: Server) -> None:
    check_log(node, "the append-only file")
    with Server(SERVER, file=node.file()) as shoal:
        check_same(node, shoal, "the RDB file")
    node.call("CONFIG", "SET", "aof-use-rdb-preamble", "no")
    node.call("BGREWRITEAOF")
    wait("the rewrite", lambda: node.info("aof_rewrite_in_progress") == node.info("aof_rewrite_scheduled") == "0")
    check_log(node, "the append-only file without an RDB base")


def check_log(node: Server, what: str) -> None:
    shoal = Server(SERVER, "--appendonly", "yes")
    shutil.copytree(Path(node.dir, "appendonlydir"), Path(shoal.dir, "appendonlydir"))
    with shoal:
        check_same(node, shoal, what)


def check_same(node: Server, shoal: Server, what: str) -> None:
    theirs, ours = content(node), content(shoal)
    differing = sorted(key for key in theirs.keys() | ours.keys() if theirs.get(key) != ours.get(key))
    check(theirs and not differing, f"{what}: {len(differing)} of {len(theirs)} keys differ, such as {differing[:3]}")
    check(shoal.info("unexpected_error_replies") == "0", f"{what}: Shoal has dropped a write")


def content(server: Server) -> dict[str, tuple[Reply, object]]:
    """The expiry and the value of each key."""
    found: dict[str, tuple[Reply, object]] = {}
    with server.client() as client:
        for key in strings(client.call("KEYS", "*")):
            kind = client.call("TYPE", key)
            assert isinstance(kind, bytes) and kind in READS, f"{key} is {kind!r}"
            name, *rest = READS[kind]
            reply = client.call(name, key, *rest)
            check(not isinstance(reply, Error), f"{name!r} {key}: {reply!r}")
            found[key] = client.call("PEXPIRETIME", key), in_order(kind, reply)
    return found


def in_order(kind: bytes, reply: Reply) -> object:
    if kind == b"hash":
        words = strings(reply)
        return dict(zip(words[::2], words[1::2], strict=True))
    return sorted(strings(reply)) if kind == b"set" else reply


def configure(command: Sequence[Word]) -> int:
    with Server(*command) as peer, peer.client() as client:
        words, names = strings(client.call("CONFIG", "GET", "*")), strings(client.call("COMMAND", "LIST"))
    directives = {name: value for name, value in zip(words[::2], words[1::2], strict=True) if name not in NOT_COPIED}
    rules = [f"-{name}" for name in names if name.partition("|")[0] not in ("module", "sentinel")]
    options: list[str] = []
    for name, value in directives.items():
        options += [f"--{name}", *(value.split(" ") if value[-1:].isdigit() else [value])]
    with Server(SERVER, *options, "--user", "app", "on", "+@all", *rules):
        return len(directives) + len(rules)


if __name__ == "__main__":
    main()
