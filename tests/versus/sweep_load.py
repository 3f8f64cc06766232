"""Starts a server for a scene of sweep.py, and measures one row on it. Every reply is read, and an error reply raises."""

import contextlib
import itertools
import select
import ssl
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass

from servers import LOAD_CPU, OURS, SERVER_CPU, Server
from sweep_rows import FIXTURES, SCRIPTS, WORDS

from harness import TextClient, check, encode, free_port, wait

# Another build of Shoal, in the place of the peers.
BEFORE = "before"

CONNECTIONS = 12
# `$i` begins again after this many. By then SPOP has taken nearly every old member from a set of 1,000, so it keeps its size.
NUMBERS = 4800
LOGGED = "--appendonly yes --repl-diskless-sync-delay 0"
SYNCED = "--appendonly yes --appendfsync always"
CLUSTERED = "--cluster-enabled yes"
SUBSCRIBE = "SUBSCRIBE channel; PSUBSCRIBE pattern:*; SSUBSCRIBE shard"


@dataclass(frozen=True)
class Scene:
    """What surrounds a row. Each of the `listeners` sends the commands `listen`, and then only receives."""

    depth: int = 16
    options: str = ""
    listeners: int = 0
    listen: str = ""
    connections: int = CONNECTIONS
    # Clients that stay connected, and send nothing.
    idle: int = 0
    primaries: int = 0


SCENES = {
    "plain": Scene(),
    "unpipelined": Scene(1),
    "one client": Scene(1, connections=1),
    "3,000 idle clients": Scene(1, idle=3000),
    "1 subscriber": Scene(listeners=1, listen=SUBSCRIBE),
    "20 subscribers": Scene(listeners=20, listen=SUBSCRIBE),
    "1,000 subscribers": Scene(listeners=1000, listen=SUBSCRIBE),
    "1,000 subscribers, unpipelined": Scene(1, listeners=1000, listen=SUBSCRIBE),
    "keyspace events": Scene(options="--notify-keyspace-events KEA", listeners=1, listen="PSUBSCRIBE __key*"),
    "10 BCAST trackers": Scene(listeners=10, listen="HELLO 3; CLIENT TRACKING ON BCAST"),
    "monitor": Scene(listeners=1, listen="MONITOR"),
    "LFU": Scene(options="--maxmemory 1gb --maxmemory-policy allkeys-lfu"),
    "TLS": Scene(),
    "new connection": Scene(1),
    "log and replica": Scene(options=LOGGED),
    "log and replica, unpipelined": Scene(1, LOGGED),
    "log and replica, one client": Scene(1, LOGGED, connections=1),
    "appendfsync always": Scene(1, SYNCED),
    "appendfsync always, 3,000 idle clients": Scene(1, SYNCED, idle=3000),
    "cluster": Scene(1, CLUSTERED, primaries=1),
    "idle second": Scene(),
    "idle second, 3,000 clients": Scene(idle=3000),
    "idle second, one of three primaries": Scene(options=CLUSTERED, primaries=3),
}


class Line(TextClient):
    """A connection that can send without waiting for the reply."""

    def __init__(self, port: int, is_tls: bool = False) -> None:
        super().__init__(port, reply_s=10)
        if is_tls:
            # The certificate is the one that `running` has just made.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            self._stream.close()
            self._socket = context.wrap_socket(self._socket)
            self._stream = self._socket.makefile("rb")
        self.send = self._socket.sendall

    def drain(self, wait_s: float = 0) -> int:
        """Discards the pushed messages that have come, and returns their size in bytes."""
        size, poll = 0, select.poll()
        poll.register(self._socket, select.POLLIN)
        while poll.poll(0 if size else 1000 * wait_s):
            if not (data := self._socket.recv(1 << 18)):
                raise RuntimeError("a listener was disconnected")
            size += len(data)
        return size


