"""Machines for containers. Each is the script `machine`, in control groups below the caller's, so its limits still hold."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from commands import until

CONTROLLERS = ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd")
NUMBERS = (1, 2, 3)
DNS = "10.240.0.53"
# Without CAP_SYS_RESOURCE containerd must not lower OOM scores.
CONTAINERD = """version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:test"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{folder}/cni"}}
[plugins."io.containerd.internal.v1.opt"]
path = "{folder}/opt"
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "cgroupDriver": "cgroupfs",
    "clusterDNS": [DNS],
    "clusterDomain": "cluster.local",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "evictionHard": {"memory.available": "1Mi"},
    "failSwapOn": False,
    "healthzPort": 0,
    "imageGCHighThresholdPercent": 100,
    "makeIPTablesUtilChains": False,
    "maxOpenFiles": 20000,
    "oomScoreAdj": 0,
    "protectKernelDefaults": True,
    "resolvConf": "",
}


def has_control_groups() -> bool:
    return all(Path("/sys/fs/cgroup", controller, "cgroup.procs").exists() for controller in CONTROLLERS)


def control_groups(name: str) -> list[Path]:
    """A group of this name below each one that this process is in."""
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    own = {controller.removeprefix("name="): path for _, controller, path in rows}
    return [Path(f"/sys/fs/cgroup/{controller}{own[controller]}", name) for controller in CONTROLLERS]


@contextmanager
def removing_control_groups(name: str) -> Iterator[None]:
    """Groups outlive their processes and namespaces."""

    def remove() -> bool:
        for group in control_groups(name):
            for folder, _, _ in os.walk(group, topdown=False):
                os.rmdir(folder)
        return True

    try:
        yield
    finally:
        until("the control groups to be empty", remove, 30)


class Machine:
    def __init__(self, work: Path, name: str, command: list[object]) -> None:
        self.name, self._folder = name, work / name
        for folder in ("lib", "log"):
            (self._folder / folder).mkdir(parents=True)
        groups = [group / name for group in control_groups(work.name)]
        for group in groups:
            _make_group(group.parent)
            _make_group(group)
        self._command = [str(word) for word in (Path(__file__).with_name("machine"), self._folder, *groups, "--", *command)]

    def start(self) -> None:
        with (self._folder / "machine.log").open("a") as log:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def crash(self) -> None:
        """Ends all its processes at once."""
        self._process.kill()
        self._process.wait()


def node(work: Path, images: Path, number: int) -> Machine:
    """A machine of Kubernetes, in a zone of its own."""
    folder, address = work / f"m{number}", f"10.240.0.{number}"
    (folder / "cni").mkdir(parents=True)
    addresses = {"ranges": [[{"subnet": f"10.244.{number}.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}
    plugin = {"type": "ptp", "ipam": {"type": "host-local", "dataDir": f"{folder}/addresses", **addresses}}
    (folder / "cni/10.conflist").write_text(json.dumps({"cniVersion": "1.0.0", "name": folder.name, "plugins": [plugin]}))
    (folder / "containerd.toml").write_text(CONTAINERD.format(folder=folder))
    (folder / "kubelet.json").write_text(json.dumps(KUBELET | {"address": address}))
    options = ["--config", f"{folder}/kubelet.json", "--kubeconfig", f"{work}/config", "--node-ip", address]
    options += ["--node-labels", f"topology.kubernetes.io/zone=z{number}", "--housekeeping-interval", "60s"]
    return Machine(work, folder.name, [Path(__file__).with_name("node"), folder, images, *options])


def _make_group(group: Path) -> None:
    if group.exists():
        return
    group.mkdir()
    # A new cpuset has no cores.
    for name in ("cpuset.cpus", "cpuset.mems"):
        if (group / name).exists():
            (group / name).write_text((group.parent / name).read_text())
    # The pods of all machines together weigh as much as three processes beside them.
    if (group / "cpu.shares").exists():
        (group / "cpu.shares").write_text("3072")
