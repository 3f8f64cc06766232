#!/usr/bin/env python3
"""One shard with two replicas in each durability, beside a Valkey primary with two replicas.

Valkey's clients ask for the same guarantee, with WAIT or WAITAOF behind each pipeline. The figures are those of all three nodes.
"""

import contextlib
import itertools
import selectors
import socket
import statistics
import time
from dataclasses import dataclass
from functools import partial

from several_shards import System
from turns import (
    DURABILITIES,
    REPLICAS,
    chosen,
    in_turns,
    parser_of,
    part_of,
    programs_of,
    replicated_peer,
    shard,
    show,
    thread_turns,
)

from harness import PATIENCE_S, check, encode
from harness.ports import HOST

PEER = "valkey"
TURN_S = 0.25
WORKERS = (2, 16)
# Clients, and SETs in the pipeline of each.
LOADS = ((1, 1), (50, 1), (50, 16))
# What a client of the peer sends behind its writes, and the reply.
CONFIRMATIONS = {
    "async": (b"", b""),
    "in-sync": (encode(["WAIT", REPLICAS, 0]), b":%d\r\n" % REPLICAS),
    "in-sync-fsync": (encode(["WAITAOF", 1, REPLICAS, 0]), b"*2\r\n:1\r\n:%d\r\n" % REPLICAS),
}


@dataclass
class Figures:
    cost_us: float
    latency_us: float
    thread_turns: float


@dataclass
class Writer:
    connection: socket.socket
    request: bytes
    reply: bytes
    received: bytes = b""
    sent_ns: int = 0

    def send(self) -> None:
        self.received, self.sent_ns = b"", time.monotonic_ns()
        self.connection.sendall(self.request)


def writers_of(stack: contextlib.ExitStack, system: System, durability: str, clients: int, depth: int) -> list[Writer]:
    question, answer = CONFIRMATIONS[durability if system.name == PEER else "async"]
    writers = []
    for client in range(clients):
        sets = b"".join(encode(["SET", f"order:{client}:{number}", "v" * 64]) for number in range(depth))
        connection = stack.enter_context(socket.create_connection((HOST, system.port)))
        writers.append(Writer(connection, sets + question, b"+OK\r\n" * depth + answer))
    return writers


def take_turn(writers: dict[str, list[Writer]], depth: int, system: System) -> Figures:
    latencies_ns = []
    with selectors.DefaultSelector() as selector:
        before_ns, turns_before, ends = system.cpu_ns(), thread_turns(system), time.monotonic() + TURN_S
        for writer in writers[system.name]:
            selector.register(writer.connection, selectors.EVENT_READ, writer)
            writer.send()
        while selector.get_map():
            ready = selector.select(PATIENCE_S)
            check(ready, f"{system.name} does not answer")
            for key, _ in ready:
                writer = key.data
                received = writer.connection.recv(1 << 16)
                writer.received += received
                check(received and writer.reply.startswith(writer.received), "a reply is wrong or missing")
                if writer.received != writer.reply:
                    continue
                latencies_ns.append(time.monotonic_ns() - writer.sent_ns)
                if time.monotonic() < ends:
                    writer.send()
                else:
                    selector.unregister(writer.connection)
    spent_ns, turns, sets = system.cpu_ns() - before_ns, thread_turns(system) - turns_before, len(latencies_ns) * depth
    return Figures(spent_ns / 1000 / sets, statistics.median(latencies_ns) / 1000, turns / sets)


def main() -> None:
    options = parser_of(__doc__, 9).parse_args()
    programs, results = programs_of(options), {}
    rows = {
        f"`{durability}`, {workers} workers, {clients} x {depth}": (durability, workers, clients, depth)
        for durability, workers, (clients, depth) in itertools.product(DURABILITIES, WORKERS, LOADS)
    }
    for (durability, workers), group in itertools.groupby(chosen(options, rows).items(), lambda row: row[1][:2]):
        with contextlib.ExitStack() as stack:
            shards = [shard(name, [*command, "--workers", str(workers)], durability) for name, command in programs.ours.items()]
            systems = [stack.enter_context(each) for each in (*shards, replicated_peer(PEER, programs.peers[PEER], durability))]
            for label, (_, _, clients, depth) in group:
                with contextlib.ExitStack() as connections:
                    writers = {system.name: writers_of(connections, system, durability, clients, depth) for system in systems}
                    turns = in_turns(systems, 1 + options.turns, partial(take_turn, writers, depth))
                results[label] = {name: figures[1:] for name, figures in turns.items()}
    lone = {label: row for label, row in results.items() if label.endswith(" 1 x 1")}
    show("Processor time for a SET, µs", part_of(results, "cost_us"))
    show("Median latency of a lone client, µs", part_of(lone, "latency_us"))
    show("Turns of threads for a lone SET", part_of(lone, "thread_turns"))


if __name__ == "__main__":
    main()
