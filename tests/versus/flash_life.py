#!/usr/bin/env python3
"""Five times as much data as memory through a node's life: loaded, saved, restarted, replicated, handed over and moved.

usage: flash_life.py [--megabytes MAXMEMORY] [--serve SECONDS] [PART ...]     parts: restart cluster

Each row has the time, the CPU time and the peak of resident memory of the node that gets or writes the data. Values have 1,000
bytes, and files are not compressed. TMPDIR chooses the disk, which needs room for 20 times the memory.
"""

import argparse
import contextlib
import itertools
import os
import random
import tempfile
import time

import servers as s
from harness import free_port

PATIENCE_S = 900
SEEDS = itertools.count(3, 2)


def until(is_so):
    deadline = time.monotonic() + PATIENCE_S
    while True:
        with contextlib.suppress(RuntimeError):
            if is_so():
                return
        if time.monotonic() > deadline:
            raise SystemExit("waited in vain")
        time.sleep(0.05)


class Node(s.Server):
    def __init__(self, memory, stack):
        self.memory, self.keys, self.bus = memory, 5 * memory // 1000, free_port()
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="versus-flash-"))
        options = ["--maxmemory", memory, "--cold-dir", folder, "--rdbcompression", "no", "--cluster-enabled", "yes", "--cluster-port", self.bus]
        super().__init__(s.OURS, s.found()[s.OURS], options, cpus=None)
        stack.callback(self.stop)

    @contextlib.contextmanager
    def row(self, label):
        with open(f"/proc/{self.process.pid}/clear_refs", "w") as refs:
            refs.write("5")  # forgets the peak
        began, cpu_s = time.monotonic(), {self.process.pid: self.cpu_s()}
        yield
        with open(f"/proc/{self.process.pid}/status") as status:
            peak = next(int(line.split()[1]) * 1024 for line in status if line.startswith("VmHWM:"))
        print(f"  {label:<28}{time.monotonic() - began:7.1f} s, CPU {self.cpu_s() - cpu_s.get(self.process.pid, 0):5.1f} s, "
              f"resident {peak / self.memory:.2f} of maxmemory", flush=True)

    def cpu_s(self):
        """Threads that have ended count as well."""
        with open(f"/proc/{self.process.pid}/stat") as stat:
            return sum(map(int, stat.read().rsplit(") ")[-1].split()[11:13])) / os.sysconf("SC_CLK_TCK")

    def check(self):
        until(lambda: self.call("EXISTS", "key:000000000000"))
        assert self.call("DBSIZE") == self.keys
        for number in random.sample(range(self.keys), 300):
            assert self.call("GET", f"key:{number:012}") == f"{number:012}" + "x" * 988

    def restart(self, label, *options):
        with self.row(label):
            self.process.kill()
            self.process.wait()
            self.start(*options, patience_s=PATIENCE_S)
        self.check()

    def cold_share(self, seconds):
        """Of GETs of which nine in ten go to a tenth of the keys."""
        before, templates = int(self.info("cold_hits")), [f"GET key:{{r:{self.keys // 10}}}"] * 8 + [f"GET key:{{r:{self.keys}}}"]
        result = self.load("closed", int(seconds * 1000), 8, 16, *templates, "--seed", next(SEEDS), cpu=None)
        assert not result["errors"], result
        return (int(self.info("cold_hits")) - before) / result["sent"]


def restarts(node):
    with node.row("SAVE"):
        node.call("SAVE")
    node.restart("restart, snapshot")
    os.remove(f"{node.dir}/dump.rdb")
    for base in ["whole", "thin"]:
        with node.row(f"rewrite, {base} base"):
            node.call("CONFIG", "SET", "cold-base", base, "appendonly", "yes")
            until(lambda: node.info("aof_rewrites") == "1")
        node.restart(f"restart, {base} base", "--appendonly", "yes", "--cold-base", base)
        node.call("CONFIG", "SET", "appendonly", "no")


def cluster(primary, replica, target, seconds):
    for node in [replica, target]:
        until(lambda: node.call("CLUSTER", "MEET", "127.0.0.1", primary.port, primary.bus))
    until(lambda: replica.call("CLUSTER", "REPLICATE", primary.call("CLUSTER", "MYID")))
    with replica.row("full sync"):
        until(lambda: replica.info("master_link_status") == "up")
    with primary.row("served"):
        primary.cold_share(seconds)
    before = primary.cold_share(0.5)
    until(lambda: replica.call("CLUSTER", "FAILOVER"))
    replica.check()
    after = replica.cold_share(0.5)
    print(f"  cold reads: {before:.1%} before the hand-over, {after:.1%} after it, {after / before:.2f} times as many", flush=True)
    with target.row("all slots moved"):
        until(lambda: replica.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 16383, "NODE", target.call("CLUSTER", "MYID")))
        target.check()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("parts", nargs="*", default=["restart", "cluster"])
    parser.add_argument("--megabytes", type=int, default=1024)
    parser.add_argument("--serve", type=int, default=180, help="seconds of reads before the hand-over")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        nodes = [Node(options.megabytes << 20, stack) for _ in range(3)]
        first = nodes[0]
        first.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        until(lambda: first.call("EXISTS", "key") == 0)
        with first.row(f"{first.keys} keys written"):
            first.fill(first.keys, "SET key:{i} {i}{x:988}")
        if "restart" in options.parts:
            restarts(first)
        if "cluster" in options.parts:
            cluster(*nodes, options.serve)


if __name__ == "__main__":
    main()
