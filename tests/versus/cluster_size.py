#!/usr/bin/env python3
"""Large clusters beside Valkey: forming, processor time at rest, failovers and rebalancing. Half of the nodes are replicas."""

import argparse
import contextlib
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from functools import partial

from harness import BINARIES, SERVER, Server, check, free_port, start_together
from harness.peers import conda_server

PATIENCE_S = 300
POLL_S = 0.1
# Valkey needs a node timeout until its gossip is calm.
SETTLE_S, REST_S = 20, 20
KEYS = 5000


def until(what: str, is_done: Callable[[], bool]) -> None:
    """Polls slowly, since the nodes need the processor."""
    deadline = time.monotonic() + PATIENCE_S
    while not is_done():
        check(time.monotonic() < deadline, f"waited {PATIENCE_S} s in vain for {what}")
        time.sleep(POLL_S)


def cpu_ms(node: Server) -> float:
    """With the threads that have ended. The clock's id is that of clock_getcpuclockid(3)."""
    return time.clock_gettime((~node.process.pid << 3) | 2) * 1000


def address(node: Server) -> str:
    return f"127.0.0.1:{node.port}"


def serves(node: Server, members: int) -> bool:
    info = str(node.call("CLUSTER", "INFO"))
    is_member = f"cluster_known_nodes:{members}\r" in info
    return is_member and "cluster_state:ok" in info and "link_status:down" not in str(node.call("INFO", "replication"))


def is_primary(node: Server) -> bool:
    return "role:master" in str(node.call("INFO", "replication"))


class Fleet:
    """The nodes of one system, and the tool that comes with it."""

    def __init__(self, program: str, stack: contextlib.ExitStack) -> None:
        self.program, self.stack = program, stack
        self.nodes: list[Server] = []

    def add(self, count: int, *options: str | int) -> list[Server]:
        own = ["--workers", "1"] if self.program == SERVER else ["--repl-diskless-sync-delay", "0"]
        nodes = [Server(self.program, "--cluster-enabled", "yes", *own, *options) for _ in range(count)]
        for node in nodes:
            self.stack.callback(node.remove)
        start_together(nodes)
        self.nodes += nodes
        return nodes

    def tool(self, *words: str) -> None:
        command = [f"{BINARIES}/shoal-cli", "cluster", *words]
        if self.program != SERVER:
            renamed = [word.replace("--", "--cluster-") for word in command[2:]]
            command = [self.program.removesuffix("server") + "cli", "--cluster", *renamed]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        check(done.returncode == 0, f"{words[0]}: {done.stdout[-300:]}{done.stderr[-300:]}")

    def wait_until_served(self) -> None:
        for node in filter(Server.is_running, self.nodes):
            until(f"{address(node)} to serve", partial(serves, node, len(self.nodes)))

    def create(self) -> None:
        self.tool("create", *map(address, self.nodes), "--replicas", "1", "--yes")
        self.wait_until_served()

    def form_from_seeds(self, count: int) -> None:
        bus_port = free_port()
        options = f"--cluster-seeds 127.0.0.1:1@{bus_port} --cluster-shards {count // 2} --cluster-replicas 1".split()
        self.add(1, *options, "--cluster-port", bus_port)
        self.add(count - 1, *options)
        self.wait_until_served()

    def rest(self) -> list[float]:
        """Processor time of each node, in ms a second."""
        time.sleep(SETTLE_S)
        before = [cpu_ms(node) for node in self.nodes]
        time.sleep(REST_S)
        return [(cpu_ms(node) - ms) / REST_S for node, ms in zip(self.nodes, before, strict=True)]

    def fill(self) -> None:
        lines = "".join(f"SET key:{number} value\n" for number in range(KEYS))
        command = ["redis-cli", "-c", "-p", str(self.nodes[0].port)]
        subprocess.run(command, input=lines, capture_output=True, text=True, check=True)

    def keys(self) -> int:
        return sum(int(str(node.call("DBSIZE"))) for node in self.nodes if node.is_running() and is_primary(node))

    def grow(self) -> None:
        [node] = self.add(1)
        self.tool("add-node", address(node), address(self.nodes[0]))
        self.wait_until_served()
        self.tool("rebalance", address(self.nodes[0]), "--use-empty-masters", "--threshold", "1", "--yes")
        check(node.call("DBSIZE"), "the new shard has no keys")

    def fail_over(self) -> None:
        replica = next(node for node in reversed(self.nodes) if not is_primary(node))
        port = replica.info("master_port")
        next(node for node in self.nodes if str(node.port) == port).kill()
        until("a failover", partial(is_primary, replica))
        self.wait_until_served()


def seconds(work: Callable[[], None]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def measure(program: str, count: int) -> Iterator[tuple[str, float]]:
    with contextlib.ExitStack() as stack:
        fleet = Fleet(program, stack)
        started_ms = sum(map(cpu_ms, fleet.add(count)))
        yield "create, s", seconds(fleet.create)
        yield "create, processor s", (sum(map(cpu_ms, fleet.nodes)) - started_ms) / 1000
        at_rest = fleet.rest()
        yield "median node at rest, ms/s", statistics.median(at_rest)
        yield "busiest node at rest, ms/s", max(at_rest)
        fleet.fill()
        yield "one more shard, s", seconds(fleet.grow)
        yield "failover, s", seconds(fleet.fail_over)
        check(fleet.keys() == KEYS, "keys are missing")
    if program == SERVER:
        with contextlib.ExitStack() as stack:
            yield "start and form from seeds, s", seconds(partial(Fleet(program, stack).form_from_seeds, count))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", type=int, nargs="*", default=[12, 48, 96], help="numbers of nodes")
    for count in parser.parse_args().sizes:
        for program in filter(None, (SERVER, conda_server("valkey-server=9.1"))):
            for row, figure in measure(program, count):
                print(f"{pathlib.Path(program).name:14} {count:3} nodes  {row:30} {figure:7.2f}", flush=True)


if __name__ == "__main__":
    main()
