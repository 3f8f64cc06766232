"""A cluster of Shoal processes, formed and watched with the stock redis-cli."""

import subprocess
from collections.abc import Sequence
from functools import partial
from typing import Self

from .checks import PATIENCE_S, check, wait
from .paths import BINARIES, SERVER
from .ports import HOST, free_port
from .resp import Word
from .server import Server, start_together


class Cluster:
    """`count` nodes with one worker each. `with` starts them, and `create` forms the cluster.

    All processes end with the `with`. After a failure their logs are printed and their files are kept.
    """

    def __init__(self, count: int, options: Sequence[Word] = (), timeout_ms: int = 1000) -> None:
        self._command: list[Word] = [SERVER, "--cluster-enabled", "yes", "--cluster-node-timeout", timeout_ms]
        self._command += ["--enable-debug-command", "yes", "--workers", 1, *options]
        self.nodes = [Server(*self._command) for _ in range(count)]

    def __enter__(self) -> Self:
        try:
            start_together(self.nodes)
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            if kind is not None:
                node.print_log()
            node.remove(is_kept=kind is not None)

    def create(self, replicas: int) -> str:
        """Forms the cluster with `redis-cli --cluster create`, and returns what that printed."""
        addresses = [f"{HOST}:{node.port}" for node in self.nodes]
        command = ["redis-cli", "--cluster", "create", *addresses, "--cluster-replicas", str(replicas), "--cluster-yes"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
        is_covered = done.returncode == 0 and "All 16384 slots covered" in done.stdout
        check(is_covered, f"cluster create: {done.stdout}{done.stderr}")
        self.wait_ok()
        return done.stdout

    def create_shards(self, count: int) -> None:
        """Forms the cluster with shoal-cli, which can also make fewer than three shards."""
        addresses, replicas = [f"{HOST}:{node.port}" for node in self.nodes], len(self.nodes) // count - 1
        command = [f"{BINARIES}/shoal-cli", "cluster", "create", *addresses, "--replicas", str(replicas), "--yes"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
        check(done.returncode == 0, f"cluster create: {done.stdout}{done.stderr}")
        self.wait_ok()

    def add_node(self) -> Server:
        """Starts one more node. It has not met the others."""
        node = Server(*self._command)
        self.nodes.append(node)
        node.start()
        return node

    def open_router(self, node: Server) -> int:
        """Opens the router of a node, and returns its port."""
        port = free_port()
        node.call("CONFIG", "SET", "router-port", port)
        return port

    def wait_ok(self) -> None:
        """Waits until the running nodes serve all slots, replicas follow, and three or more nodes can fail over."""
        running = self.running()
        for node in running:
            wait(f"{node.port} to see the cluster ok", partial(_reports, node, "cluster_state:ok"))
            wait(f"{node.port} to follow", partial(_is_primary_or_follows, node))
        if len(self.nodes) >= 3:
            wait("voters", partial(_reports, running[0], "cluster_can_fail_over:yes"))

    def running(self) -> list[Server]:
        return [node for node in self.nodes if node.is_running()]

    def primaries(self) -> list[Server]:
        """The running primaries that have slots."""
        return [node for node in self.running() if "role:master" in node.cli("INFO", "replication") and _has_slots(node)]


def _reports(node: Server, line: str) -> bool:
    return line in node.cli("CLUSTER", "INFO")


def _is_primary_or_follows(node: Server) -> bool:
    info = node.cli("INFO", "replication")
    return "role:master" in info or "master_link_status:up" in info


def _has_slots(node: Server) -> bool:
    """In CLUSTER NODES the slots stand behind the state of the link."""
    return "connected " in node.cli("CLUSTER", "NODES").split("myself")[1].split("\n")[0]
