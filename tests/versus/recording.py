"""Records the traffic between a program and a server, for `load replay`, whose source has the format.

The relay passes on one request at a time, and waits for its replies unless it may block.
So a replay in the same order finds the same data.
"""

import contextlib
import io
import select
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field

from harness import encode
from harness.ports import HOST
from harness.resp import Error, Reply, read_reply

BLOCKING = {b"BLPOP", b"BRPOP", b"BLMOVE", b"BRPOPLPUSH", b"BLMPOP", b"BZPOPMIN", b"BZPOPMAX", b"BZMPOP", b"XREAD", b"XREADGROUP"}
# These are replayed as PING: the replay chooses the database, and a closed connection would end it.
LEFT_OUT = {b"SELECT", b"QUIT"}
CHUNK_BYTES = 1 << 20


@dataclass
class Recording:
    port: int
    steps: list[bytes] = field(default_factory=list)
    errors: int = 0


@dataclass
class Side:
    """One end of a connection."""

    socket: socket.socket
    unparsed: bytes = b""

    def receive(self) -> tuple[bytes, list[Reply]] | None:
        """The whole messages that have come, as bytes and parsed. None: the connection was closed."""
        try:
            chunk = self.socket.recv(CHUNK_BYTES)
        except ConnectionResetError:
            return None
        if not chunk:
            return None
        data, messages, end = self.unparsed + chunk, [], 0
        stream = io.BytesIO(data)
        with contextlib.suppress(RuntimeError):
            while True:
                messages.append(read_reply(stream))
                end = stream.tell()
        self.unparsed = data[end:]
        return data[:end], messages


@dataclass
class Connection:
    number: int
    program: Side
    server: Side
    # Commands that have no reply yet.
    unanswered: int = 0


class Relay:
    def __init__(self, listener: socket.socket, server_port: int) -> None:
        self.listener, self.server_port = listener, server_port
        self.recording = Recording(listener.getsockname()[1])
        self.connections: dict[socket.socket, Connection] = {}
        self.opened = 0

    def run(self, stop: socket.socket) -> None:
        while stop not in (ready := select.select([stop, self.listener, *self.connections], [], [])[0]):
            for each in ready:
                if each is self.listener:
                    self.open()
                elif connection := self.connections.get(each):
                    if each is connection.program.socket:
                        self.pass_requests(connection)
                    elif select.select([each], [], [], 0)[0]:
                        self.pass_replies(connection)
        for each in self.connections:
            each.close()

    def note(self, step: str, connection: Connection, *more: bytes | int) -> None:
        self.recording.steps.append(encode([step, connection.number, *more]))

    def open(self) -> None:
        sockets = self.listener.accept()[0], socket.create_connection((HOST, self.server_port))
        connection = Connection(self.opened, Side(sockets[0]), Side(sockets[1]))
        self.opened += 1
        for each in sockets:
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.connections[each] = connection
        self.note("open", connection)

    def close(self, connection: Connection) -> None:
        for side in connection.program, connection.server:
            del self.connections[side.socket]
            side.socket.close()
        self.note("close", connection)

    def pass_requests(self, connection: Connection) -> None:
        if not (received := connection.program.receive()):
            return self.close(connection)
        data, commands = received
        names = [command[0].upper() for command in commands if isinstance(command, list) and isinstance(command[0], bytes)]
        connection.server.socket.sendall(data)
        if names:
            self.note("send", connection, data if LEFT_OUT.isdisjoint(names) else encode(["PING"]) * len(names))
        connection.unanswered += len(names)
        while connection.unanswered > 0 and BLOCKING.isdisjoint(names) and connection.server.socket in self.connections:
            self.pass_replies(connection)

    def pass_replies(self, connection: Connection) -> None:
        if not (received := connection.server.receive()):
            return self.close(connection)
        data, replies = received
        self.note("await", connection, len(replies))
        self.recording.errors += sum(isinstance(reply, Error) for reply in replies)
        connection.unanswered = max(0, connection.unanswered - len(replies))
        with contextlib.suppress(ConnectionError):
            connection.program.socket.sendall(data)


@contextlib.contextmanager
def recording(server_port: int) -> Iterator[Recording]:
    """Records what programs send to its port. It is complete after the `with`."""
    stop, stopped = socket.socketpair()
    with socket.create_server((HOST, 0)) as listener, stop, stopped:
        relay = Relay(listener, server_port)
        thread = threading.Thread(target=relay.run, args=(stopped,))
        thread.start()
        try:
            yield relay.recording
        finally:
            stop.send(b".")
            thread.join()
