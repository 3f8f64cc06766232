"""Runs the image in a network namespace: the Helm chart on a real Kubernetes of three machines, and Compose on podman.

Needs root, control groups of version 1, and the packages of the script `install`. Kubernetes and Helm come from conda-forge.
Each line tells the longest time without an acknowledged write, for a cluster client / a client of the router.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import changes
import compose
import control_plane
import extras
import operations
import shapes
from chart import check_values
from commands import run
from machines import has_control_groups, removing_control_groups
from release import Release

from harness import BINARIES, TARGET, Failure, check, raise_loopback, skip
from harness.peers import conda_server, installed

SCENARIOS: list[Callable[[Release], None]] = [
    extras.additions,
    extras.larger_volume,
    extras.backup,
    extras.all_volumes_lost,
    changes.from_earlier_chart,
    shapes.broken_off,
    shapes.shards_with_volumes,
    shapes.shards_without_volumes,
    shapes.scaled_by_kubectl,
    shapes.without_helm,
    shapes.too_much_for_fewer_shards,
    changes.passwords,
    changes.rollout_beside_missing_pod,
    changes.shared_settings,
    changes.refusals,
    changes.bad_revision,
    changes.reinstall,
    operations.update,
    operations.tls_without_volumes,
    operations.pods_fail,
]
# It disturbs all pods, so it runs last and alone.
ALONE = operations.machine_dies
TOOLS = {
    "kubernetes-server=1.34.3": "kube-apiserver",
    "kubernetes-client=1.34.3": "kubectl",
    "kubernetes-helm=4.2": "helm",
    "docker-compose=5.5": "docker-compose",
    "minio-server": "minio",
    "etcd=3.4.16": "etcd",
    "coredns=1.8.4": "coredns",
}
PROGRAMS = ("buildah", "containerd", "debootstrap", "gcc", "ip", "iptables", "openssl", "podman", "runc")
IMAGES = Path(TARGET, "images")
# All processes, mounts and addresses end with the script.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"]


def main() -> None:
    names = [scenario.__name__ for scenario in (*SCENARIOS, ALONE)] + ["compose"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=names, action="append")
    parser.add_argument("--jobs", type=int, default=4, help="scenarios at a time")
    parser.add_argument("--shell", action="store_true", help="start a shell with kubectl and helm in place of the scenarios")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.inside:
        run_inside(args.inside, args.only or names, args.jobs, args.shell)
    elif has_tools():
        check_values()
        run(Path(__file__).with_name("image"), BINARIES, IMAGES)
        run_in_namespaces()


def has_tools() -> bool:
    if not has_control_groups():
        skip("Kubernetes", "it needs control groups of version 1")
        return False
    paths = [conda_server(package, program) for package, program in TOOLS.items()]
    os.environ["PATH"] = os.pathsep.join([*(os.path.dirname(path) for path in paths if path), os.environ["PATH"]])
    return all(paths) and all(map(installed, PROGRAMS))


def run_in_namespaces() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    work = Path(tempfile.mkdtemp(prefix="shoal-kubernetes-"))
    with removing_control_groups(work.name):
        code = subprocess.run([*UNSHARE, sys.executable, "-u", *sys.argv, "--inside", str(work)], check=False).returncode
    check(code == 0, f"see above. The logs of Kubernetes are in {work}")
    shutil.rmtree(work)


def run_inside(work: Path, names: list[str], jobs: int, wants_shell: bool) -> None:
    raise_loopback()
    results = [passes("compose", partial(compose.down_and_up, work, IMAGES))] if "compose" in names and not wants_shell else []
    if names != ["compose"]:
        results += run_on_kubernetes(work, names, jobs, wants_shell)
    check(all(results), f"{results.count(False)} of {len(results)} scenarios")


def run_on_kubernetes(work: Path, names: list[str], jobs: int, wants_shell: bool) -> list[bool]:
    machines = control_plane.start(work, IMAGES)
    if wants_shell:
        os.execvp("bash", ["bash"])
    chosen = {each.__name__: partial(with_release, each.__name__, each) for each in SCENARIOS if each.__name__ in names}
    with ThreadPoolExecutor(jobs) as pool:
        results = list(pool.map(passes, chosen, chosen.values()))
    if ALONE.__name__ in names:
        results.append(passes(ALONE.__name__, partial(with_release, ALONE.__name__, partial(ALONE, machines=machines))))
    return results


def with_release(name: str, scenario: Callable[[Release], None]) -> None:
    release = Release(name.replace("_", "-"))
    try:
        scenario(release)
    except (Exception, Failure) as failure:
        failure.add_note(release.describe())
        raise
    finally:
        release.remove()


def passes(name: str, scenario: Callable[[], None]) -> bool:
    began = time.monotonic()
    try:
        scenario()
    except (Exception, Failure):
        print(f"FAILED: {name}\n{traceback.format_exc()}")
        return False
    print(f"passed: {name}, in {time.monotonic() - began:.0f} s")
    return True


if __name__ == "__main__":
    main()
