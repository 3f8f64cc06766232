"""Free ports of 127.0.0.1."""

import os
import socket
import threading
from collections import deque

from .checks import Failure

HOST = "127.0.0.1"
BUS_OFFSET = 10_000
# These ports and their bus ports are below Linux's ephemeral range, which begins at 32768. So no outgoing connection takes
# the port of a server while that server restarts.
PORTS = range(20_000, 32_768 - BUS_OFFSET)

_lock = threading.Lock()
_next_ports = deque(PORTS)
# Scripts that run at the same time begin at different ports.
_next_ports.rotate(int.from_bytes(os.urandom(2), "big"))


def is_free(port: int) -> bool:
    """Whether a server could listen at the port now."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
        return True


def free_port() -> int:
    """A free port whose bus port is free too. A process gets the same port again only after all the others."""
    with _lock:
        for _ in PORTS:
            _next_ports.rotate(-1)
            port = _next_ports[0]
            if is_free(port) and is_free(port + BUS_OFFSET):
                return port
    raise Failure(f"no port from {PORTS[0]} to {PORTS[-1]} is free")


def free_ports(count: int) -> list[int]:
    """Several different ports, as `free_port` chooses them."""
    return [free_port() for _ in range(count)]
