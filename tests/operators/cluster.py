"""A cluster of real processes, three shards with a replica each, and the tools of its operator."""

import contextlib
import os
import signal
import subprocess
import time

from harness import PATIENCE_S, Failure, Server, start_together, wait

TIMEOUT_MS = 2000  # cluster-node-timeout
FIRST_PORT = 7001  # the case has a network of its own
A_SLOT = 5000  # of the first shard; no case moves it to another


class Node(Server):
    def __init__(self, path, port, options):
        super().__init__(path, "--repl-diskless-sync-delay", 0, *options, port=port)
        self.address = f"127.0.0.1:{port}"
        self.is_frozen = False

    def info(self, field, *command):
        """A field of INFO replication, or of another command that answers in lines."""
        lines = self.call(*(command or ("INFO", "replication"))).split("\r\n")
        return next((line.split(":", 1)[1] for line in lines if line.startswith(field + ":")), None)

    def id(self):
        return self.call("CLUSTER", "MYID")

    def answers(self):
        return self.is_running() and not self.is_frozen

    def serves(self, slot):
        """Whether it calls itself the primary of the slot."""
        own = next(line for line in self.call("CLUSTER", "NODES").split("\n") if "myself" in line).split()
        ranges = [list(map(int, word.split("-"))) for word in own[8:] if not word.startswith("[")]
        return "master" in own[2] and any(part[0] <= slot <= part[-1] for part in ranges)

    def freeze(self):
        self.is_frozen = True
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)
        self.is_frozen = False


class ShoalTool:
    """`shoal-cli cluster`."""

    def __init__(self, path):
        self.path = path

    def run(self, *words):
        done = subprocess.run([self.path, *map(str, words)], capture_output=True, text=True, timeout=2 * PATIENCE_S)
        if done.returncode != 0:
            raise Failure(f"{os.path.basename(self.path)} {' '.join(map(str, words))}: {(done.stdout + done.stderr)[-400:]}")

    def create(self, nodes):
        self.run("cluster", "create", *(node.address for node in nodes), "--replicas", 1, "--yes")

    def add(self, node, member, primary=None):
        role = ["--replica", "--primary", primary.id()] if primary else []
        self.run("cluster", "add-node", node.address, member.address, *role)

    def reshard(self, source, target, slots):
        self.run("cluster", "reshard", source.address, "--from", source.id(), "--to", target.id(), "--slots", slots, "--yes")

    def fail_over(self, replica):
        self.run("cluster", "failover", replica.address)


class RedisTool(ShoalTool):
    """The same by `redis-cli --cluster`."""

    def create(self, nodes):
        self.run("--cluster", "create", *(node.address for node in nodes), "--cluster-replicas", 1, "--cluster-yes")

    def add(self, node, member, primary=None):
        role = ["--cluster-slave", "--cluster-master-id", primary.id()] if primary else []
        self.run("--cluster", "add-node", node.address, member.address, *role)

    def reshard(self, source, target, slots):
        self.run("--cluster", "reshard", source.address, "--cluster-from", source.id(), "--cluster-to", target.id(),
                 "--cluster-slots", slots, "--cluster-yes")

    def fail_over(self, replica):
        """Redis gives up after five seconds. An operator then asks again."""
        for _ in range(5):
            self.run("-h", "127.0.0.1", "-p", replica.port, "CLUSTER", "FAILOVER")
            with contextlib.suppress(Failure):
                return wait("the replica to become primary", lambda: replica.info("role") == "master", 6)
        raise Failure("the replica does not become primary")


class Cluster:
    """Use as a context manager: all processes and files end with it. `durability` is a directive of Shoal alone."""

    def __init__(self, server, tool, durability=None):
        self.server, self.tool, self.durability = server, tool, durability
        self.options = ["--cluster-enabled", "yes", "--cluster-node-timeout", TIMEOUT_MS, "--appendonly", "yes",
                        "--save", "", "--shutdown-timeout", 10]
        if durability:
            self.options += ["--durability", durability, "--workers", 1]
        self.nodes = []
        for _ in range(6):
            self.new_node()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.remove()

    def new_node(self):
        """Not started yet."""
        self.nodes.append(Node(self.server, FIRST_PORT + len(self.nodes), self.options))
        return self.nodes[-1]

    def create(self):
        start_together(self.nodes)
        self.tool.create(self.nodes)
        self.wait_whole()

    def join(self, primary=None):
        """A new and empty node joins."""
        node, member = self.new_node(), self.primary()
        node.start()
        self.tool.add(node, member, primary)
        identity = node.id()
        wait("all to know the node", lambda: all(identity in other.call("CLUSTER", "NODES") for other in self.awake()))
        wait("the node to find the cluster whole", lambda: "cluster_state:ok" in node.call("CLUSTER", "INFO"))
        return node

    def awake(self):
        return [node for node in self.nodes if node.answers()]

    def primary(self):
        """Of the first shard."""
        return wait("a primary", lambda: next((node for node in self.awake() if node.serves(A_SLOT)), None))

    def replica(self, primary=None):
        port = str((primary or self.primary()).port)
        return wait("a replica", lambda: next((node for node in self.awake() if node.info("master_port") == port), None))

    def wait_replaced(self, old, patience_s=PATIENCE_S):
        def successor():
            return next((node for node in self.awake() if node is not old and node.serves(A_SLOT)), None)

        return wait("another primary", successor, patience_s)

    def wait_failed(self, node):
        """Waits until the others have given up the node, and then as long as it takes them to replace it if they ever do."""
        others = [other for other in self.awake() if other is not node]
        wait("the node to be given up", lambda: all(_is_failed(other, node) for other in others))
        time.sleep(2 * TIMEOUT_MS / 1000)

    def wait_whole(self):
        """Waits until all that run agree, and each primary has a replica that could take over."""
        for node in self.awake():
            wait(f"{node.address} to find the cluster whole", lambda: self._is_whole(node))

    def _is_whole(self, node):
        state = node.call("CLUSTER", "INFO")
        if "cluster_state:ok" not in state or "cluster_can_fail_over:no" in state or "fail" in node.call("CLUSTER", "NODES"):
            return False
        if node.info("aof_rewrite_in_progress", "INFO", "persistence") != "0":
            return False  # until its first log is written a new replica refuses to end, as in Redis
        if node.info("role") == "slave":
            return node.info("master_link_status") == "up"
        if self.durability not in (None, "async") and int(node.info("in_sync_copies")) < 2:
            return False
        return "state=online" in (node.info("slave0") or "")


def _is_failed(witness, node):
    line = next(line for line in witness.call("CLUSTER", "NODES").split("\n") if node.address + "@" in line)
    return "fail" in line.split()[2].split(",")
