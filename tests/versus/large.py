"""Commands on a million elements: what they cost, how that grows from a tenth of the size, and for how long others wait meanwhile.
Six clients, in a process of their own, each ask for another key every two milliseconds."""

import contextlib
import multiprocessing
import socket
import tempfile
import threading
import time

import servers as s
from harness import PATIENCE_S, encode
from large_rows import KINDS, rows
from table import Table, medians, per_round_ratio

COUNT = 1_000_000
CLIENTS, PAUSE_S = 6, 0.002
WAIT_AT_MOST_MS = 5
GROWTH_AT_MOST = 12
END = b"$7\r\nthe-end\r\n"


def watch(port, command, pipe):
    """Until it is told to end: the time of each command, in ms."""
    clients = [socket.create_connection(("127.0.0.1", port)) for _ in range(CLIENTS)]
    command, times = encode(command), []
    while not pipe.poll():
        for client in clients:
            begun = time.perf_counter()
            client.sendall(command)
            client.recv(256)
            times.append((time.perf_counter() - begun) * 1000)
        if len(times) == CLIENTS:
            pipe.send("ready")
        time.sleep(PAUSE_S)
    # The first ones waited to be accepted.
    pipe.send(times[CLIENTS:] or times)


@contextlib.contextmanager
def others(server, command, results, quantile=0.999):
    """Appends for how long others wait for `command` meanwhile."""
    ours, theirs = multiprocessing.Pipe()
    watcher = multiprocessing.get_context("fork").Process(target=watch, args=(server.port, command, theirs), daemon=True)
    watcher.start()
    ours.recv()
    yield
    ours.send("end")
    times = sorted(ours.recv())
    watcher.join()
    results.append(times[int(len(times) * quantile)])


@contextlib.contextmanager
def processor(server, results):
    """Appends the server's processor time meanwhile, in ms."""
    before = server.cpu_ns()
    yield
    until(lambda: server.info("lazyfree_pending_objects") == "0")
    results.append((server.cpu_ns() - before) / 1e6)


def until(holds):
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline, "it does not end"
        time.sleep(0.02)


def encoded(server, commands):
    return b"".join(map(encode, [*(commands(server) if callable(commands) else commands), ["ECHO", "the-end"]]))


def send(server, sent):
    """Sends one pipeline, and reads its replies."""
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        sender = threading.Thread(target=client.sendall, args=(sent,), daemon=True)
        sender.start()
        last = client.recv(1 << 18)
        assert not last.startswith(b"-"), f"{server.name}: {last[:200]}"
        while not last.endswith(END):
            more = client.recv(1 << 18)
            assert more, f"{server.name} has closed the connection"
            last = last[-len(END):] + more[-len(END):]
        sender.join()


def measure(server, row, meter):
    send(server, encoded(server, row.before))
    sent = encoded(server, row.commands)
    with meter:
        send(server, sent)
        until(lambda: row.is_over(server))
    send(server, encoded(server, [*row.after, ["DEL", "made"]]))
    until(lambda: server.info("lazyfree_pending_objects") == "0")


def at_size(found, count, labels, rounds):
    """Costs and waits, by label and server."""
    costs, waits = ({label: {name: [] for name in found} for label in labels} for _ in range(2))
    with contextlib.ExitStack() as stack:
        started, all_rows = [], rows(count)
        for name, path in found.items():
            users = stack.enter_context(tempfile.NamedTemporaryFile())
            started.append(s.Server(name, path, ["--aclfile", users.name], cpus=None))
            stack.callback(started[-1].stop)
        for server in s.in_turn(started, 0):
            for template in KINDS.values():
                server.fill(count, template)
        for turn in range(rounds):
            for label in labels:
                for server in s.in_turn(started, turn):
                    row = all_rows[label]
                    measure(server, row, processor(server, costs[label][server.name]))
                    # A peer makes all wait for as long as it works: once shows that.
                    if count == COUNT and (server.name == s.OURS or turn == 0):
                        measure(server, row, others(server, ["GET", f"{{{row.slot_of}}}small"], waits[label][server.name]))
    return costs, waits


def run(found, rounds, only):
    labels = [label for label in rows(0) if any(part in label.lower() for part in only.lower().split("|"))]
    if not labels:
        return []
    small, _ = at_size(found, COUNT // 10, labels, rounds)
    costs, waits = at_size(found, COUNT, labels, rounds)
    cost = Table("Cost of commands on a million elements", list(found), "ms of processor time")
    growth = Table("Growth from a tenth of the size", list(found), "times")
    waited = Table("Others wait meanwhile, p99.9", list(found), "ms")
    for label in labels:
        cost.ratio(label, medians(costs[label]), 1.0, per_round_ratio(costs[label]), digits=0)
        growth.absolute(label, {n: ms / medians(small[label])[n] for n, ms in medians(costs[label]).items()}, GROWTH_AT_MOST)
        waited.absolute(label, medians(waits[label]), WAIT_AT_MOST_MS)
    return [cost, growth, waited]
