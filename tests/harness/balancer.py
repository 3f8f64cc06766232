"""HAProxy, as one address for several routers."""

import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from .checks import wait
from .client import TextClient
from .ports import HOST

# Only root has this folder in PATH.
HAPROXY = "/usr/sbin/haproxy"


@contextmanager
def balancer(port: int, servers: Sequence[str], *settings: str) -> Iterator[None]:
    """Gives the connections at `port` to the servers in turn. A server is an address, which its options may follow."""
    lines = ["global", "maxconn 400", "nbthread 1", "listen routers", f"bind {HOST}:{port}", "balance roundrobin", *settings]
    lines += [f"timeout {kind} 1h" for kind in ("connect", "client", "server")]
    lines += [f"server {number} {server}" for number, server in enumerate(servers)]
    with tempfile.NamedTemporaryFile("w", suffix=".cfg") as configuration:
        print(*lines, sep="\n", file=configuration, flush=True)
        with subprocess.Popen([HAPROXY, "-q", "-f", configuration.name]) as process:
            try:
                wait("HAProxy to listen", lambda: TextClient(port)).close()
                yield
            finally:
                process.kill()
