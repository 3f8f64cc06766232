"""One step as a process: its environment, its network, its log and its time."""

import contextlib
import functools
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from table import Step

ROOT = Path(__file__).resolve().parents[2]
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
UNSHARE = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
# The folders into which these steps put their programs.
BUILDS = {"release": "installed/bin", "simulations": "sim"}
# After SIGTERM. A step may have to put files back.
GRACE_S = 10


@dataclass(frozen=True)
class Result:
    step: Step
    seed: int
    # Empty: it has passed.
    failure: str
    seconds: float = 0
    # Of the processes that the step has waited for.
    processor_seconds: float = 0
    output: str = ""


@functools.cache
def has_namespaces() -> bool:
    """Without them steps share the machine's network. They choose free ports, so that works nearly always."""
    return subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode == 0


def environment(step: Step, script: str, seed: int, scratch: str) -> dict[str, str]:
    binaries = TARGET / next((BUILDS[name] for name in step.needs if name in BUILDS), "debug")
    values = {
        "seed": seed,
        "count": int(step.counts.get(script, 0)),
        "target": TARGET,
        "scratch": scratch,
        "server": binaries / "shoal-server",
        "cli": binaries / "shoal-cli",
        "python": TARGET / "venv/bin/python",
        "redis8": TARGET / "peers/redis-server=8.8/bin/redis-server",
        "CARGO_TARGET_DIR": TARGET,
        "CARGO_TERM_COLOR": "never",
        "PROPTEST_RNG_SEED": seed,
        "PYTHONDONTWRITEBYTECODE": 1,
        "PYTHONHASHSEED": 0,
        "SHOAL_BINARIES": binaries,
        # A check that lacks its peer fails. tests/harness/skips.py lists the exceptions.
        "SHOAL_REQUIRE_PEERS": 1,
    }
    return {**os.environ, **{name: str(value) for name, value in values.items()}}


class Process:
    """A step that has started, in a process group of its own."""

    def __init__(self, step: Step, script: str, seed: int) -> None:
        self.step, self.seed, self.is_late = step, seed, False
        self.log = TARGET / "ci" / script / f"{step.name}.log"
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self.scratch = tempfile.mkdtemp(prefix="shoal-step-")
        is_isolated = not step.network and has_namespaces()
        lines = [*(["ip link set lo up"] if is_isolated else []), "source .ci/functions.sh", step.command]
        wrappers = [*(["chrt", "--idle", "0"] if step.idle else []), *(UNSHARE if is_isolated else [])]
        command = [*wrappers, "bash", "-euo", "pipefail", "-O", "inherit_errexit", "-c", "\n".join(lines)]
        self.began = time.monotonic()
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command,
                cwd=ROOT,
                env=environment(step, script, seed, self.scratch),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )

    def wait(self) -> Result:
        """Waits for its end, and ends what it has left running."""
        limit_s = self.step.minutes * 60
        timers = [threading.Timer(limit_s, self.time_out), threading.Timer(limit_s + GRACE_S, self.send, [signal.SIGKILL])]
        for timer in timers:
            timer.start()
        _, status, usage = os.wait4(self.process.pid, 0)
        code = self.process.returncode = os.waitstatus_to_exitcode(status)
        for timer in timers:
            timer.cancel()
        self.send(signal.SIGTERM)
        shutil.rmtree(self.scratch, ignore_errors=True)
        failure = f"exit code {code}" if code else ""
        if self.is_late:
            failure = f"no end after {self.step.minutes} minutes"
        seconds, output = time.monotonic() - self.began, self.log.read_text(errors="replace")
        return Result(self.step, self.seed, failure, seconds, usage.ru_utime + usage.ru_stime, output)

    def time_out(self) -> None:
        self.is_late = True
        self.send(signal.SIGTERM)

    def send(self, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)
