"""Two shards of three nodes with the settings of docs/production.md, a balancer for their routers, and a store for the backup."""

import os
import ssl
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import BINARIES, Failure, Server, check, free_port, start_together, wait
from harness.balancer import balancer
from harness.certificates import make_certificate
from harness.minio import KEYS, Minio, minio_program
from harness.ports import HOST
from harness.resp import Word

SHARDS, COPIES = 2, 3
# The earlier server is not optimised, and must keep its lease on a busy machine.
NODE_TIMEOUT_S = 3
TOOL_S = 300
DIRECTIVES: dict[str, Word] = {
    "cluster-enabled": "yes",
    "cluster-node-timeout": 1000 * NODE_TIMEOUT_S,
    # Each shard keeps its nodes, so that one of them can be spared.
    "cluster-allow-replica-migration": "no",
    "durability": "in-sync",
    "min-in-sync": 2,
    "appendonly": "yes",
    # Files are rewritten and bases are taken several times within the hour.
    "auto-aof-rewrite-min-size": "8mb",
    "backup-base-every": 300,
    "maxmemory": "256mb",
    "workers": 2,
    "tls-cluster": "yes",
    "tls-replication": "yes",
    "tls-router": "yes",
    "tls-http": "yes",
}


class Deployment:
    """Applications connect to `port`, and trust `certificate`. The nodes run the link `program`."""

    def __init__(self, folder: Path, store: Minio, earlier: Path) -> None:
        self.folder, self.port, self.place = folder, free_port(), store.place("day")
        self.program, self.certificate = folder / "shoal-server", folder / "node.crt"
        key, backup_key = folder / "node.key", folder / "backup.key"
        make_certificate(self.certificate, key)
        backup_key.write_text(os.urandom(32).hex())
        self.install(earlier)
        self.tls = ssl.create_default_context(cafile=self.certificate)
        self._store_options = ["--key-file", str(backup_key), "--ca-file", str(store.certificate)]
        self._directives: dict[str, Word] = {
            "tls-cert-file": str(self.certificate),
            "tls-key-file": str(key),
            "tls-ca-cert-file": str(self.certificate),
            "tls-auth-clients": "no",
            "backup-key-file": str(backup_key),
            "backup-ca-file": str(store.certificate),
        }
        self.nodes = [self._node() for _ in range(SHARDS * COPIES)]

    def _node(self) -> Server:
        backup: dict[str, Word] = {"backup-to": self.place, "restore-from": self.place}
        return self.server(DIRECTIVES | backup | {"router-port": free_port(), "http-port": free_port()})

    def server(self, directives: dict[str, Word]) -> Server:
        """A server of the installed program, with TLS and the keys to the backup. It is not started."""
        words = [word for name, value in (self._directives | directives).items() for word in (f"--{name}", value)]
        server = Server(str(self.program), *words, tls=self.tls)
        server.environment = KEYS
        return server

    def install(self, program: Path) -> None:
        self.program.unlink(missing_ok=True)
        self.program.symlink_to(program)

    def address(self, node: Server | None = None) -> str:
        """Of that node, or of any that runs."""
        return f"{HOST}:{(node or next(filter(Server.is_running, self.nodes))).port}"

    def shards(self) -> list[list[Server]]:
        """The nodes of each shard, its primary first."""
        primaries = [node for node in self.nodes if node.info("role") == "master"]
        return [[it, *(node for node in self.nodes if node.info("master_port") == str(it.port))] for it in primaries]

    def wait_whole(self) -> None:
        """Waits until an operator could stop the next node."""
        ended = [f"{node.port}: {node.last_words()}" for node in self.nodes if not node.is_running()]
        check(not ended, f"nodes have ended: {ended}")

        def is_whole() -> bool:
            done = self.try_tool("cluster", "check", self.address(), "--strict")
            states = [node.info("backup_state") for node in self.nodes]
            if done.returncode != 0 or set(states) != {"ok"}:
                raise RuntimeError(f"backup_state is {states}, and the check says: {done.stdout}{done.stderr}")
            return True

        wait("the cluster to be whole", is_whole, TOOL_S, poll_s=0.5)

    def tool(self, *words: Word) -> str:
        """What shoal-cli prints for a command that has to succeed."""
        done = self.try_tool(*words)
        check(done.returncode == 0, f"shoal-cli {' '.join(map(str, words))}: {done.stdout}{done.stderr}")
        return done.stdout

    def try_tool(self, *words: Word) -> subprocess.CompletedProcess[str]:
        command = [f"{BINARIES}/shoal-cli", "--tls", "--cacert", str(self.certificate), *map(str, words)]
        command += self._store_options if words[0] == "backup" else []
        return subprocess.run(command, env=os.environ | KEYS, capture_output=True, text=True, timeout=TOOL_S, check=False)


def port_of(node: Server, directive: str) -> int:
    return int(node.command[node.command.index(f"--{directive}") + 1])


@contextmanager
def deployed(earlier: Path) -> Iterator[Deployment]:
    """After a failure the files and logs of the nodes are kept."""
    if not (minio := minio_program()):
        raise Failure("MinIO is missing")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shoal-day-")))
        deployment = Deployment(folder, stack.enter_context(Minio(minio, has_tls=True)), earlier)
        nodes, has_failed = deployment.nodes, True
        try:
            start_together(nodes)
            deployment.tool("cluster", "create", *map(deployment.address, nodes), "--replicas", COPIES - 1, "--yes")
            deployment.wait_whole()
            routers = [f"{HOST}:{port_of(node, 'router-port')} check port {port_of(node, 'http-port')}" for node in nodes]
            checks = f"default-server check-ssl ca-file {deployment.certificate} inter 500 rise 1 fall 1"
            with balancer(deployment.port, routers, "option httpchk GET /ready", "option redispatch 1", checks):
                yield deployment
            has_failed = False
        finally:
            for node in nodes:
                node.remove(is_kept=has_failed)
