"""What happens to a cluster in containers, and what must hold afterwards."""

import base64
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from chart import REQUIRED, Object
from compose import Compose
from container import Engine
from pod import Pod
from release import Release
from writer import Writer, log_in

from harness import check, wait

PORT, ROUTER_PORT, SLOTS = 6379, 6380, 16384
VALUES: Object = {
    "auth": REQUIRED["auth"] | {"metricsPassword": "of Prometheus"},
    "podMonitor": {"enabled": True},
    "preStopSeconds": 0,
    "config": {"workers": 1},
}
UPDATE: Object = {"config": VALUES["config"] | {"maxclients": 777}}


class Clients:
    """A cluster client and a client of the router."""

    def __init__(self, host: str, tls: ssl.SSLContext | None) -> None:
        self.host, self.tls = host, tls
        self.writers = [Writer(host, port, tls) for port in (PORT, ROUTER_PORT)]

    @contextmanager
    def during(self, scenario: str, may_see_errors: bool = False) -> Iterator[None]:
        with self.writers[0], self.writers[1]:
            began = time.monotonic()
            yield
        gaps = ", through the router ".join(f"{writer.longest_gap_s:.2f} s" for writer in self.writers)
        count = sum(writer.count for writer in self.writers)
        with log_in(self.host, ROUTER_PORT, self.tls) as router:
            for writer in self.writers:
                writer.verify(router)
        print(f"  {scenario}: took {time.monotonic() - began:.1f} s; without service {gaps}; all {count} writes are there")
        errors = [dict(writer.errors) for writer in self.writers]
        check(may_see_errors or not any(errors), f"{scenario}: clients got errors: {errors}")


def with_volumes(engine: Engine, helm: str) -> None:
    release = Release(engine, helm, "store", has_zones=True)
    clients = install(release, {})
    roll(release, clients)
    with clients.during("all pods deleted", may_see_errors=True):
        release.delete(list(release.pods))
    wait_for_shape(release, 3)
    with clients.during("a primary loses its machine and volume", may_see_errors=True):
        ordinal = next(ordinal for ordinal, pod in release.pods.items() if ask(release, pod, "ROLE")[0] == b"master")
        release.pods.pop(ordinal).vanish()
        del release.claims[ordinal]
        release.reconcile()
        wait_for_shape(release, 3)
    with clients.during("one more shard"):
        before = set(release.pods.values())
        release.upgrade({"shards": 4})
        check(before < set(release.pods.values()), "growing has restarted pods")
        wait_for_shape(release, 4)
    tool = release.pods[0].container.execute("shoal-cli", "cluster", "check", f"127.0.0.1:{PORT}")
    check(tool.returncode == 0, f"cluster check: {tool.stdout}{tool.stderr}")
    release.uninstall()


def without_volumes(engine: Engine, helm: str) -> None:
    """Also with TLS, under another user id, and where pods are not told their zone."""
    release = Release(engine, helm, "cache", has_zones=False)
    values = {
        "persistence": {"enabled": False},
        "tls": {"enabled": True, "issuerRef": {"name": "issuer"}, "authClients": True},
        "sentinel": {"enabled": True},
        "podSecurityContext": {"runAsUser": 54321, "runAsGroup": 54322, "fsGroup": 54322},
    }
    roll(release, install(release, values))
    with log_in(release.host, release.pods[0].ports["sentinel"], release.tls) as sentinel:
        named: Any = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
    log_in(named[0].decode(), int(named[1]), release.tls).close()
    release.uninstall()


def with_compose(engine: Engine, program: str) -> None:
    compose = Compose(engine, program)
    compose.up()
    with Clients("shoal", None).during("down and up", may_see_errors=True):
        compose.down()
        compose.up()
    for container in compose.containers:
        container.vanish()


def install(release: Release, values: Object) -> Clients:
    began = time.monotonic()
    release.upgrade(VALUES | values)
    print(f"  install: all pods are ready after {time.monotonic() - began:.1f} s")
    wait_for_shape(release, 3)
    for pod in release.pods.values():
        for kind in ("StatefulSet", "PodDisruptionBudget", "PodMonitor"):
            check(pod.matches(release.spec(kind)["selector"]["matchLabels"]), f"the {kind} misses {pod.name}")
        for port in (port for service in release.all("Service") for port in service["spec"]["ports"]):
            check(pod.ports[port["targetPort"]] == port["port"], f"{port} leads to another port")
        scrape(release, pod)
    return Clients(release.host, release.tls)


def roll(release: Release, clients: Clients) -> None:
    with clients.during("rolling update"):
        release.upgrade(UPDATE)
    wait_for_shape(release, 3)
    for pod in release.pods.values():
        check(ask(release, pod, "CONFIG", "GET", "maxclients")[1] == b"777", f"{pod.name} was not updated")
        scrape(release, pod)


def scrape(release: Release, pod: Pod) -> None:
    [endpoint] = release.spec("PodMonitor")["podMetricsEndpoints"]
    login = ":".join(release.secret(endpoint["basicAuth"][part]) for part in ("username", "password"))
    status, text = pod.get(endpoint, 10, {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}, release.tls)
    check(status == 200 and "shoal_memory_limit_bytes" in text, f"the scrape of {pod.name}: {status} {text[:200]}")


def ask(release: Release, pod: Pod, *words: str) -> Any:
    with log_in(f"{pod.name}.{release.host.replace('.', '-nodes.', 1)}", PORT, release.tls) as client:
        return client.call(*words)


def wait_for_shape(release: Release, count: int) -> None:
    """So many even shards, each with two copies in two zones, and no member but the pods."""

    def fields(words: list[Any]) -> dict[bytes, Any]:
        return dict(zip(words[::2], words[1::2], strict=True))

    def holds() -> bool:
        shards = [fields(shard) for shard in ask(release, release.pods[0], "CLUSTER", "SHARDS")]
        sizes = [sum(end + 1 for end in shard[b"slots"][1::2]) - sum(shard[b"slots"][::2]) for shard in shards]
        nodes = [[fields(node) for node in shard[b"nodes"]] for shard in shards]
        zones = [{node[b"availability-zone"] for node in copies if node[b"health"] == b"online"} for copies in nodes]
        addresses = sorted(node[b"ip"].decode() for copies in nodes for node in copies)
        is_even = all(abs(size - SLOTS / count) < count for size in sizes)
        if is_even and all(len(each) == 2 for each in zones) and addresses == sorted(pod.ip for pod in release.pods.values()):
            return True
        raise RuntimeError(f"slots {sizes}, zones {zones}, members {addresses}")

    wait(f"{count} whole shards", holds)
