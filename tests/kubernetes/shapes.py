"""Scenarios in which the numbers of shards and replicas change."""

import json
from functools import partial

import yaml
from chart import CHART
from commands import Object, refused, until
from release import ROUTER_PORT, Release, merged

from harness import check

CACHE: Object = {"persistence": {"enabled": False}}


def reshape(release: Release, shards: int, replicas: int) -> None:
    """The pods that stay are not restarted."""
    before = release.pods()
    with release.clients.during(f"to shards={shards} replicas={replicas}"):
        release.upgrade({"shards": shards, "replicas": replicas})
        check(sum(shard.slots > 0 for shard in release.shards()) == shards, f"deployed, but with {release.shards()}")
        release.wait_for_shape()
    check(all(before.get(name, pod).uid == pod.uid for name, pod in release.pods().items()), "a pod was restarted")


def shards_with_volumes(release: Release) -> None:
    """The second growth finds the volumes of the pods that went."""
    release.install({})
    reshape(release, 2, 1)
    reshape(release, 3, 1)
    reshape(release, 3, 0)
    refused("a change of appenddirname", lambda: release.upgrade({"config": {"appenddirname": "other"}}))
    reshape(release, 1, 2)


def shards_without_volumes(release: Release) -> None:
    release.install(CACHE | {"shards": 2})
    with release.clients.during("to 3 shards, and a rollback at once"):
        release.upgrade({"shards": 3})
        release.roll_back(1)
        release.wait_for_shape()
    reshape(release, 2, 2)
    reshape(release, 3, 1)
    reshape(release, 1, 2)


def broken_off(release: Release) -> None:
    release.install({})
    upgrade = partial(release.helm, "upgrade", "shoal", CHART, "--reuse-values")
    with release.clients.during("a shrink is broken off, and rolled back"):
        # Helm gives up, and the Job goes on.
        refused("pre-upgrade hooks failed", lambda: upgrade("--set", "shards=2", "--timeout", "2s"))
        until("a pod to leave", lambda: "has left" in release.log("job/shoal-before"))
        release.kubectl("delete", "job", "shoal-before")
        release.roll_back(1)
        release.wait_for_shape()
    with release.clients.during("a growth gets one pod of two, and is rolled back"):
        release.kubectl("create", "quota", "claims", "--hard", "persistentvolumeclaims=7")
        refused("UPGRADE FAILED", lambda: upgrade("--set", "shards=4", "--timeout", "45s"))
        release.roll_back(1)
        release.wait_for_shape()


def too_much_for_fewer_shards(release: Release) -> None:
    release.install({"shards": 2, "config": {"maxmemory": "40mb"}})
    with release.login.at(release.host, ROUTER_PORT) as router:
        check(all(router.call("SET", f"large:{n}", b"x" * 100_000) == b"OK" for n in range(400)), "the keys do not fit")
    before = release.shards()
    with release.clients.during("a shrink that does not fit"):
        refused("Give the pods more memory", lambda: release.upgrade({"shards": 1, "replicas": 2}))
        small = {"resources": {"requests": {"memory": "16Mi"}, "limits": {"memory": "16Mi"}}}
        refused("do not fit resources.limits.memory", lambda: release.upgrade(small))
        refused("would refuse writes", lambda: release.upgrade({"config": {"maxmemory": "10mb"}}))
        refused("in two upgrades", lambda: release.upgrade(small | {"shards": 1, "replicas": 2}))
    check(release.shards() == before, f"the cluster has changed from {before} to {release.shards()}")


def without_helm(release: Release) -> None:
    """The manifests of `helm template`, applied in the phases of Argo CD."""
    sync(release, CACHE)
    release.wait_for_shape()
    with release.clients.during("a sync to 2 shards"):
        sync(release, {"shards": 2})
        release.wait_for_shape()
    with release.clients.during("a sync to 3 shards"):
        sync(release, {"shards": 3})
        release.wait_for_shape()


def scaled_by_kubectl(release: Release) -> None:
    """No hook runs. The two highest pods are a whole shard, whose last copy must wait for the other to come back."""
    release.install(CACHE | {"shards": 2})
    reshape(release, 3, 1)
    with release.clients.during("a whole shard is scaled away, and back"):
        release.kubectl("scale", "statefulset/shoal", "--replicas", 4)
        until("the last copy to wait", lambda: any("no copy elsewhere" in release.log(name) for name in ("shoal-4", "shoal-5")))
        release.kubectl("scale", "statefulset/shoal", "--replicas", 6)
        release.wait_for_shape()
    with release.clients.during("all pods deleted"):
        release.kubectl("delete", "pods", "--all", "--timeout", "400s")
        release.wait_for_shape()


def sync(release: Release, changes: Object) -> None:
    release.values = merged(release.values, changes)
    text = release.helm("template", "shoal", CHART, "--values", "-", stdin=json.dumps(release.values))
    objects = [each for each in yaml.safe_load_all(text) if each]
    for phase in ("pre", "", "post"):
        for each in sorted(objects, key=lambda each: each["kind"] in ("Job", "StatefulSet")):
            if (each["metadata"].get("annotations") or {}).get("helm.sh/hook", "").partition("-")[0] == phase:
                apply(release, each)


def apply(release: Release, manifest: Object) -> None:
    release.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
    if manifest["kind"] == "Job":
        job = f"job/{manifest['metadata']['name']}"
        ends = until(job, lambda: release.kubectl("get", job, "--output", "jsonpath={.status.conditions[*].type}"))
        check("Fail" not in ends, f"{job} has failed")
        release.kubectl("delete", job)
