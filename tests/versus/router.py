#!/usr/bin/env python3
"""What a hop costs: the router beside other proxies, in one run and in turn.

Two owners share the slots. A third node has none of them, so that all that it does is to route. Other proxies stand before two single
servers. Measured is the CPU time of the proxy and of the owners for each operation, with 50 clients.

usage: router.py [--rounds N] [--json FILE]
Needs release builds of shoal-server and shoal-cli, redis-benchmark and nutcracker (Debian's packages). ENVOY=/path adds Envoy.
"""

import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time

from harness import SERVER, Cluster, Server, check, free_port, wait

CLIENTS = 50
# Commands in a pipeline, and how many operations are measured with them.
PIPELINES = {1: 100_000, 16: 800_000, 64: 1_600_000}


def cpu_ns(processes):
    """CPU time of all threads."""
    total = 0
    for process in processes:
        for task in os.listdir(f"/proc/{process.pid}/task"):
            with open(f"/proc/{process.pid}/task/{task}/schedstat") as file:
                total += int(file.read().split()[0])
    return total


def start(*command, log):
    return subprocess.Popen(list(map(str, command)), stdout=log, stderr=log, stdin=subprocess.DEVNULL)


class Proxy:
    """A proxy before two servers: its port, its process and theirs."""

    def __init__(self, name, port, process, owners):
        self.name, self.port, self.process, self.owners = name, port, process, owners

    def measure(self, test, pipeline):
        """CPU time of the proxy and of the owners, in us for each operation."""
        operations = PIPELINES[pipeline]
        before = cpu_ns([self.process]), cpu_ns(self.owners)
        command = ["redis-benchmark", "-p", self.port, "-c", CLIENTS, "-P", pipeline, "-n", operations, "-r", 100_000, "-d", 16, "-t", test, "-q"]
        done = subprocess.run(list(map(str, command)), capture_output=True, text=True)
        check(done.returncode == 0 and "rror" not in done.stdout, f"{self.name}: {done.stdout}{done.stderr}")
        after = cpu_ns([self.process]), cpu_ns(self.owners)
        return [(b - a) / 1000 / operations for a, b in zip(before, after)]


def nutcracker(folder, log, owners, ports):
    port = free_port()
    with open(f"{folder}/nutcracker.yml", "w") as file:
        servers = "".join(f"\n    - 127.0.0.1:{owner}:1" for owner in ports)
        file.write(f"all:\n  listen: 127.0.0.1:{port}\n  hash: fnv1a_64\n  distribution: ketama\n  redis: true\n  servers:{servers}\n")
    process = start("nutcracker", "-c", f"{folder}/nutcracker.yml", "-s", free_port(), "-m", 16384, log=log)
    return Proxy("nutcracker", port, process, owners)


def envoy(folder, log, owners, ports):
    port = free_port()
    address = "{{socket_address: {{address: 127.0.0.1, port_value: {}}}}}".format
    endpoints = ", ".join(f"{{endpoint: {{address: {address(owner)}}}}}" for owner in ports)
    proxy = "type.googleapis.com/envoy.extensions.filters.network.redis_proxy.v3.RedisProxy"
    with open(f"{folder}/envoy.yaml", "w") as file:
        file.write(f"""static_resources:
  listeners:
  - address: {address(port)}
    filter_chains:
    - filters:
      - name: envoy.filters.network.redis_proxy
        typed_config:
          "@type": {proxy}
          stat_prefix: all
          settings: {{op_timeout: 5s}}
          prefix_routes: {{catch_all_route: {{cluster: all}}}}
  clusters:
  - {{name: all, type: STATIC, lb_policy: MAGLEV, load_assignment: {{cluster_name: all, endpoints: [{{lb_endpoints: [{endpoints}]}}]}}}}
""")
    process = start(os.environ["ENVOY"], "-c", f"{folder}/envoy.yaml", "--concurrency", 1, "--log-level", "error", log=log)
    return Proxy("envoy", port, process, owners)


@contextlib.contextmanager
def proxies(timeout_ms=1000):
    """A cluster of two owners behind a router, and the other proxies before two single servers. The first is Shoal's."""
    folder = tempfile.mkdtemp(prefix="shoal-router-")
    log = open(f"{folder}/log", "wb")
    processes = []
    with Cluster(3, ["--router-consistency", "per-shard"], timeout_ms=timeout_ms) as cluster, contextlib.ExitStack() as stack:
        try:
            *owners, router = cluster.nodes
            for node in owners:
                node.cli("CLUSTER", "MEET", "127.0.0.1", router.port)
            wait("one cluster", lambda: all("cluster_known_nodes:3" in node.cli("CLUSTER", "INFO") for node in cluster.nodes))
            wait("slots", lambda: owners[0].cli("CLUSTER", "ADDSLOTSRANGE", 0, 8191) == "OK")
            wait("slots", lambda: owners[1].cli("CLUSTER", "ADDSLOTSRANGE", 8192, 16383) == "OK")
            cluster.wait_ok()
            port = cluster.open_router(router)
            found = [Proxy("shoal", port, router.process, [node.process for node in owners])]
            servers = [stack.enter_context(Server(SERVER, "--workers", 1)) for _ in range(2)]
            single, ports = [server.process for server in servers], [server.port for server in servers]
            found.append(nutcracker(folder, log, single, ports))
            if "ENVOY" in os.environ:
                found.append(envoy(folder, log, single, ports))
            processes += [proxy.process for proxy in found[1:]]
            time.sleep(1)
            yield cluster, found
        finally:
            for process in processes:
                process.kill()
    shutil.rmtree(folder)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--json")
    options = parser.parse_args()
    with proxies() as (_, found):
        measure(found, options)


def measure(proxies, options):
    cells = {}
    for _ in range(options.rounds):
        for pipeline in PIPELINES:
            for test in "set", "get":
                for proxy in proxies:
                    cells.setdefault((test, pipeline, proxy.name), []).append(proxy.measure(test, pipeline))
    print("| us for each operation: proxy + owners | " + " | ".join(proxy.name for proxy in proxies) + " | ratio |")
    print("|---" * (len(proxies) + 2) + "|")
    rows = {}
    for test in "set", "get":
        for pipeline in PIPELINES:
            medians = [[statistics.median(part) for part in zip(*cells[test, pipeline, proxy.name])] for proxy in proxies]
            ratio = medians[0][0] / min(median[0] for median in medians[1:])
            texts = [f"{ours:.2f} + {owners:.2f}" for ours, owners in medians]
            print(f"| {test.upper()}, {pipeline} in a pipeline | " + " | ".join(texts) + f" | {ratio:.2f} |")
            rows[f"{test} {pipeline}"] = {"ratio": ratio, **{p.name: m for p, m in zip(proxies, medians)}}
    if options.json:
        with open(options.json, "w") as file:
            json.dump(rows, file, indent=2)


if __name__ == "__main__":
    main()
