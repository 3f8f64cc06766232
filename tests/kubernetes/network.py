"""The network of the containers: a bridge, a namespace for each, and a name server. It has no way out."""

import ipaddress
import socket
import struct
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

from harness import check, raise_loopback

GATEWAY = "10.77.0.1"
RESOLVER_FILES = {
    "resolv.conf": f"nameserver {GATEWAY}\n",
    "nsswitch.conf": "hosts: files dns\n",
    "hosts": "127.0.0.1 localhost\n",
}


def run(*command: str | Path, stdin: str = "") -> str:
    """The output of a command that must succeed."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    check(done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


class Network:
    """Takes over the network and mount namespaces of this process, which must be new."""

    def __init__(self, folder: Path) -> None:
        self.resolve: Callable[[str], list[str]] = lambda _: []
        self._last = ipaddress.ip_address(GATEWAY)
        raise_loopback()
        for name, text in RESOLVER_FILES.items():
            (folder / name).write_text(text)
            run("mount", "--bind", folder / name, f"/etc/{name}")
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
        # Without an address of its own, a bridge changes it when ports come and go.
        _ip("link add name pods address 02:00:00:00:00:01 up type bridge", f"address add {GATEWAY}/16 dev pods")
        self._names = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._names.bind((GATEWAY, 53))
        threading.Thread(target=self._serve_names, daemon=True).start()

    def add_host(self) -> str:
        """An address that nobody had before. It is also the name of its namespace."""
        self._last += 1
        ip = str(self._last)
        _ip(f"netns add {ip}", f"link add name v{ip} master pods up type veth peer name eth0 netns {ip}")
        run("ip", "-n", ip, "-batch", "-", stdin=f"address add {ip}/16 dev eth0\nlink set eth0 up\nlink set lo up\n")
        return ip

    def remove_host(self, ip: str) -> None:
        """Packets to this address get no answer from now on."""
        _ip(f"link delete v{ip}", f"netns delete {ip}")

    def _serve_names(self) -> None:
        while True:
            query, sender = self._names.recvfrom(512)
            self._names.sendto(self._answer(query), sender)

    def _answer(self, query: bytes) -> bytes:
        """RFC 1035, section 4.1, for records of type A."""
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        found = self.resolve(".".join(labels))
        records = found if query[at + 1 : at + 3] == b"\0\1" else []
        head = query[:2] + struct.pack("!5H", 0x8580 if found else 0x8583, 1, len(records), 0, 0)
        record = struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4)
        return head + query[12 : at + 5] + b"".join(record + socket.inet_aton(ip) for ip in records)


def _ip(*lines: str) -> None:
    run("ip", "-batch", "-", stdin="\n".join(lines) + "\n")
