"""Measuring in short turns.

The machine's speed changes within seconds. So servers take many turns of a fraction of a second, and a ratio is the median of the
turns' ratios. A second server of Shoal, the *control*, shows how much of a difference is noise.
"""

import argparse
import contextlib
import shlex
import statistics
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from servers import OURS
from several_shards import PEERS, System

from harness import SERVER, Cluster, Server, check, start_together, wait
from harness.peers import conda_server

CONTROL = "control"
DURABILITIES = ("async", "in-sync", "in-sync-fsync")
REPLICAS = 2

# A figure of each turn, by the name of the server.
Turns = dict[str, list[float]]


@dataclass
class Programs:
    """Commands that start servers, by their names."""

    ours: dict[str, list[str]]
    peers: dict[str, list[str]]


def parser_of(description: str | None, turns: int) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--turns", type=int, default=turns, help=f"of each server in a row; {turns} unless given")
    parser.add_argument("--only", metavar="TEXT", action="append", default=[], help="only the rows whose label contains this")
    parser.add_argument(
        "--also", metavar="NAME='SERVER [OPTION ...]'", action="append", default=[], help="a column for another build or setting"
    )
    return parser


def programs_of(options: argparse.Namespace) -> Programs:
    check(options.turns > 0, "--turns must be at least 1")
    check(all("=" in each for each in options.also), "--also takes NAME=SERVER")
    others = {name: shlex.split(command) for name, command in (each.split("=", 1) for each in options.also)}
    peers = {name: [path] for name, package in PEERS.items() if (path := conda_server(package))}
    check(len(peers) == len(PEERS), "a peer is missing")
    return Programs({OURS: [SERVER], **others, CONTROL: [SERVER]}, peers)


def chosen[T](options: argparse.Namespace, rows: Mapping[str, T]) -> dict[str, T]:
    found = {label: row for label, row in rows.items() if any(text.lower() in label.lower() for text in options.only or [""])}
    check(found, "no label contains this text")
    return found


@contextlib.contextmanager
def single(name: str, command: Sequence[str]) -> Iterator[System]:
    with Server(*command) as server:
        yield System(name, server.port, [server])


@contextlib.contextmanager
def cluster(name: str, command: Sequence[str], shards: int) -> Iterator[System]:
    """Three nodes, with the clients at the router of the first."""
    nodes = Cluster(0)
    nodes.nodes = [Server(*command, "--cluster-enabled", "yes", "--port-face", "plain") for _ in range(3)]
    with nodes:
        nodes.create_shards(shards)
        yield System(name, nodes.nodes[0].port, nodes.nodes)


def shard(name: str, command: Sequence[str], durability: str) -> contextlib.AbstractContextManager[System]:
    """One shard with two replicas."""
    files = ["--appendonly", "yes"] if durability == "in-sync-fsync" else []
    return cluster(name, [*command, "--durability", durability, *files], 1)


@contextlib.contextmanager
def replicated_peer(name: str, command: Sequence[str], durability: str) -> Iterator[System]:
    """The same of Redis or Valkey. Their clients get the guarantee only if they send WAIT or WAITAOF."""
    files = ["--appendonly", "yes", "--appendfsync", "always"] if durability == "in-sync-fsync" else []
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(Server(*command, "--repl-diskless-sync-delay", 0, *files))
        replicas = [Server(*command, "--replicaof", "127.0.0.1", primary.port, *files) for _ in range(REPLICAS)]
        for replica in replicas:
            stack.callback(replica.remove)
        start_together(replicas)
        wait("the replicas", partial(has_replicas, primary))
        yield System(name, primary.port, [primary, *replicas])


def has_replicas(primary: Server) -> bool:
    return str(primary.call("INFO", "replication")).count("state=online") == REPLICAS


def thread_turns(system: System) -> int:
    """How often the threads of its servers have got a processor."""
    tasks = [task for server in system.servers for task in Path(f"/proc/{server.process.pid}/task").iterdir()]
    return sum(int((task / "schedstat").read_text().split()[2]) for task in tasks)


def in_turns[T](systems: Sequence[System], turns: int, measure: Callable[[System], T]) -> dict[str, list[T]]:
    """Each turn begins with another system."""
    results: dict[str, list[T]] = {system.name: [] for system in systems}
    for turn in range(turns):
        first = turn % len(systems)
        for system in (*systems[first:], *systems[:first])[:: -1 if turn % 2 else 1]:
            results[system.name].append(measure(system))
    return results


def part_of(rows: Mapping[str, Mapping[str, Sequence[object]]], part: str) -> dict[str, Turns]:
    """One attribute of the results of all turns."""
    return {label: {name: [getattr(one, part) for one in own] for name, own in row.items()} for label, row in rows.items()}


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> float:
    return statistics.median(one / other for one, other in zip(ours, theirs, strict=True))


def show(title: str, rows: Mapping[str, Turns]) -> None:
    """Prints a table in Markdown. Shoal has its ratio to the better peer, and the control has its ratio to Shoal."""
    if not rows:
        return
    names = list(next(iter(rows.values())))
    ratios: dict[str, list[float]] = {name: [] for name in names if name not in PEERS}
    print(f"\n{title}\n\n| | {' | '.join(names)} |\n{'|---' * (1 + len(names))}|")
    for label, turns in rows.items():
        best = min((turns[name] for name in names if name in PEERS), key=statistics.median)
        cells = {name: f"{statistics.median(turns[name]):.1f}" for name in names}
        for name, own in ratios.items():
            own.append(ratio(turns[name], turns[OURS] if name == CONTROL else best))
            cells[name] = f"{own[-1]:.2f}" if name == CONTROL else f"{cells[name]} ({own[-1]:.2f})"
        print(f"| {label} | {' | '.join(cells.values())} |")
    for summary in (statistics.median, min, max):
        cells = {name: f"{summary(ratios[name]):.2f}" if name in ratios else "" for name in names}
        print(f"| {summary.__name__} of the ratios | {' | '.join(cells.values())} |", flush=True)
