#!/usr/bin/env python3
"""Work that needs several shards, beside Redis 8.8: Laravel's queue, a script on a common key, and PUBLISH in a cluster.

Shoal has three shards with one worker each, and clients use the router of the first. Processor time is that of all servers.
Needs redis-benchmark, and Debian's php-illuminate-queue, php-illuminate-redis and php-redis.
"""

import argparse
import contextlib
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from operator import methodcaller

from harness import SERVER, Cluster, Server, check, wait
from harness.peers import conda_server

PEERS = {"redis": "redis-server=8.8", "valkey": "valkey-server=9.1"}
QUEUE = pathlib.Path(__file__).with_name("laravel_queue.php")
JOBS_WAITING, JOBS = 100_000, 4000
RATE_LIMITER = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])"
SCRIPTS, MESSAGES, READS = 30_000, 200_000, 200_000

# Operations in a second, and microseconds of processor time for one.
Figures = tuple[float, float]


@dataclass
class System:
    name: str
    port: int
    servers: Sequence[Server]

    def cpu_ns(self) -> int:
        tasks = [task for server in self.servers for task in pathlib.Path(f"/proc/{server.process.pid}/task").iterdir()]
        return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks)

    def measure(self, operations: int, commands: Sequence[Sequence[object]]) -> Figures:
        """Runs programs at the same time, which carry out so many operations together."""
        begun, before_ns = time.monotonic(), self.cpu_ns()
        programs = [subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, text=True) for command in commands]
        for program in programs:
            output = program.communicate()[0]
            check(program.returncode == 0 and "rror" not in output, f"{self.name}: {output[-500:]}")
        return operations / (time.monotonic() - begun), (self.cpu_ns() - before_ns) / 1000 / operations

    def queue(self, task: str, jobs: int, workers: int) -> Figures:
        return self.measure(jobs, [["php", QUEUE, self.port, task, jobs // workers]] * workers)

    def benchmark(self, count: int, *words: object) -> Figures:
        return self.measure(count, [["redis-benchmark", "-p", self.port, "-q", "-n", count, "-r", 100_000, *words]])


@contextlib.contextmanager
def cluster_of(name: str, path: str, has_router: bool) -> Iterator[System]:
    cluster = Cluster(0)
    own = ["--workers", "1"] if "shoal" in name else []
    cluster.nodes = [Server(path, "--cluster-enabled", "yes", "--save", "", *own) for _ in range(3)]
    with cluster:
        if own:
            cluster.create(0)
        else:
            form(cluster.nodes)
        yield System(name, cluster.open_router(cluster.nodes[0]) if has_router else cluster.nodes[0].port, cluster.nodes)


def form(nodes: Sequence[Server]) -> None:
    """Of another server, which lacks what `Cluster.create` waits for."""
    addresses = [f"127.0.0.1:{node.port}" for node in nodes]
    subprocess.run(["redis-cli", "--cluster", "create", *addresses, "--cluster-yes"], capture_output=True, check=True)
    wait("the cluster", lambda: all("cluster_state:ok" in node.cli("CLUSTER", "INFO") for node in nodes))


def show(label: str, systems: Sequence[System], rounds: int, run: Callable[[System], Figures]) -> None:
    measured = [[run(system) for system in systems] for _ in range(rounds)]
    for at, system in enumerate(systems):
        rate, cost = (statistics.median(figures[at][part] for figures in measured) for part in range(2))
        print(f"{label:<44}{system.name:<14}{rate:>10.0f} a second{cost:>9.2f} us", flush=True)


def beside_redis(redis: str, rounds: int) -> None:
    with cluster_of("shoal", SERVER, True) as ours, Server(redis, "--save", "") as server:
        systems = [ours, System("redis", server.port, [server])]
        show("Laravel, filling the queue", systems, 1, lambda system: system.queue("push", JOBS_WAITING, 2))
        show("Laravel, 1 worker", systems, rounds, lambda system: system.queue("work", JOBS, 1))
        show("Laravel, 4 workers", systems, rounds, lambda system: system.queue("work", JOBS, 4))
        for others in 30, 100_000:
            script = ["EVAL", RATE_LIMITER, 2, "total", "user:__rand_int__"]
            run = methodcaller("benchmark", SCRIPTS, "-r", others, "-c", 30, *script)
            show(f"30 clients, a common key and {others} others", systems, rounds, run)


def publish(peers: dict[str, str], rounds: int) -> None:
    with contextlib.ExitStack() as stack:
        systems = [stack.enter_context(cluster_of(name, path, False)) for name, path in {"shoal": SERVER, **peers}.items()]
        words = ["PUBLISH", "news", "x" * 64]
        show("PUBLISH, one at a time", systems, rounds, lambda system: system.benchmark(MESSAGES // 4, *words))
        show("PUBLISH, 16 in a pipeline", systems, rounds, lambda system: system.benchmark(MESSAGES, "-P", 16, *words))


def beside_another_build(path: str, rounds: int) -> None:
    with cluster_of("shoal", SERVER, True) as ours, cluster_of("shoal before", path, True) as before:
        key = "key:__rand_int__"
        for words in ["SET", key, "x" * 16], ["GET", key], ["MGET", *[key] * 10]:
            for depth, count in (1, READS // 4), (16, READS):
                run = methodcaller("benchmark", count, "-P", depth, *words)
                show(f"{words[0]}, {depth} in a pipeline", [ours, before], rounds, run)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="show the medians of this many rounds")
    parser.add_argument("--before", metavar="SERVER", help="only compare SET, GET and MGET at the router with this build")
    arguments = parser.parse_args()
    if arguments.before:
        return beside_another_build(arguments.before, arguments.rounds)
    peers = {name: path for name, package in PEERS.items() if (path := conda_server(package))}
    check(len(peers) == len(PEERS), "a peer is missing")
    beside_redis(peers["redis"], arguments.rounds)
    publish(peers, arguments.rounds)


if __name__ == "__main__":
    main()
