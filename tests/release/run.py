"""Tries the files that packaging/release has made, as somebody who has downloaded them.

usage: run.py FOLDER     Needs root, buildah, Helm, qemu-user and micromamba.
"""

import gzip
import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import PATIENCE_S, ROOT, Failure, Server, check, wait
from harness.peers import c_library
from harness.ports import HOST

FILES = Path(sys.argv[1]).absolute()
VERSION: str = tomllib.loads(Path(ROOT, "Cargo.toml").read_text())["workspace"]["package"]["version"]
# The manual names one version, and that is the one to try.
[GLIBC] = set(re.findall(r"glibc (\d+\.\d+) or newer", Path(ROOT, "docs/install.md").read_text()))
PROGRAMS = ("shoal-server", "shoal-cli")
ARCHIVES = {machine: FILES / f"shoal-{VERSION}-linux-{machine}.tar.gz" for machine in ("x86_64", "aarch64")}
PACKAGES = {"x86_64": FILES / f"shoal_{VERSION}_amd64.deb", "aarch64": FILES / f"shoal_{VERSION}_arm64.deb"}
IMAGE = FILES / f"shoal-{VERSION}-image-x86_64.tar.gz"
[CHART] = FILES.glob("shoal-*.tgz")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="shoal-release-") as folder:
        for archive in ARCHIVES.values():
            output("tar", "--extract", "--file", archive, "--directory", folder)
        for test in (
            checksums_cover_all_files,
            symbols_are_old_enough,
            clusters_fail_over_on_the_oldest_glibc,
            arm64_agrees_with_x86_64,
            packages_have_the_programs_of_the_archives,
            package_installs,
            image_serves,
            chart_names_the_image,
        ):
            test(Path(folder))
            print(f"ok: {test.__name__}", flush=True)


def checksums_cover_all_files(_: Path) -> None:
    expected = {file.name for file in (*ARCHIVES.values(), *PACKAGES.values(), IMAGE, CHART)}
    found = {file.name for file in FILES.iterdir()} - {"SHA256SUMS"}
    check(found == expected, f"the release has {sorted(found)}")
    lines = output("env", "-C", FILES, "LC_ALL=C", "sha256sum", "--check", "--strict", "SHA256SUMS").splitlines()
    check(set(lines) == {f"{name}: OK" for name in expected}, f"the checksums cover {lines}")


def symbols_are_old_enough(work: Path) -> None:
    for machine in ARCHIVES:
        needed = output(f"{ROOT}/packaging/glibc", *(unpacked(work, machine) / "bin" / name for name in PROGRAMS))
        check(int(needed.split(".")[1]) <= int(GLIBC.split(".")[1]), f"{machine} needs glibc {needed}, not {GLIBC}")


def clusters_fail_over_on_the_oldest_glibc(work: Path) -> None:
    for machine in ARCHIVES:
        cluster_fails_over(launchers(work, machine), oldest_glibc(machine))


def cluster_fails_over(programs: Path, libraries: Path) -> None:
    """Three shards with a replica each. The key is written by a script, so Lua and libm run too."""
    options = ("--cluster-enabled", "yes", "--cluster-node-timeout", 3000, "--appendonly", "yes", "--durability", "in-sync")
    cli = programs / "shoal-cli"
    with ExitStack() as stack:
        nodes = [stack.enter_context(Server(str(programs / "shoal-server"), *options)) for _ in range(6)]
        maps = Path(f"/proc/{nodes[0].process.pid}/maps").read_text()
        check(str(libraries.resolve() / "libc.so.6") in maps, f"the server has not loaded the C library in {libraries}")
        check(nodes[0].info("shoal_version") == VERSION and nodes[0].info("shoal_commit") != "unknown", "the version is wrong")
        output(cli, "cluster", "create", *(f"{HOST}:{node.port}" for node in nodes), "--replicas", "1", "--yes")
        # The first node has the lowest slots, and that of the key "b" is 3300.
        wait("a replica in sync", lambda: nodes[0].info("in_sync_copies") == "2")
        wait("voters", lambda: "cluster_can_fail_over:yes" in nodes[0].cli("CLUSTER", "INFO"))
        script = "return redis.call('SET', KEYS[1], math.pow(2, 10))"
        wait("the write", lambda: nodes[0].cli("EVAL", script, 1, "b").strip() == "OK")
        nodes[0].kill()
        wait("the replica to serve", lambda: any(node.cli("GET", "b").strip() == "1024" for node in nodes[1:]))


