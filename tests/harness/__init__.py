"""What the Python checks and benchmarks share: paths, ports, servers, a client, clusters and peers.

Each folder of scripts has a symbolic link to this package. Python finds it there, so a script needs no install step. The
package uses the standard library alone, and talks to 127.0.0.1 unless a script has a network of its own.
"""

from .checks import PATIENCE_S, Failure, check, wait
from .client import Client, TextClient
from .cluster import Cluster
from .network import raise_loopback
from .paths import BINARIES, ROOT, SERVER, TARGET
from .ports import free_port, free_ports, is_free
from .resp import Error, encode
from .server import Server, start_together
from .skips import skip

__all__ = [
    "BINARIES",
    "PATIENCE_S",
    "ROOT",
    "SERVER",
    "TARGET",
    "Client",
    "Cluster",
    "Error",
    "Failure",
    "Server",
    "TextClient",
    "check",
    "encode",
    "free_port",
    "free_ports",
    "is_free",
    "raise_loopback",
    "skip",
    "start_together",
    "wait",
]
