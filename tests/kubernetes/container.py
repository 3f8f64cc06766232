"""A process as a container engine would start it: with its own address, user, environment, volumes and a read-only root."""

import os
import shlex
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import TextIO

from network import RESOLVER_FILES, Network

from harness import ROOT, check, wait


class Engine:
    """What containers share. The image is this machine's /usr, the two programs and the entry point."""

    def __init__(self, folder: Path, server: str, cli: str) -> None:
        self.folder = folder
        self.network = Network(folder)
        self.image = folder / "image"
        for name in ("opt", "etc/shoal", "usr", "proc", "dev"):
            (self.image / name).mkdir(parents=True)
        for name in ("bin", "lib", "lib64"):
            (self.image / name).symlink_to(f"usr/{name}")
        for name, text in {**RESOLVER_FILES, "shoal/shoal.conf": ""}.items():
            (self.image / "etc" / name).write_text(text)
        shutil.copy(server, self.image / "opt/shoal-server")
        shutil.copy(cli, self.image / "opt/shoal-cli")
        shutil.copy(f"{ROOT}/packaging/container/shoal-entrypoint", self.image / "opt")

    def new_volume(self, group: int) -> Path:
        """An empty folder that the group may write to."""
        path = Path(tempfile.mkdtemp(prefix="volume-", dir=self.folder))
        os.chown(path, 0, group)
        path.chmod(0o2775)
        return path


@dataclass
class Container:
    engine: Engine
    name: str
    ip: str
    user: tuple[int, int]
    environment: dict[str, str]
    # By the path inside.
    volumes: dict[str, Path]

    def start(self, command: list[str]) -> None:
        self.note(f"starts at {self.ip}")
        with self._log() as log:
            self.process = subprocess.Popen(self._inside(command), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def note(self, text: str) -> None:
        with self._log() as log:
            print(f"--- {datetime.now():%H:%M:%S.%f} {text.strip()}", file=log)

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self._inside(list(command)), input="", capture_output=True, text=True, check=False)

    def check_alive(self) -> None:
        check(self.process.poll() is None, f"{self.name} has ended with {self.process.returncode}")

    def wait_for_end(self, grace_s: float) -> None:
        wait(f"the end of {self.name}", lambda: self.process.poll() is not None, grace_s)
        check(self.process.returncode == 0, f"{self.name} has ended with {self.process.returncode}")
        self.engine.network.remove_host(self.ip)

    def vanish(self) -> None:
        """As with its machine: nobody sees its connections close."""
        self.engine.network.remove_host(self.ip)
        self.process.kill()
        self.process.wait()

    def _log(self) -> TextIO:
        return (self.engine.folder / f"{self.name}.log").open("a")

    def _inside(self, command: list[str]) -> list[str]:
        """The mounts exist only in the namespace that `ip netns exec` makes for this command."""
        root = str(self.engine.image)
        steps = [["mount", "--bind", "-o", "ro", root, root]]
        steps += [["mount", "--bind", "-o", "ro", path, root + path] for path in ("/usr", "/proc", "/dev")]
        for path, volume in self.volumes.items():
            os.makedirs(root + path, exist_ok=True)
            steps.append(["mount", "--bind", str(volume), root + path])
        chroot = ["chroot", "--userspec=+{}:+{}".format(*self.user), "--groups=", root]
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        steps.append(["exec", *chroot, "env", "-i", "-C", "/var/lib/shoal", "PATH=/opt:/usr/bin", *variables, *command])
        return ["ip", "netns", "exec", self.ip, "sh", "-ec", "\n".join(map(shlex.join, steps))]
