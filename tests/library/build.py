"""Has Cargo make what the check reads: rustdoc's JSON of a commit or of today's source, and the program that lists it."""

import json
import os
import re
import subprocess
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from reachable import Json, read_reachable

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
RUSTDOC = HERE / "rustdoc-json"
# The library crates and their folders. The simulations and the tests promise nothing.
CRATES = {
    "proto": "proto",
    "storage": "storage",
    "engine": "node/engine",
    "search": "node/search",
    "graph": "node/graph",
    "trust": "node/trust",
    "gossip": "gossip",
    "replication": "replication",
    "migration": "replication/migration",
    "regions": "replication/regions",
    "node": "node",
    "cli": "cli",
}


def documents_of_today() -> dict[str, Json]:
    """The JSON of each library crate, as the source is now."""
    return _document(ROOT, "--locked")


def documents_of(commit: str) -> dict[str, Json]:
    """The JSON of each library crate of a commit. The build folder keeps it while the way to make it is the same."""
    commit = run("git", "rev-parse", "--verify", f"{commit}^{{commit}}").strip()
    recipe = run("rustc", "--version") + RUSTDOC.read_text() + (HERE / "reachable.py").read_text() + repr(CRATES)
    kept = TARGET / "library" / f"{commit}-{zlib.crc32(recipe.encode()):08x}.json"
    if not kept.exists():
        with source_of(commit) as source:
            # Cargo tells the crates of two workspaces apart by name and version alone. With today's version, it would take
            # what it has compiled from one source for the other.
            manifest = source / "Cargo.toml"
            manifest.write_text(re.sub(r'(?m)^version = ".*"', f'version = "0.0.0+{commit}"', manifest.read_text(), count=1))
            documents = _document(source)
        kept.parent.mkdir(parents=True, exist_ok=True)
        kept.with_suffix(".part").write_text(json.dumps(documents))
        kept.with_suffix(".part").rename(kept)
    return dict(json.loads(kept.read_text()))


@contextmanager
def source_of(commit: str) -> Iterator[Path]:
    """A folder with the files of a commit. A shallow clone lacks the commit."""
    with tempfile.TemporaryDirectory() as folder:
        run("git", "archive", "--output", f"{folder}/source.tar", commit)
        run("tar", "--extract", "--touch", "--file", f"{folder}/source.tar", "--directory", folder)
        yield Path(folder)


@cache
def lister() -> Path:
    """Builds the program in `lister/`."""
    folder = TARGET / "library" / "lister"
    run("cargo", "build", "--quiet", "--locked", "--manifest-path", HERE / "lister/Cargo.toml", "--target-dir", folder)
    return folder / "debug/lister"


def run(*command: str | Path) -> str:
    """Runs a program in the repository's root, so with its toolchain and Cargo settings. Exits if it fails."""
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"failed: {' '.join(map(str, command))}")
    return done.stdout


def _document(source: Path, *options: str) -> dict[str, Json]:
    files = {crate: TARGET / "doc" / f"{crate}.json" for crate, folder in CRATES.items() if (source / folder).exists()}
    for file in files.values():
        file.unlink(missing_ok=True)
    # With `--workspace` and `--examples` the dependencies have the features of a build of all tests, and are shared with it.
    targets = ["--workspace", "--lib", "--examples", "--no-deps"]
    places = ["--manifest-path", str(source / "Cargo.toml"), "--target-dir", str(TARGET)]
    run("env", f"RUSTDOC={RUSTDOC}", "cargo", "doc", "--quiet", *targets, *places, *options)
    return {crate: read_reachable(file) for crate, file in files.items()}
