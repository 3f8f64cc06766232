"""Scenarios for what an operator adds to a release, and for the steps of docs/kubernetes.md."""

import json
import os
import tempfile

from chart import PASSWORD
from commands import Object, refused, until
from release import ROUTER_PORT, Release

from harness import check, minio

RESTRICTED: Object = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
IMAGE = "localhost/shoal:test"
DISK: Object = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
ADDITIONS: Object = {
    "auth": {"regionPassword": PASSWORD, "mirrorPassword": "of the mirror"},
    "config": {"cold-dir": "/cold", "include": "/etc/more/more.conf"},
    "extraEnv": [{"name": "GREETING", "valueFrom": {"configMapKeyRef": {"name": "more", "key": "greeting"}}}],
    "extraVolumes": [
        {"name": "cold", "ephemeral": {"volumeClaimTemplate": {"spec": DISK}}},
        {"name": "more", "configMap": {"name": "more"}},
    ],
    "extraVolumeMounts": [{"name": "cold", "mountPath": "/cold"}, {"name": "more", "mountPath": "/etc/more"}],
    "extraContainers": [
        {
            "name": "beside",
            "image": IMAGE,
            "command": ["bash", "-c", "trap exit TERM; sleep 1d & wait"],
            "securityContext": RESTRICTED,
        }
    ],
    "extraInitContainers": [{"name": "first", "image": IMAGE, "command": ["true"], "securityContext": RESTRICTED}],
    "serviceAccount": {"create": True},
    "networkPolicy": {"enabled": True, "monitoring": []},
}


def additions(release: Release) -> None:
    """The network of these machines enforces no policy, so the API server only accepts it."""
    release.create("ConfigMap", "more", {"greeting": "hello", "more.conf": "maxclients 777"})
    release.install({"shards": 1, "replicas": 2} | ADDITIONS)
    wanted = {"maxclients": "777", "cold-dir": "/cold", "region-password": PASSWORD, "mirror-auth": "of the mirror"}
    for directive, value in wanted.items():
        check(release.settings(directive) == {value}, f"{directive} is {release.settings(directive)}")
    check(release.kubectl("exec", "shoal-0", "--", "printenv", "GREETING") == "hello\n", "the variable is missing")
    pod = json.loads(release.kubectl("get", "pod", "shoal-0", "--output", "json"))
    check(pod["spec"]["serviceAccountName"] == "shoal", "the pod has another account")
    states = pod["status"]["initContainerStatuses"] + pod["status"]["containerStatuses"]
    check({state["name"] for state in states if state["ready"]} == {"first", "shoal", "beside"}, f"the containers are {states}")
    rules = json.loads(release.kubectl("get", "networkpolicy", "shoal", "--output", "json"))["spec"]["ingress"]
    ports = [sorted(port["port"] for port in rule.get("ports", [])) for rule in rules if rule["from"]]
    check(ports == [[], [6379], [6379, 6380]], f"the policy has {rules}")
    with release.clients.during("rolling update"):
        release.upgrade({"extraContainers": []})


def larger_volume(release: Release) -> None:
    """These volumes have no size, so it shows that the pods outlive the steps."""
    release.install({"shards": 1, "replicas": 2, "persistence": {"size": "4Gi"}})
    before, larger = release.uids(), {"persistence": {"size": "8Gi"}}
    with release.clients.during("larger claims"):
        refused("Enlarge each claim", lambda: release.upgrade(larger))
        for pod in release.pods():
            release.kubectl("patch", "pvc", f"data-{pod}", "--patch", '{"spec": {"resources": {"requests": {"storage": "8Gi"}}}}')
        release.kubectl("delete", "--cascade=orphan", "statefulset/shoal", "configmap/shoal-volumes")
        release.upgrade(larger)
        release.wait_for_shape()
    check(release.uids() == before, "a pod was replaced")


def backup(release: Release) -> None:
    release.install({"shards": 2})
    with release.clients.during("the writes before the backup"):
        pass
    in_pod, folder = ("exec", "shoal-0", "--"), "/var/lib/shoal/backup"
    release.kubectl(*in_pod, "shoal-cli", "cluster", "backup", folder, "127.0.0.1:6379")
    with tempfile.TemporaryDirectory() as here:
        release.kubectl("cp", f"shoal-0:{folder}", f"{here}/backup")
        release.kubectl(*in_pod, "rm", "-r", folder)
        with release.login.at(release.host, ROUTER_PORT) as router:
            check(router.call("FLUSHALL") == b"OK" and router.call("DBSIZE") == 0, "the keys are still there")
        release.kubectl("cp", f"{here}/backup", f"shoal-0:{folder}")
    release.kubectl(*in_pod, "env", "TMPDIR=/var/lib/shoal", "shoal-cli", "cluster", "restore", folder, "127.0.0.1:6379")
    release.clients.verify()


def all_volumes_lost(release: Release) -> None:
    """The continuous backup fills a cluster of another size. Its store is at an address of the control plane."""
    program = minio.minio_program()
    check(program, "MinIO is missing")
    with minio.Minio(str(program), host="10.240.0.1") as store:
        release.create("Secret", "store", {"AWS_ACCESS_KEY_ID": minio.USER, "AWS_SECRET_ACCESS_KEY": minio.PASSWORD})
        release.create("Secret", "key", {"backup.key": os.urandom(32).hex()})
        values = {"to": store.place("shoal") + "&region=us-east-1", "credentialsSecret": "store", "keySecret": "key"}
        release.install({"shards": 2, "backup": values, "config": {"backup-interval-ms": 500}})
        wait_for_backup(release)
        with release.clients.during("the writes before the loss"):
            pass
        release.uninstall()
        release.kubectl("delete", "pvc", "--all")
        release.kubectl("delete", "configmap", "shoal-volumes")
        release.install({"shards": 1, "replicas": 2})
        wait_for_backup(release)
        release.clients.verify()


def wait_for_backup(release: Release) -> None:
    def is_ok() -> bool:
        return all(b"backup_state:ok" in release.ask(pod, "INFO", "backup") for pod in release.pods().values())

    until("the backup of all pods to be ok", is_ok)
