"""What an operator does in a day, and what breaks meanwhile. Clients write all the time.

Each case gets a whole cluster under load. It ends when clients can write again.
"""

import contextlib
import os
import signal
import subprocess
import time

from cluster import TIMEOUT_MS
from harness import Failure, start_together, wait
from writers import Client, keys_of, slot

LONG_TIMEOUT_MS = 20_000
NOWHERE = 6999  # nobody listens at this port of the case's network
DISK = "8m"


def grow(cluster, load):
    shard = cluster.join()
    cluster.tool.reshard(cluster.primary(), shard, 1000)
    cluster.join(primary=shard)


def replica_added_while_primary_reboots(cluster, load):
    """The new replica has nothing, and nobody to sync from. It must wait for the primary."""
    primary, replica, fresh = cluster.primary(), cluster.replica(), cluster.join()
    replica.end("kill -9")
    primary.end("kill -9")
    follow(fresh, primary)
    reboot(cluster, load, primary)
    replica.start()


def replica_without_password(cluster, load):
    """The new replica lacks `masterauth`, so it has nothing either. The password is gone when the primary is back."""
    primary, replica, fresh = cluster.primary(), cluster.replica(), cluster.join()
    identity = primary.id()
    primary.call("CONFIG", "SET", "requirepass", "secret")
    replica.end("kill -9")
    wait("the node to follow", lambda: fresh.call("CLUSTER", "REPLICATE", identity) == "OK")
    wait("the refused sync", lambda: "NOAUTH" in fresh.log())
    primary.end("kill -9")
    reboot(cluster, load, primary)
    replica.start()


def rolling_restart(cluster, load):
    """Replicas first. A primary hands its role over before it is stopped."""
    for node in sorted(cluster.nodes, key=lambda node: node.info("role") == "master"):
        if node.info("role") == "master":
            cluster.tool.fail_over(cluster.replica(node))
        node.end("SIGTERM")
        node.start()
        cluster.wait_whole()


def timeout_changed_while_primary_is_frozen(cluster, load):
    """The frozen primary keeps the long time-out. When it goes on, it must not answer the writes that wait in its socket."""
    primary = cluster.primary()
    load.add_patient_writer()
    set_timeout(primary, LONG_TIMEOUT_MS)
    load.fails_now()
    primary.freeze()
    for timeout_ms in (LONG_TIMEOUT_MS, TIMEOUT_MS):
        for node in cluster.awake():
            set_timeout(node, timeout_ms)
    cluster.wait_replaced(primary)
    load.wait_for(100)
    primary.thaw()
    set_timeout(primary, TIMEOUT_MS)


def replica_back_before_primary(cluster, load):
    """The replica lacks what was written while it was away. It must wait for the primary."""
    primary, replica = cluster.primary(), cluster.replica()
    replica.end("SIGTERM")
    load.wait_for(500)
    primary.end("kill -9")
    replica.start()
    reboot(cluster, load, primary)


def full_disk(cluster, load):
    """Writes to its shard are refused, and nothing else."""
    node = cluster.nodes[0]
    file = os.path.join(node.dir, "other")
    with contextlib.suppress(OSError), open(file, "wb", buffering=0) as other:
        while True:
            other.write(bytes(4096))
    wait("a refused write", lambda: load.errors())
    if not node.answers() or not node.serves(0):
        raise Failure("the node with the full disk has lost its place")
    os.remove(file)
    load.count_from_now()


def bus_port_unreachable(cluster, load):
    """The primary still sends to the others, and nobody reaches it. Redis keeps the connections that it has."""
    primary = cluster.primary()
    primary.call("CONFIG", "SET", "cluster-announce-bus-port", NOWHERE)
    with contextlib.nullcontext() if cluster.durability else contextlib.suppress(Failure):
        cluster.wait_replaced(primary, 5 * TIMEOUT_MS / 1000)
    load.wait_for(100)
    primary.call("CONFIG", "SET", "cluster-announce-bus-port", 0)


def all_restarted(cluster, load):
    """As a planned power-off does it: all at the same time."""
    for node in cluster.nodes:
        node.process.send_signal(signal.SIGTERM)
    for node in cluster.nodes:
        node.process.wait(60)
    load.count_from_now()
    start_together(cluster.nodes)


