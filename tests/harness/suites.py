"""For the checks that run the test suites of client libraries: their sources, a network of their own, and clusters."""

import os
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from .balancer import balancer
from .checks import check, wait
from .cluster import Cluster
from .ports import HOST, free_port
from .resp import Word
from .server import Server
from .skips import skip

DEBIAN = "trixie"
DEBIAN_KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"
# Redis's default. No node fails here, and a busy machine must not make it seem so.
NODE_TIMEOUT_MS = 15_000


def run(*command: object, cwd: str | None = None, **variables: str) -> str:
    """Runs a command that has to succeed, with more environment variables. Returns what it printed."""
    words = list(map(str, command))
    done = subprocess.run(
        words, cwd=cwd, env=os.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    check(done.returncode == 0, f"{' '.join(words)}: {done.stdout[-2000:]}")
    return done.stdout


def debian_source(folder: str, package: str, version: str = "*") -> str:
    """Fetches a source package of Debian into an empty folder. Returns the authors' source, without Debian's patches."""
    os.makedirs(f"{folder}/lists/partial")
    Path(folder, "sources").write_text(f"deb-src [signed-by={DEBIAN_KEYS}] {_debian_mirror()} {DEBIAN} main\n")
    apt = ["apt-get", "-qq", "-o", f"Dir::Etc::sourcelist={folder}/sources", "-o", "Dir::Etc::sourceparts=-"]
    apt += ["-o", f"Dir::State::lists={folder}/lists", "-o", f"Dir::Cache={folder}"]
    run(*apt, "update")
    run(*apt, "source", "--download-only", package, cwd=folder)
    return unpack(folder, f"{package}_{version}.orig.tar.?z")


def _debian_mirror() -> str:
    """The mirror that the machine takes its own packages from."""
    mirrors = run("apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)", "Component: main").split()
    mirrors = [mirror for mirror in mirrors if mirror.endswith("/debian/")]
    check(mirrors, "apt knows no mirror of Debian")
    return mirrors[0]


def unpack(folder: str, pattern: str) -> str:
    """Unpacks the one archive in the folder that has such a name. Returns the one folder that it holds."""
    archives = list(Path(folder).glob(pattern))
    check(len(archives) == 1, f"{len(archives)} archives are named {pattern}")
    with tarfile.open(archives[0]) as tar:
        tar.extractall(f"{folder}/source", filter="data")
    [source] = Path(folder, "source").glob("*")
    return str(source)


def own_network() -> list[str] | None:
    """The words that start a command in a new network namespace, or None if the check is skipped."""
    unshare = ["unshare", *([] if os.geteuid() == 0 else ["--map-root-user"]), "--net"]
    if subprocess.run([*unshare, "true"], check=False).returncode != 0:
        skip("a network namespace", "there is no right to make one")
        return None
    return unshare


class Router:
    """The router of a new cluster of three shards with 16 databases. `with` starts the cluster, and ends it."""

    def __init__(self, port: int | None = None) -> None:
        self.cluster = Cluster(3, ["--cluster-databases", 16], NODE_TIMEOUT_MS)
        self.port = port or free_port()

    def __enter__(self) -> Self:
        self.cluster.__enter__()
        try:
            self.cluster.create(0)
            self.cluster.nodes[0].call("CONFIG", "SET", "router-port", self.port)
        except BaseException as error:
            self.cluster.__exit__(type(error))
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.cluster.__exit__(kind)

    def is_running(self) -> bool:
        return self.cluster.running() == self.cluster.nodes


@contextmanager
def former_primary(port: int, *options: Word) -> Iterator[Server]:
    """The node at `port` was the primary of one shard, and is a replica after a planned failover."""
    with _one_shard(port, *options) as cluster:
        old, new, _ = cluster.nodes
        check(cluster.primaries() == [old], "the first node is not the primary")
        new.call("CLUSTER", "FAILOVER")
        wait("the failover", lambda: cluster.primaries() == [new])
        cluster.wait_ok()
        yield old


@contextmanager
def balanced_routers(port: int, *options: Word) -> Iterator[Server]:
    """HAProxy at `port` gives connections to the three routers of one shard in turn. Yields the primary."""
    with _one_shard(free_port(), *options) as cluster:
        routers = [f"{HOST}:{cluster.open_router(node)}" for node in cluster.nodes]
        with balancer(port, routers):
            yield cluster.nodes[0]


@contextmanager
def _one_shard(port: int, *options: Word) -> Iterator[Cluster]:
    """Three nodes with `port-face plain`, the first at `port`. They share users, since tests create theirs at one node."""
    cluster = Cluster(3, ["--port-face", "plain", "--cluster-secret", "tests may set a password", *options], NODE_TIMEOUT_MS)
    first = cluster.nodes[0]
    first.port = first.command[first.command.index("--port") + 1] = port
    with cluster:
        cluster.create_shards(1)
        wait("shared users", lambda: first.call("CONFIG", "SET", "cluster-share-users-and-functions", "yes"))
        yield cluster
        check(cluster.running() == cluster.nodes, "a node has ended")
