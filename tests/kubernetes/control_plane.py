"""Starts a real Kubernetes: etcd, API server, controllers, scheduler, kube-proxy, CoreDNS and three machines.

The caller has its own namespaces for network, mounts and processes. The network has no link to anything else, so ports are fixed.
"""

import json
import os
import secrets
import subprocess
from pathlib import Path

from commands import Object, run, until
from machines import DNS, NUMBERS, Machine, node

SERVICES, PODS = "10.96.0.0/16", "10.244.0.0/16"
# A claim that was deleted does not give its volume back.
VOLUMES = 120
# As kubeadm's, with its cache of 30 s, but it forwards nothing.
COREFILE = """.:53 {{
    bind {dns}
    errors
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {config} test
        pods insecure
        ttl 30
    }}
    cache 30
    loadbalance
}}
"""
API_SERVER = f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 10.240.0.1
    --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC
    --service-cluster-ip-range {SERVICES} --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
    --service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP
    --endpoint-reconciler-type none --feature-gates PodTopologyLabelsAdmission=true"""
CONTROLLERS = """kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0
    --service-account-private-key-file accounts.key --root-ca-file api.crt"""
SCHEDULER = "kube-scheduler --kubeconfig config --leader-elect=false --secure-port 0"
# The zeros keep it from changing settings of the whole kernel.
PROXY = f"""kube-proxy --kubeconfig config --hostname-override m1 --cluster-cidr {PODS} --oom-score-adj 0
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0"""


def start(work: Path, images: Path) -> list[Machine]:
    """Afterwards kubectl and helm reach it, and this process resolves the names of Services."""
    _make_network(work)
    _make_credentials(work)
    _spawn(work, "etcd --data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379")
    _spawn(work, API_SERVER)
    until("the API server", lambda: run("kubectl", "get", "--raw", "/readyz"))
    (work / "Corefile").write_text(COREFILE.format(dns=DNS, config=work / "config"))
    machines = [node(work, images, number) for number in NUMBERS]
    for machine in machines:
        machine.start()
    for command in (CONTROLLERS, SCHEDULER, "coredns -conf Corefile", PROXY):
        _spawn(work, command)
    run("kubectl", "create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": _storage(work)}))
    until("the machines", lambda: run("kubectl", "get", "nodes").split().count("Ready") == len(machines))
    return machines


def _make_network(work: Path) -> None:
    for address in (DNS, *(f"10.240.0.{number}" for number in NUMBERS)):
        run("ip", "address", "add", f"{address}/32", "dev", "lo")
    run("ip", "route", "add", "blackhole", PODS)
    run("ip", "route", "add", SERVICES, "dev", "lo", "src", "10.240.0.1")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    (work / "resolv.conf").write_text(f"nameserver {DNS}\n")
    run("mount", "--bind", work / "resolv.conf", "/etc/resolv.conf")


def _make_credentials(work: Path) -> None:
    run("openssl", "genrsa", "-out", work / "accounts.key", 2048)
    subject = ["-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1"]
    run(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        work / "api.key",
        "-out",
        work / "api.crt",
        *subject,
    )
    token = secrets.token_hex(16)
    (work / "tokens").write_text(f"{token},admin,1,system:masters\n")
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "clusters": [
            {"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": f"{work}/api.crt"}}
        ],
    }
    (work / "config").touch(0o600)
    (work / "config").write_text(json.dumps(config))
    os.environ["KUBECONFIG"] = f"{work}/config"
    os.environ.update(dict.fromkeys(("KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME"), f"{work}/cache"))


def _spawn(work: Path, command: str) -> None:
    words = command.split()
    with (work / f"{words[0]}.log").open("w") as log:
        subprocess.Popen(words, cwd=work, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def _storage(work: Path) -> list[Object]:
    """Volumes are folders that any machine may mount, as those of a network. They have no size and no zone."""
    objects: list[Object] = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "allowVolumeExpansion": True,
        }
    ]
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    for number in range(VOLUMES):
        folder = work / "volumes" / str(number)
        (folder / "lost+found").mkdir(parents=True)
        spec = {
            "storageClassName": "standard",
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        objects.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"v{number}"}, "spec": spec})
    return objects
