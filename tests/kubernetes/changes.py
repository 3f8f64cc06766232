"""Scenarios in which values change, for better or worse."""

import tempfile
from functools import partial

from chart import CHART, PASSWORD
from commands import Object, refused, run, until
from operations import scrape
from release import PORT, WAIT, Release
from writer import Login

from harness import ROOT, check

# It has chart 0.1.0, which has no hooks.
EARLIER_COMMIT = "dd889b50"
SMALL: Object = {"shards": 1, "replicas": 2}
REFUSED: list[tuple[Object, str]] = [
    ({"config": {"maxmemory-polcy": "allkeys-lru"}}, "maxmemory-polcy"),
    ({"persistence": {"enabled": False}}, "persistence.enabled cannot change"),
    ({"persistence": {"size": "9Gi"}}, "Enlarge each claim"),
    ({"tls": {"enabled": True, "existingSecret": "not-yet"}}, "tls.enabled cannot change"),
    ({"auth": {"clusterSecret": "another"}}, "three upgrades"),
]


def refusals(release: Release) -> None:
    release.create("Secret", "mine", {"password": PASSWORD, "cluster-secret": "of nodes"})
    release.install(SMALL)
    before = release.uids()
    with release.clients.during(f"{len(REFUSED)} refused upgrades"):
        for changes, reason in REFUSED:
            refused(reason, partial(release.upgrade, changes))
    check(release.uids() == before, "a refused upgrade has replaced a pod")
    release.upgrade({"auth": {"existingSecret": "mine"}})
    release.kubectl("delete", "secret", "shoal")
    release.create("Secret", "mine", {"password": "unknown", "cluster-secret": "of nodes"})
    refused("ACL SETUSER default", lambda: release.upgrade({}))
    release.login.next_password = "unknown"
    with release.clients.during("a new password in a Secret of one's own, by the manual"):
        set_user = partial(release.kubectl, "exec", "shoal-0", "--", "shoal-cli", "ACL", "SETUSER", "default")
        set_user(">unknown")
        release.kubectl("rollout", "restart", "statefulset/shoal")
        release.kubectl("rollout", "status", "statefulset/shoal", "--timeout", "400s")
        set_user(f"<{PASSWORD}")
        release.wait_for_shape()


def bad_revision(release: Release) -> None:
    """A typo gets past the hook. The rollout stops at the first pod, and the others still restart as they were."""
    release.install({"shards": 2, "replicas": 2})
    with release.clients.during("a pod is deleted beside a bad revision"):
        release.helm("upgrade", "shoal", CHART, "--reuse-values", "--no-hooks", "--set", "config.maxmemory-polcy=x")
        until("the first pod to fail", lambda: "maxmemory-polcy" in release.log("shoal-5"))
        release.kubectl("delete", "pod", "shoal-0")
        until("shoal-0 to be back", lambda: "shoal-0" in (pods := release.pods()) and pods["shoal-0"].is_ready)
        release.roll_back(1)
        release.wait_for_shape()


def rollout_beside_missing_pod(release: Release) -> None:
    release.install({"persistence": {"enabled": False}})
    [[away, last]] = [sorted(shard.pods) for shard in release.shards() if "shoal-5" in shard.pods]
    with release.clients.during("a rollout beside a missing pod"):
        # A wrong image stands for whatever keeps one pod away.
        release.kubectl("set", "image", f"pod/{away}", "shoal=localhost/shoal:away")
        until(f"{away} to end", lambda: not release.pods()[away].is_ready)
        refused(f"lack their copy: {away}", lambda: release.upgrade({"config": {"maxclients": 777}}))
        release.kubectl("rollout", "restart", "statefulset/shoal")
        until("the last copy to wait", lambda: "no copy elsewhere" in release.log(last))
        release.kubectl("delete", "pod", away)
        release.kubectl("rollout", "status", "statefulset/shoal", "--timeout", "400s")
        release.wait_for_shape()


