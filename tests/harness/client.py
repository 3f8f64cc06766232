"""A connection to a server, with replies as bytes or as text."""

import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from typing import Generic, Self, TypeVar

from .checks import PATIENCE_S
from .ports import HOST
from .resp import Reply, TextReply, Word, as_text, encode, read_reply

R = TypeVar("R")


class Connection(ABC, Generic[R]):
    """Sends commands and reads replies of type `R`. A reply that takes longer than `reply_s` raises `TimeoutError`."""

    def __init__(self, port: int, reply_s: float = PATIENCE_S, host: str = HOST, tls: ssl.SSLContext | None = None) -> None:
        self._socket = socket.create_connection((host, port), reply_s)
        if tls:
            self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        self._stream = self._socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def call(self, *words: Word) -> R:
        return self.calls([words])[0]

    def calls(self, commands: Sequence[Iterable[Word]]) -> list[R]:
        """A pipeline: sends all commands, then reads all replies."""
        self.send_only(commands)
        return [self.read() for _ in commands]

    def send_only(self, commands: Sequence[Iterable[Word]]) -> None:
        """Sends commands, and does not wait for their replies."""
        self._socket.sendall(b"".join(map(encode, commands)))

    @abstractmethod
    def read(self) -> R:
        """The next reply or pushed message."""

    def close(self) -> None:
        self._stream.close()
        self._socket.close()


class Client(Connection[Reply]):
    """For comparing replies: strings are bytes, and an error reply is returned as an `Error`."""

    def read(self) -> Reply:
        return read_reply(self._stream)


class TextClient(Connection[TextReply]):
    """For operating a server: strings are text, and an error reply raises `RuntimeError`."""

    def read(self) -> TextReply:
        return as_text(read_reply(self._stream))

    def info(self, field: str) -> str | None:
        """A field of INFO, or None if the server has no such field."""
        lines = str(self.call("INFO", "everything")).split("\r\n")
        return next((line.split(":", 1)[1] for line in lines if line.startswith(field + ":")), None)
