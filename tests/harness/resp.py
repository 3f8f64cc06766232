"""RESP2 and RESP3: writes commands and reads replies."""

from collections.abc import Iterable
from typing import IO, TypeAlias

Word: TypeAlias = bytes | str | int | float
Reply: TypeAlias = "bytes | int | float | list[Reply] | dict[Reply, Reply] | None"
TextReply: TypeAlias = "str | int | float | list[TextReply] | dict[TextReply, TextReply] | None"

CLOSED = "the connection was closed"


class Error(bytes):
    """An error reply."""


def encode(words: Iterable[Word]) -> bytes:
    """A command as an array of bulk strings."""
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)


def read_reply(stream: IO[bytes]) -> Reply:
    """The next reply. Strings are bytes, and an error reply is an `Error`. Raises `RuntimeError` if the stream ends."""
    line = stream.readline()
    if not line.endswith(b"\r\n"):
        raise RuntimeError(CLOSED)
    kind, rest = line[:1], line[1:-2]
    match kind:
        case b"$" | b"=":
            return None if rest == b"-1" else _read_string(stream, int(rest))
        case b"*" | b"~" | b">":
            return None if rest == b"-1" else [read_reply(stream) for _ in range(int(rest))]
        case b"%":
            return {read_reply(stream): read_reply(stream) for _ in range(int(rest))}
        case b"+":
            return rest
        case b"-":
            return Error(rest)
        case b":":
            return int(rest)
        case b",":
            return float(rest)
        case b"#":
            return rest == b"t"
        case b"_":
            return None
    raise ValueError(f"no reply begins with {line[:80]!r}")


def _read_string(stream: IO[bytes], length: int) -> bytes:
    with_end = stream.read(length + 2)
    if len(with_end) < length + 2:
        raise RuntimeError(CLOSED)
    return with_end[:-2]


def as_text(reply: Reply) -> TextReply:
    """The reply with its strings decoded as Latin-1, which keeps every byte. Raises an error reply as `RuntimeError`."""
    if isinstance(reply, Error):
        raise RuntimeError(reply.decode("latin1"))
    if isinstance(reply, bytes):
        return reply.decode("latin1")
    if isinstance(reply, list):
        return [as_text(item) for item in reply]
    if isinstance(reply, dict):
        return {as_text(name): as_text(value) for name, value in reply.items()}
    return reply
