"""The clusters at whose routers the order is checked. Of three shards each has one of the keys a, b and c."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

from harness import Client, Cluster, Server, wait
from harness.ports import HOST

# What the line to the slow node adds, as to another zone.
DELAY_S = 0.002


def fail_over(cluster: Cluster) -> None:
    replica = next(node for node in cluster.nodes if node.info("role") == "slave")
    replica.call("CLUSTER", "FAILOVER")
    wait("the failover", lambda: replica.info("role") == "master")
    cluster.wait_ok()


def move_a_slot(cluster: Cluster) -> None:
    def has_it(node: Server) -> bool:
        return node.cli("EXISTS", "a").isdigit()

    source = next(filter(has_it, cluster.nodes))
    target, slot = cluster.nodes[cluster.nodes.index(source) - 1], source.cli("CLUSTER", "KEYSLOT", "a")
    migrate = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.cli("CLUSTER", "MYID")]
    wait("a migration", lambda: source.cli(*migrate) == "OK")
    wait("its end", lambda: has_it(target) and not has_it(source))


@dataclass(frozen=True)
class Setup:
    shards: int
    # Clients use `port` with `port-face plain`, after a failover.
    is_plain: bool = False
    has_delay: bool = False
    # It happens while each program runs.
    change: Callable[[Cluster], None] | None = None


SETUPS = {
    "one shard": Setup(1),
    "three shards": Setup(3),
    "delay": Setup(3, has_delay=True),
    "former primary": Setup(1, is_plain=True),
    "failover": Setup(1, change=fail_over),
    "slot move": Setup(3, change=move_a_slot),
}


class Routers:
    """Three nodes. At each, two clients hear all kinds of messages, so that its router never stops listening to the others."""

    def __init__(self, stack: ExitStack, setup: Setup, options: list[str]) -> None:
        face = "plain" if setup.is_plain else "cluster"
        own = ["--workers", "2", "--port-face", face, "--cluster-databases", "3", "--router-gather-slots", "0"]
        self.setup, self.cluster = setup, stack.enter_context(Cluster(3, options + own, timeout_ms=15000))
        nodes, self._fences = self.cluster.nodes, 0
        if setup.has_delay:
            nodes[1].call("CONFIG", "SET", "cluster-announce-port", stack.enter_context(slow_line(nodes[1].port)))
        self.cluster.create_shards(setup.shards)
        if setup.is_plain:
            fail_over(self.cluster)
        for node in nodes:
            node.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        self.ports = [node.port if setup.is_plain else self.cluster.open_router(node) for node in nodes]
        self._writers, self._readers, self._hearers = ([stack.enter_context(Client(p)) for p in self.ports] for _ in range(3))
        for reader, hearer in zip(self._readers, self._hearers, strict=True):
            reader.calls([("HELLO", 3), ("CLIENT", "TRACKING", "ON")])
            hearer.calls([("HELLO", 3), ("PSUBSCRIBE", "__keyspace*fence"), ("SUBSCRIBE", "fence")])
            hearer.call("CLIENT", "TRACKING", "ON", "BCAST")
        wait("the routers to listen", lambda: all(node.info("tracking_clients") == "6" for node in nodes))

    def settle(self) -> None:
        """Sends a message of each kind over each way between the nodes, and waits until all have come."""
        self._fences += 1
        keys = [f"{{{tag}}}{self._fences}fence" for tag in "abc"]
        for reader in self._readers:
            reply = reader.call("EXISTS", *keys)
            while isinstance(reply, list):
                reply = reader.read()
        for key, writer in zip(keys, self._writers, strict=True):
            writer.calls([("SELECT", 2), ("SET", key, 1), ("PUBLISH", "fence", key)])
        if not all(
            hears(reader, [b"invalidate"], keys) and hears(hearer, [b"invalidate", b"message", b"pmessage"], keys)
            for reader, hearer in zip(self._readers, self._hearers, strict=True)
        ):
            self.settle()

    @contextmanager
    def changing(self) -> Iterator[Callable[[], bool]]:
        """Begins the change of this set-up. Gives a function that says whether it is over."""
        with ThreadPoolExecutor() as pool:
            change = pool.submit(self.setup.change or (lambda _: None), self.cluster)
            yield change.done
            change.result()


def hears(client: Client, kinds: list[bytes], keys: list[str]) -> bool:
    """False: a client without BCAST is told of a flush, which ends the tracking of these keys."""
    missing = {(kind, key) for kind in kinds for key in keys}
    while missing:
        push = client.read()
        assert isinstance(push, list), push
        if push == [*kinds, None]:
            return False
        missing -= {(kind, key) for kind, key in missing if push[0] == kind and key in str(push)}
    return True


@contextmanager
def slow_line(port: int) -> Iterator[int]:
    """Gives a port that leads to `port`, and delays what is sent there."""

    def carry(source: socket.socket, target: socket.socket, delay_s: float) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                time.sleep(delay_s)
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def accept(listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                near, far = listener.accept()[0], socket.create_connection((HOST, port))
                for way in (near, far, DELAY_S), (far, near, 0):
                    threading.Thread(target=carry, args=way, daemon=True).start()

    with socket.create_server((HOST, 0)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        yield listener.getsockname()[1]
