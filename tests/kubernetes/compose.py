"""Runs packaging/compose.yaml with Docker Compose on podman, and uses it from the host."""

import os
from base64 import b64encode
from collections.abc import Callable
from functools import partial
from pathlib import Path
from urllib.request import Request, urlopen

from chart import PASSWORD
from commands import run, until
from machines import Machine
from writer import Clients, Login

from harness import ROOT, check

HOST, ROUTER_PORT, HTTP_PORT = "127.0.0.1", 6379, 9121
NODES = 6
# Without CAP_SYS_RESOURCE the engine cannot raise limits. Without systemd it has no journal.
CONTAINERS_CONF = """[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
[network]
network_backend = "netavark"
network_config_dir = "/var/lib/networks"
"""


def down_and_up(work: Path, images: Path) -> None:
    socket = f"unix://{work}/podman.sock"
    (work / "containers.conf").write_text(CONTAINERS_CONF)
    service = ["env", f"CONTAINERS_CONF={work}/containers.conf", "podman", "system", "service", "--time", 0, socket]
    machine = Machine(work, "podman", service)
    os.environ.update(DOCKER_HOST=socket, DOCKER_CONFIG=f"{work}/docker", SHOAL_IMAGE="localhost/shoal:test")
    os.environ.update(SHOAL_PASSWORD=PASSWORD, SHOAL_CLUSTER_SECRET="of nodes")
    podman, compose = (
        partial(run, "podman", "--url", socket),
        partial(run, "docker-compose", "-f", f"{ROOT}/packaging/compose.yaml"),
    )

    def up() -> None:
        compose("up", "--detach")
        # Without systemd nobody runs the health checks.
        for number in range(1, NODES + 1):
            until(f"node {number} to be healthy", partial(_succeeds, podman, "healthcheck", "run", f"shoal-node-{number}-1"), 90)

    machine.start()
    try:
        until("podman", lambda: podman("version"), 30)
        podman("load", "--input", images / "shoal.tar")
        up()
        check("shoal_memory_limit_bytes 1073741824" in _get("/metrics"), "the metrics do not show the container's limit")
        check("<html" in _get("/").lower(), "there is no page")
        clients = Clients("compose", HOST, [ROUTER_PORT], Login(PASSWORD))
        with clients.during("down and up", may_see_errors=True):
            compose("down")
            up()
        compose("down", "--volumes")
    finally:
        machine.crash()


def _succeeds(program: Callable[..., str], *words: str) -> bool:
    program(*words)
    return True


def _get(path: str) -> str:
    login = b64encode(f"default:{PASSWORD}".encode()).decode()
    with urlopen(Request(f"http://{HOST}:{HTTP_PORT}{path}", headers={"Authorization": f"Basic {login}"}), timeout=10) as page:
        return str(page.read().decode())
