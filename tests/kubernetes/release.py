"""A release of the chart, in a namespace of its own that enforces the Pod Security Standard "restricted"."""

import json
from dataclasses import dataclass
from typing import Any

from chart import CHART, PASSWORD
from commands import Object, Refusal, run, until
from writer import Clients, Login

PORT, ROUTER_PORT, SLOTS = 6379, 6380, 16384
# A pod with a tiny request starves on a busy machine, and each machine has the cores of this one to give.
VALUES: Object = {
    "image": {"repository": "localhost/shoal", "tag": "test"},
    "auth": {"password": PASSWORD, "clusterSecret": "of nodes"},
    "resources": {"requests": {"cpu": "150m", "memory": "256Mi"}},
    "config": {"workers": 1},
}
WAIT = ("--wait", "--timeout", "600s")


def merged(values: Object, changes: Object) -> Object:
    both = {name for name in values.keys() & changes.keys() if isinstance(changes[name], dict)}
    return values | changes | {name: merged(values[name], changes[name]) for name in both}


@dataclass(frozen=True)
class Pod:
    name: str
    uid: str
    machine: str
    address: str
    is_ready: bool
    is_ending: bool


@dataclass(frozen=True)
class Shard:
    slots: int
    # The primary comes first.
    pods: list[str]


class Release:
    def __init__(self, namespace: str) -> None:
        self.namespace, self.values, self.login = namespace, VALUES, Login(PASSWORD)
        self.host = f"shoal.{namespace}.svc.cluster.local"
        self.clients = Clients(namespace, self.host, [PORT, ROUTER_PORT], self.login)
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    def install(self, changes: Object, chart: str = CHART) -> None:
        self._deploy("install", changes, chart, *WAIT)
        self.wait_for_shape()

    def upgrade(self, changes: Object) -> None:
        """Returns when Helm calls the release deployed."""
        self._deploy("upgrade", changes, CHART, *WAIT)

    def roll_back(self, revision: int) -> None:
        self.helm("rollback", "shoal", revision, *WAIT)
        self.values = json.loads(self.helm("get", "values", "shoal", "--output", "json"))

    def uninstall(self) -> None:
        self.helm("uninstall", "shoal")
        until("all pods to end", lambda: not self.pods(), 150)

    def remove(self) -> None:
        run("kubectl", "delete", "namespace", self.namespace, "--wait=false")

    def helm(self, *words: object, stdin: str = "") -> str:
        return run("helm", "--namespace", self.namespace, *words, stdin=stdin)

    def kubectl(self, *words: object, stdin: str = "") -> str:
        return run("kubectl", "--namespace", self.namespace, *words, stdin=stdin)

    def create(self, kind: str, name: str, data: dict[str, str]) -> None:
        """A Secret or a ConfigMap."""
        field = "stringData" if kind == "Secret" else "data"
        self.kubectl(
            "apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, field: data})
        )

    def pods(self) -> dict[str, Pod]:
        found = json.loads(self.kubectl("get", "pods", "--selector", "app.kubernetes.io/name=shoal", "--output", "json"))
        return {pod.name: pod for pod in map(_pod, found["items"])}

    def uids(self) -> set[str]:
        return {pod.uid for pod in self.pods().values() if not pod.is_ending}

    def ask(self, pod: Pod, *words: str) -> Any:
        with self.login.at(self._name_of(pod), PORT, 10) as client:
            return client.call(*words)

    def settings(self, directive: str) -> set[str]:
        """The values that the running nodes have."""

        def ask_all() -> set[str]:
            return {self.ask(pod, "CONFIG", "GET", directive)[1].decode() for pod in self.pods().values()}

        return until(f"all pods to tell {directive}", ask_all, 60)

    def shards(self) -> list[Shard]:
        """As shoal-0 sees them, also those without slots. A member that has failed goes by the name "failed"."""
        return [_shard(_fields(shard)) for shard in self.ask(self.pods()["shoal-0"], "CLUSTER", "SHARDS")]

    def wait_for_shape(self) -> None:
        """All pods are ready, and they alone make up even shards as the values say."""
        count, copies = self.values.get("shards", 3), self.values.get("replicas", 1) + 1
        names = sorted(f"shoal-{number}" for number in range(count * copies))

        def holds() -> bool:
            pods = self.pods()
            if sorted(pods) != names or not all(pod.is_ready for pod in pods.values()):
                raise RuntimeError(f"ready: {[pod.name for pod in pods.values() if pod.is_ready]} of {list(pods)}")
            shards = self.shards()
            is_even = all(abs(shard.slots * count / SLOTS - 1) < 0.03 and len(shard.pods) == copies for shard in shards)
            if not is_even or sorted(pod for shard in shards for pod in shard.pods) != names:
                raise RuntimeError(str(shards))
            return True

        until(f"{count} shards of {copies} pods", holds)

    def log(self, pod: str) -> str:
        """Or why there is none."""
        try:
            return self.kubectl("logs", pod)
        except Refusal as refusal:
            return str(refusal)

    def describe(self) -> str:
        """For the report of a failure."""
        parts = [self.kubectl("get", "pods", "--output", "wide")]
        for name in self.kubectl("get", "pods", "--output", "name").split():
            lines = self.log(name).splitlines()
            warnings = [line for line in lines[:-15] if " # " in line]
            parts += [f"--- {name}", *warnings[-60:], *lines[-15:]]
        return "\n".join(parts)

    def _deploy(self, verb: str, changes: Object, chart: str, *options: str) -> None:
        values = merged(self.values, changes)
        self.helm(verb, "shoal", chart, "--values", "-", *options, stdin=json.dumps(values))
        self.values = values

    def _name_of(self, pod: Pod) -> str:
        """An address needs no name service, but a certificate does not have it."""
        if not pod.address:
            raise RuntimeError(f"{pod.name} has no address")
        return f"{pod.name}.shoal-nodes.{self.namespace}.svc.cluster.local" if self.login.tls else pod.address


def _pod(pod: Object) -> Pod:
    metadata, status = pod["metadata"], pod["status"]
    is_ending = "deletionTimestamp" in metadata
    is_ready = any(each["type"] == "Ready" and each["status"] == "True" for each in status.get("conditions", []))
    machine, address = pod["spec"].get("nodeName", ""), status.get("podIP", "")
    return Pod(metadata["name"], metadata["uid"], machine, address, is_ready and not is_ending, is_ending)


def _fields(words: list[Any]) -> dict[bytes, Any]:
    return dict(zip(words[::2], words[1::2], strict=True))


def _shard(shard: dict[bytes, Any]) -> Shard:
    slots = sum(end + 1 for end in shard[b"slots"][1::2]) - sum(shard[b"slots"][::2])
    nodes = sorted(map(_fields, shard[b"nodes"]), key=lambda node: node[b"role"] != b"master")
    return Shard(
        slots, [node[b"hostname"].decode().split(".")[0] if node[b"health"] == b"online" else "failed" for node in nodes]
    )