def ten_hand_overs(cluster, load):
    for _ in range(10):
        old = cluster.primary()
        cluster.tool.fail_over(cluster.replica(old))
        wait("the old primary to follow", lambda: old.info("master_link_status") == "up")
        load.wait_for(20)


def orderly_end(cluster, load):
    for how in ("SIGTERM", "SHUTDOWN"):
        primary = cluster.primary()
        primary.end(how)
        cluster.wait_replaced(primary)
        primary.start()
        cluster.wait_whole()


def sudden_end(cluster, load):
    primary = cluster.primary()
    load.fails_now()
    primary.end("kill -9")
    cluster.wait_replaced(primary)
    load.wait_for(100)
    primary.start()


def reshard_with_listener(cluster, load):
    """Who listens to a shard channel is told that its slot has left, and finds the channel again."""
    source = cluster.primary()
    target = next(node for node in cluster.awake() if node.info("role") == "master" and node is not source)
    channel = next(key for key in keys_of(0, "channel", 1000) if slot(key) < 100)
    listener = source.connect()
    listener.call("SSUBSCRIBE", channel)
    cluster.tool.reshard(source, target, 200)
    told = listener.read()
    if told[:2] != ["sunsubscribe", channel]:
        raise Failure(f"the listener was told {told}")
    anew = Client([source.port], reply_s=10)
    anew.call("SSUBSCRIBE", channel)
    Client([source.port], reply_s=10).call("SPUBLISH", channel, "hello")
    heard = anew.connections[anew.port].read()
    if heard != ["smessage", channel, "hello"]:
        raise Failure(f"the listener heard {heard}")


# What several cases do.


def follow(replica, primary):
    """Asked of the replica: the primary may be away."""
    line = next(line for line in replica.call("CLUSTER", "NODES").split("\n") if primary.address + "@" in line)
    wait("the node to follow", lambda: replica.call("CLUSTER", "REPLICATE", line.split()[0]) == "OK")


def reboot(cluster, load, node):
    """It takes longer to come back than others would take to replace it."""
    cluster.wait_failed(node)
    load.count_from_now()
    node.start()


def set_timeout(node, timeout_ms):
    """Shoal closes connections that a frozen primary finds when it goes on."""
    wait("a new time-out", lambda: node.call("CONFIG", "SET", "cluster-node-timeout", timeout_ms) == "OK")


def small_disk(node):
    """In a mount namespace of the case's own."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK}", "tmpfs", node.dir], check=True)


class Case:
    """`losses`: of `async` the last moment before a sudden end may be lost, as with Redis."""

    def __init__(self, title, run, durabilities=("async",), prepare=None, is_sudden=False):
        self.title, self.run, self.durabilities = title, run, durabilities
        self.prepare, self.is_sudden = prepare, is_sudden

    def name(self, durability):
        return f"{self.title} ({durability})" if durability and len(self.durabilities) > 1 else self.title


CLASSES = ("async", "in-sync", "in-sync-fsync")
CASES = [
    Case("a shard and a replica are added", grow),
    Case("a replica is added while the primary reboots", replica_added_while_primary_reboots),
    Case("a replica may not sync, the primary reboots", replica_without_password),
    Case("rolling restart of all nodes", rolling_restart),
    Case("time-out changed while a primary is frozen", timeout_changed_while_primary_is_frozen, CLASSES[:2], is_sudden=True),
    Case("an old replica returns before the primary", replica_back_before_primary),
    Case("full disk", full_disk, prepare=lambda cluster: small_disk(cluster.nodes[0])),
    Case("the bus port of a primary is unreachable", bus_port_unreachable),
    Case("all nodes stopped and started", all_restarted, CLASSES),
    Case("ten planned hand-overs", ten_hand_overs),
    Case("SIGTERM and SHUTDOWN of a primary", orderly_end),
    Case("kill -9 of a primary", sudden_end, CLASSES[:2], is_sudden=True),
    Case("reshard with a listener to a shard channel", reshard_with_listener),
]