@contextlib.contextmanager
def running(name: str, path: str, scene: str, folder: str, is_pinned: bool) -> Iterator[tuple[Server, int]]:
    """A server that is ready for the rows of a scene, and the port for the load. A certificate may be written to `folder`."""
    workers, options, tls_port = ["--workers", "1"] if name in (OURS, BEFORE) else [], SCENES[scene].options.split(), 0
    if scene == "TLS":
        tls_port, key, cert = free_port(), f"{folder}/{name}.key", f"{folder}/{name}.crt"
        request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]
        subprocess.run([*request, "-keyout", key, "-out", cert], check=True, capture_output=True)
        options += ["--tls-port", str(tls_port), "--tls-key-file", key, "--tls-cert-file", cert, "--tls-auth-clients", "no"]
    with contextlib.ExitStack() as stack:
        server = Server(name, path, workers + options, SERVER_CPU if is_pinned else "")
        stack.callback(server.stop)
        if SCENES[scene].options == LOGGED:
            replica = Server(name, path, [*workers, "--replicaof", "127.0.0.1", server.port], LOAD_CPU if is_pinned else "")
            stack.callback(replica.stop)
            wait("the replica", lambda: replica.info("master_link_status") == "up")
        if primaries := SCENES[scene].primaries:
            for number in range(1, primaries):
                other = Server(name, path, workers + options, LOAD_CPU if is_pinned else "")
                stack.callback(other.stop)
                other.call("CLUSTER", "ADDSLOTS", number - 1)
                server.call("CLUSTER", "MEET", "127.0.0.1", other.port)
            server.call("CLUSTER", "ADDSLOTSRANGE", primaries - 1, 16383)
            wait("the cluster", lambda: "cluster_state:ok" in server.call("CLUSTER", "INFO"))
        for _ in range(SCENES[scene].idle):
            stack.enter_context(Line(server.port)).call("PING")
        server.call("FUNCTION", "LOAD", *WORDS["library"])
        for script in SCRIPTS.values():
            server.call("SCRIPT", "LOAD", script)
        yield server, tls_port or server.port


def commands(text: str, connection: int = 0, repetition: int = 0) -> list[list[str | bytes]]:
    """The commands of a part of a row, with the placeholders filled in."""

    def filled(word: str) -> list[str | bytes]:
        if word[0] == "$":
            return WORDS[word[1:]]
        return [f"{connection}:{word[1:]}" if word[0] == "@" else word.replace("$i", str(repetition))]

    return [[part for word in command.split() for part in filled(word)] for command in text.split(";") if command.strip()]


def fixtures_of(row: str) -> str:
    """The commands that build the keys of a row."""
    keys = sorted({word for word in row.replace(";", " ").split() if word[0] == "@"})
    return ";".join(FIXTURES[key[1:]].replace("@", key) for key in keys)


def pipelines(text: str, connection: int, depth: int) -> Iterator[bytes]:
    """The requests of one connection, without end. They are encoded before the measurement."""
    starts = range(0, NUMBERS if "$i" in text else 1, depth)
    batches = [[command for i in range(start, start + depth) for command in commands(text, connection, i)] for start in starts]
    return itertools.cycle([b"".join(map(encode, batch)) for batch in batches])


def measure(server: Server, port: int, scene_name: str, row: str, seconds: float) -> float:
    """Server processor time for one repetition of the row, in µs. With `seconds` of 0 it only tries the row."""
    scene = SCENES[scene_name]
    setup, _, rest = row.rpartition("=>")
    blocking, _, load = rest.rpartition("<-")
    server.call("FLUSHALL")
    with contextlib.ExitStack() as stack:

        def connect(count: int) -> list[Line]:
            return [stack.enter_context(Line(port, scene_name == "TLS")) for _ in range(count)]

        lines, listeners = connect(scene.connections), connect(scene.listeners)
        consumers = connect(scene.connections if blocking else 0)
        for number, line in enumerate(lines):
            line.calls(commands(f"{fixtures_of(row)};{setup}", number))
        for listener in listeners:
            listener.calls(commands(scene.listen))
        # A consumer is always one request ahead, so it is blocked when its element comes.
        waits = [next(pipelines(blocking, number, 1)) for number in range(len(consumers))]
        for consumer, request in zip(consumers, waits, strict=True):
            consumer.send(request)
        requests = [pipelines(load, number, scene.depth) for number in range(scene.connections)]
        replies = len(commands(load)) * scene.depth

        def turn() -> None:
            if scene_name == "new connection":
                for number, line in enumerate(lines):
                    line.close()
                    lines[number] = Line(port)
            for line, request in zip(consumers + lines, waits + [next(each) for each in requests], strict=True):
                line.send(request)
            for line, count in [(line, replies) for line in lines] + [(consumer, 1) for consumer in consumers]:
                for _ in range(count):
                    line.read()
            for listener in listeners:
                check(listener.drain(wait_s=10), f"a listener of {server.name} receives nothing from {row}")

        stack.callback(lambda: [line.close() for line in lines])
        turn()  # The first turn warms up and is not measured.
        turns, before_ns, begun = 0, settled_cpu_ns(server), time.monotonic()
        if not replies:
            # An idle server works by timers, which need a longer look.
            time.sleep(20 * seconds)
            return (settled_cpu_ns(server) - before_ns) / 1000 / (time.monotonic() - begun)
        while time.monotonic() - begun < seconds:
            turn()
            turns += 1
        return (settled_cpu_ns(server) - before_ns) / 1000 / max(1, turns * scene.connections * scene.depth)


def settled_cpu_ns(server: Server) -> int:
    """The kernel updates the time of a thread when that thread goes to sleep, which is a little after its last reply."""
    time.sleep(0.001)
    return server.cpu_ns()