def arm64_agrees_with_x86_64(work: Path) -> None:
    native, arm = launchers(work, "x86_64"), launchers(work, "aarch64")
    output("env", f"SHOAL_SERVER={native}/shoal-server", sys.executable, f"{ROOT}/tests/stock/arm64.py", arm)


def packages_have_the_programs_of_the_archives(work: Path) -> None:
    for machine, package in PACKAGES.items():
        check(package.stem.endswith("_" + output("dpkg-deb", "--field", package, "Architecture")), f"{package} has a wrong name")
        output("dpkg-deb", "--extract", package, work / package.stem)
        output("diff", "--recursive", work / package.stem / "usr/bin", unpacked(work, machine) / "bin")
        check("Lua.org" in (unpacked(work, machine) / "share/doc/shoal/copyright").read_text(), "the licences are missing")


def package_installs(_: Path) -> None:
    output(f"{ROOT}/packaging/check", PACKAGES["x86_64"])


def image_serves(work: Path) -> None:
    with container_of_image(work) as run:
        for name in PROGRAMS:
            expected = hashlib.sha256((unpacked(work, "x86_64") / "bin" / name).read_bytes()).hexdigest()
            check(output(*run, "sha256sum", f"/usr/bin/{name}").startswith(expected), f"the image has another {name}")
        with Server(*run, "shoal-entrypoint", "--dir", "/var/lib/shoal") as server:
            cli = (*run, "redis-cli", "-p", str(server.port))
            check(output(*cli, "set", "greeting", "hello") == "OK", "the server takes no write")
            output(*cli, "shutdown")
            check(server.process.wait(PATIENCE_S) == 0, "the container has failed")


def chart_names_the_image(_: Path) -> None:
    manifests = output("helm", "template", "shoal", CHART, "--set", "image.repository=shoal,auth.existingSecret=auth")
    check(re.search(rf'image: "?shoal:{re.escape(VERSION)}"?$', manifests, re.M) is not None, "the chart names another image")


def unpacked(work: Path, machine: str) -> Path:
    return work / f"shoal-{VERSION}-linux-{machine}"


def oldest_glibc(machine: str) -> Path:
    libraries = c_library(machine, GLIBC)
    if not libraries:
        raise Failure("a release needs this check")
    return libraries


def launchers(work: Path, machine: str) -> Path:
    """A folder of scripts that start the programs of an archive with the loader and the libraries of the oldest glibc."""
    folder, libraries = work / f"launchers-{machine}", oldest_glibc(machine)
    folder.mkdir(exist_ok=True)
    [loader] = libraries.glob("ld-linux-*")
    emulator = ["qemu-aarch64"] if machine == "aarch64" else []
    for name in PROGRAMS:
        command = [*emulator, loader, "--library-path", libraries, unpacked(work, machine) / "bin" / name]
        (folder / name).write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        (folder / name).chmod(0o755)
    return folder


@contextmanager
def container_of_image(work: Path) -> Iterator[list[str]]:
    """Loads the image's file into an empty store. Gives the words that run a program in it, as the image's user."""
    buildah = ["buildah", "--root", f"{work}/store", "--runroot", f"{work}/run", "--storage-driver", "vfs"]
    # Debian 12's Buildah takes the compressed file for a damaged one.
    with gzip.open(IMAGE) as packed, open(work / "image.tar", "wb") as plain:
        shutil.copyfileobj(packed, plain)
    container = output(*buildah, "from", "--quiet", f"docker-archive:{work}/image.tar")
    try:
        names = output(*buildah, "images", "--format", "{{.Name}}:{{.Tag}}")
        check(os.path.basename(names) == f"shoal:{VERSION}", f"the image is loaded as {names}")
        yield [*buildah, "run", "--isolation", "chroot", "--network", "host", container, "--"]
    finally:
        output(*buildah, "rm", container)


def output(*command: str | Path) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=10 * PATIENCE_S, check=False)
    check(done.returncode == 0, f"{shlex.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


if __name__ == "__main__":
    main()
