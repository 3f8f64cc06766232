"""The processes of an application, and its files."""

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import TARGET, check, peers

STOCK = Path(__file__).resolve().parents[1]
NPM_PACKAGES = {"bullmq": ["bullmq@6.9.14", "ioredis@6.2.0"], "keyv": ["keyv@6.3.0", "@keyv/redis@6.3.0"]}


def expect(found: object, wanted: object, what: str) -> None:
    check(found == wanted, f"{what}: {found!r} instead of {wanted!r}")


def url(port: int, database: int = 0) -> str:
    return f"redis://127.0.0.1:{port}/{database}"


def node(library: str, program: str) -> list[str]:
    """The command for a program in apps/. Each library has a folder of its own, since it brings its own client."""
    folder = os.path.join(TARGET, f"stock-{library}")
    peers.npm_install(folder, *NPM_PACKAGES[library])
    return ["env", f"NODE_PATH={folder}/node_modules", "node", str(STOCK / "apps" / program)]


@contextlib.contextmanager
def running(*command: str) -> Iterator[subprocess.Popen[str]]:
    """A process that ends with the `with`, and so do its children. After a failure its output is printed."""
    with tempfile.TemporaryFile("a+", errors="replace") as log:
        process = subprocess.Popen(command, cwd=STOCK, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True, process_group=0)
        try:
            yield process
        except BaseException:
            log.seek(0)
            print(f"--- output of {' '.join(command)}\n{log.read()[-3000:]}")
            raise
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.communicate()
