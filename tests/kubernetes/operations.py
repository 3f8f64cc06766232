"""Scenarios in which pods are replaced or fail."""

import ssl
import tempfile
from base64 import b64encode
from pathlib import Path
from urllib.request import Request, urlopen

from commands import run, until
from machines import Machine
from release import Release

from harness import check


def update(release: Release) -> None:
    """With ids as OpenShift gives them."""
    ids = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}
    release.install({"podSecurityContext": ids, "auth": {"metricsPassword": "of Prometheus"}})
    with release.clients.during("rolling update"):
        release.upgrade({"config": {"maxclients": 777}})
    check(release.settings("maxclients") == {"777"}, "the update has not reached all pods")
    release.wait_for_shape()
    for pod in release.pods().values():
        check("shoal_memory_limit_bytes 1073741824" in scrape(pod.address, "of Prometheus"), f"{pod.name} misses its limit")


def tls_without_volumes(release: Release) -> None:
    release.login.tls = issue_certificate(release)
    tls = {"enabled": True, "existingSecret": "certificate", "authClients": True}
    release.install({"shards": 2, "persistence": {"enabled": False}, "tls": tls, "sentinel": {"enabled": True}})
    with release.clients.during("rolling update"):
        release.upgrade({"config": {"maxclients": 777}})
    check(release.settings("maxclients") == {"777"}, "the update has not reached all pods")
    with release.clients.during("to one shard"):
        release.upgrade({"shards": 1, "replicas": 2})
        release.wait_for_shape()
    with release.login.at(release.host, 26379) as sentinel:
        named = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
    check(b".shoal-nodes." in repr(named).encode(), f"Sentinel names no pod: {named!r}")


def pods_fail(release: Release) -> None:
    release.install({})
    with release.clients.during("all pods killed", may_see_errors=True):
        release.kubectl("delete", "pods", "--all", "--grace-period", 1)
        release.wait_for_shape()
    with release.clients.during("a primary loses its volume", may_see_errors=True):
        primary = release.shards()[0].pods[0]
        release.kubectl("delete", "pvc", f"data-{primary}", "--wait=false")
        release.kubectl("delete", "pod", primary, "--grace-period", 1)
        release.wait_for_shape()


def machine_dies(release: Release, machines: list[Machine]) -> None:
    """The Service leads to the dead pods until Kubernetes notices."""
    release.install({})
    primary = release.pods()[release.shards()[0].pods[0]]
    [machine] = [machine for machine in machines if machine.name == primary.machine]
    with release.clients.during("a machine dies", may_see_errors=True):
        machine.crash()
        until("Kubernetes to notice", lambda: not release.pods()[primary.name].is_ready)
    with release.clients.during("the machine is back", may_see_errors=True):
        machine.start()
        release.wait_for_shape()
    with release.clients.during("a machine is drained"):
        run("kubectl", "drain", machine.name, "--delete-emptydir-data", "--force", "--timeout", "300s")
        release.wait_for_shape()
    run("kubectl", "uncordon", machine.name)


def scrape(address: str, password: str) -> str:
    login = b64encode(f"metrics:{password}".encode()).decode()
    with urlopen(Request(f"http://{address}:9121/metrics", headers={"Authorization": f"Basic {login}"}), timeout=10) as page:
        return str(page.read().decode())


def issue_certificate(release: Release) -> ssl.SSLContext:
    """Puts a certificate into the Secret "certificate", and gives the context of a client that shows it too."""
    names = f"subjectAltName=DNS:{release.host},DNS:*.shoal-nodes.{release.namespace}.svc.cluster.local"
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    with tempfile.TemporaryDirectory() as folder:
        ca, ca_key, certificate, key = (Path(folder, name) for name in ("ca.crt", "ca.key", "tls.crt", "tls.key"))
        run(*request, "-subj", "/CN=authority", "-out", ca, "-keyout", ca_key)
        signed = ["-CA", ca, "-CAkey", ca_key, "-addext", names, "-addext", "basicConstraints=CA:FALSE"]
        run(*request, *signed, "-subj", "/CN=shoal", "-out", certificate, "-keyout", key)
        release.create("Secret", "certificate", {file.name: file.read_text() for file in (ca, certificate, key)})
        context = ssl.create_default_context(cafile=ca)
        context.load_cert_chain(certificate, key)
    return context