def passwords(release: Release) -> None:
    release.install(SMALL | {"auth": {"metricsPassword": "first"}})
    release.login.next_password = "second"
    with release.clients.during("new passwords"):
        release.upgrade({"auth": {"password": "second", "metricsPassword": "another"}})
    check(not accepts(release, PASSWORD), "the old password still holds")
    check("shoal_" in scrape(release.pods()["shoal-0"].address, "another"), "the new password for metrics does not hold")
    with release.clients.during("a rollback to the old passwords"):
        release.roll_back(1)
    check(not accepts(release, "second"), "the new password still holds")
    with release.clients.during("a new cluster secret in three upgrades"):
        for secret, also in (("of nodes", "new"), ("new", "of nodes"), ("new", "")):
            release.upgrade({"auth": {"clusterSecret": secret, "clusterSecretAlso": also}})
    check(release.settings("cluster-secret") == {"new"}, "a pod has the old secret")
    release.wait_for_shape()


def shared_settings(release: Release) -> None:
    """What the cluster shares counts for more than the files of its pods."""
    release.install(SMALL | {"config": {"user": ["shop on nopass +get", "gone on nopass +get"]}})
    pod = release.pods()["shoal-0"]
    check(release.ask(pod, "CONFIG", "SET", "cluster-node-timeout", "6000") == b"OK", "CONFIG SET")
    with release.clients.during("new values for shared settings and users"):
        release.upgrade({"config": {"cluster-node-timeout": 4000, "user": "shop on nopass +set"}})
    check(release.settings("cluster-node-timeout") == {"4000"}, "the new timeout has no effect")
    users = b"\n".join(release.ask(release.pods()["shoal-0"], "ACL", "LIST"))
    check(b"+set" in users and b"+get" not in users, f"the users are {users!r}")
    release.login.next_password = "second"
    with release.clients.during("users are shared no longer, and the password changes"):
        release.upgrade({"shareUsersAndFunctions": False})
        check(release.settings("cluster-share-users-and-functions") == {"no"}, "users are still shared")
        release.upgrade({"auth": {"password": "second"}})
    check(not accepts(release, PASSWORD), "the old password still holds")
    release.wait_for_shape()


def reinstall(release: Release) -> None:
    release.install({"shards": 2})
    with release.clients.during("uninstalled, and installed again", may_see_errors=True):
        release.uninstall()
        refused("Keep shards=2", lambda: release.install({"shards": 1, "replicas": 2}))
        release.helm("uninstall", "shoal")
        refused("hold the old password", lambda: release.install({"auth": {"password": "second"}}))
        release.helm("uninstall", "shoal")
        release.install({})


def from_earlier_chart(release: Release) -> None:
    """One upgrade brings the new chart and fewer shards. With --reuse-values the new chart's defaults are unknown."""
    with tempfile.TemporaryDirectory() as folder:
        run("git", "-C", ROOT, "archive", "--output", f"{folder}/chart.tar", EARLIER_COMMIT, "packaging/helm")
        run("tar", "--extract", "--file", f"{folder}/chart.tar", "--directory", folder)
        release.install({"allowFewerPods": False, "config": {"mirror-auth": "of-the-mirror"}}, f"{folder}/packaging/helm/shoal")
    with release.clients.during("an upgrade of chart 0.1.0, to 2 shards"):
        release.helm("upgrade", "shoal", CHART, "--reuse-values", "--set", "shards=2", *WAIT)
        release.values = release.values | {"shards": 2}
        release.wait_for_shape()
    check(release.settings("mirror-auth") == {"of-the-mirror"}, "a password in config has no effect")
    check("of-the-mirror" not in release.kubectl("get", "configmaps,pods", "--output", "json"), "a password is in no Secret")


def accepts(release: Release, password: str) -> bool:
    """Whether any pod does."""

    def does(address: str) -> bool:
        try:
            Login(password).at(address, PORT).close()
        except RuntimeError:
            return False
        return True

    return any(does(pod.address) for pod in release.pods().values())
