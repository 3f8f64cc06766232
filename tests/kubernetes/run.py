"""Runs the Helm chart and the Compose file without Kubernetes or Docker: their containers are processes in network namespaces.

Needs root, iproute2, openssl and PyYAML. helm and docker-compose come from conda-forge. docs/kubernetes.md says what this shows.
"""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

from chart import check_values
from container import Engine
from scenarios import with_compose, with_volumes, without_volumes

from harness import BINARIES, SERVER
from harness.peers import conda_server, installed

HELM, COMPOSE = ("kubernetes-helm=4.2", "helm"), ("docker-compose=5.5", "docker-compose")
PARTS = {"volumes": (with_volumes, HELM), "no-volumes": (without_volumes, HELM), "compose": (with_compose, COMPOSE)}
# All processes, mounts and addresses end with the script.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", default=SERVER)
    parser.add_argument("--cli", default=f"{BINARIES}/shoal-cli")
    parser.add_argument("--only", choices=PARTS, action="append")
    parser.add_argument("--keep", action="store_true", help="keep logs and volumes, as after a failure")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    tools = {part: tool for part in args.only or PARTS if (tool := conda_server(*PARTS[part][1]))}
    if not tools or not installed("ip"):
        return
    if not args.inside:
        os.execvp("unshare", [*UNSHARE, sys.executable, "-u", *sys.argv, "--inside"])
    os.umask(0o022)
    if "volumes" in tools:
        check_values(tools["volumes"])
    folder = Path(tempfile.mkdtemp(prefix="shoal-kubernetes-"))
    print(f"logs: {folder}")
    engine = Engine(folder, args.server, args.cli)
    try:
        for part, tool in tools.items():
            print(part)
            PARTS[part][0](engine, tool)
            for log in folder.glob("*.log"):
                log.rename(log.with_suffix(".passed"))
    finally:
        shutil.rmtree(engine.image / "opt")
        for log in sorted(folder.glob("*.log")):
            print(f"--- the end of {log}", *log.read_text().splitlines()[-15:], sep="\n")
    if not args.keep:
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
