#!/usr/bin/env python3
"""Checks that every public name of earlier commits is still there, for programs that use the crates as libraries.

usage: old_paths.py COMMIT ...

It reads the modules, items, methods, fields and variants from the source of each commit, which rustfmt has laid out. Then it
writes a crate whose documentation links to all of them, and rustdoc resolves the links against today's source. It does not
compare signatures.
"""

import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CRATES = {"proto": "proto", "storage": "storage", "engine": "node/engine", "search": "node/search", "trust": "node/trust",
          "gossip": "gossip", "replication": "replication", "migration": "replication/migration", "node": "node", "cli": "cli"}
TESTS = re.compile(r"^#\[cfg\((?:all\()?(?:test|loom).*\n(?:#.*\n)*(?:.*;\n|.*\{\n(?s:.*?)^\}\n)", re.M)
ITEM = re.compile(r"^pub (?:(?:const|async|unsafe) )*(fn|struct|enum|trait|type|const|static) (\w+)", re.M)
BLOCK = re.compile(r"^(?:pub (struct|enum|trait)|(impl)(?:<[^{]*?>)?) (\w+)(?:<[^{]*>|: [^{]*)? \{\n(.*?)^\}", re.M | re.S)
MEMBERS = {
    "struct": re.compile(r"^    pub (\w+):", re.M),
    "enum": re.compile(r"^    ([A-Z]\w*)", re.M),
    "trait": re.compile(r"^    (?:(?:async|unsafe) )*fn (\w+)", re.M),
    "impl": re.compile(r"^    pub (?:(?:const|async|unsafe) )*(?:fn|const) (\w+)", re.M),
}
# With these rustdoc tells a function from a module, and a field from a method, of the same name.
PREFIXES = {"fn": "fn@", "const": "const@", "static": "static@"}


def modules(file, path, is_public):
    """Each module from this file down: its path, whether programs can name it, and its text without tests."""
    text = TESTS.sub("", file.read_text())
    yield path, is_public, re.sub(r"^    #\[cfg\(test\)\]\n.*\n", "", text, flags=re.M)
    folder = file.parent if file.stem in ("lib", "mod") else file.with_suffix("")
    for visibility, name in re.findall(r"^(pub\S* )?mod (\w+);", text, re.M):
        child = folder / f"{name}.rs"
        child = child if child.exists() else folder / name / "mod.rs"
        yield from modules(child, f"{path}::{name}", is_public and visibility == "pub ")


def reexports(text):
    """The names that `pub use` gives, each with the name of the item."""
    for tree in re.findall(r"^pub use ([^;]*);", text, re.M):
        for original, alias in re.findall(r"(\w+)(?: as (\w+))?\s*(?=[,}]|$)", tree):
            if original != "self":
                yield alias or original, original


def links(source, crate):
    """A link for each public name of a crate."""
    found = list(modules(source / CRATES[crate] / "src/lib.rs", crate, True))
    homes, members = defaultdict(list), defaultdict(set)
    for path, _, text in found:
        for _, name in ITEM.findall(text):
            homes[name].append(path)
    private = {name for _, _, text in found for name in re.findall(r"^(?:pub\(\w+\) )?(?:struct|enum) (\w+)", text, re.M)}
    for path, _, text in found:
        for kind, is_impl, name, body in BLOCK.findall(text):
            home = homes[name][0] if len(homes[name]) == 1 and name not in private else path
            prefix = {"struct": "field@", "enum": "variant@"}.get(kind, "value@")
            members[home, name] |= {(prefix, member) for member in MEMBERS[kind or is_impl].findall(body)}
    for path, is_public, text in found:
        if not is_public:
            continue
        yield f"mod@{path}"
        named = [(PREFIXES.get(kind, ""), name, name, [path]) for kind, name in ITEM.findall(text)]
        named += [("", name, original, homes[original]) for name, original in reexports(text)]
        for prefix, name, original, places in named:
            home = places[0] if len(places) == 1 else ""
            yield f"{prefix}{path}::{name}"
            yield from (f"{sort}{path}::{name}::{member}" for sort, member in members[home, original])


def links_of(commit):
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True).stdout
        subprocess.run(["tar", "--extract", "--directory", folder], input=archive, check=True)
        crates = [crate for crate, path in CRATES.items() if Path(folder, path, "src/lib.rs").exists()]
        return {link for crate in crates for link in links(Path(folder), crate)}


def unresolved(wanted):
    """Has rustdoc resolve the links, in a crate that depends on all of today's."""
    with tempfile.TemporaryDirectory() as folder:
        dependencies = "".join(f'{crate} = {{ path = "{ROOT / path}" }}\n' for crate, path in CRATES.items())
        manifest = f'[package]\nname = "old_paths"\nedition = "2024"\n[lib]\npath = "lib.rs"\n[dependencies]\n{dependencies}'
        Path(folder, "Cargo.toml").write_text(manifest)
        Path(folder, "Cargo.lock").write_text((ROOT / "Cargo.lock").read_text())
        uses = "".join(f"extern crate {crate};\n" for crate in CRATES)
        Path(folder, "lib.rs").write_text("".join(f"//! - [`{link}`]\n" for link in wanted) + uses)
        command = ["cargo", "doc", "--no-deps", "--message-format", "short", "--manifest-path", f"{folder}/Cargo.toml"]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(done.stderr)
    lines = re.findall(r"^lib\.rs:(\d+):\d+: warning: (?:unresolved link|incompatible link)", done.stderr, re.M)
    return {wanted[int(line) - 1] for line in lines}


def main():
    if len(sys.argv) < 2:
        raise SystemExit(__doc__)
    wanted = sorted(set().union(*map(links_of, sys.argv[1:])))
    # A check that finds nothing missing must be able to.
    control = "value@node::Config::never_was"
    gone = unresolved([*wanted, control])
    if control not in gone:
        raise SystemExit("rustdoc has not reported a name that does not exist")
    gone.remove(control)
    known = {line for line in Path(__file__).with_name("gone.txt").read_text().splitlines() if not line.startswith("#")}
    print(f"{len(wanted)} public names; {len(gone & known)} are gone and listed in gone.txt")
    if gone - known:
        raise SystemExit("These are gone too:\n" + "\n".join(sorted(gone - known)))


if __name__ == "__main__":
    main()
