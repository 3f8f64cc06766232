"""The public names of commits from before the promise. Their signatures are not kept, but their names are.

It reads the modules, items, methods, fields and variants from the source, which rustfmt has laid out. So nothing old is compiled.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from build import CRATES, source_of
from paths import Crates, Key
from reachable import inner_of, kind_of

TESTS = re.compile(r"^#\[cfg\((?:all\()?(?:test|loom).*\n(?:#.*\n)*(?:.*;\n|.*\{\n(?s:.*?)^\}\n)", re.M)
ITEM = re.compile(r"^pub (?:(?:const|async|unsafe) )*(fn|struct|enum|trait|type|const|static) (\w+)", re.M)
BLOCK = re.compile(r"^(?:pub (struct|enum|trait)|(impl)(?:<[^{]*?>)?) (\w+)(?:<[^{]*>|: [^{]*)? \{\n(.*?)^\}", re.M | re.S)
MEMBERS = {
    "struct": re.compile(r"^    pub (\w+):", re.M),
    "enum": re.compile(r"^    ([A-Z]\w*)", re.M),
    "trait": re.compile(r"^    (?:(?:async|unsafe) )*fn (\w+)", re.M),
    "impl": re.compile(r"^    pub (?:(?:const|async|unsafe) )*(?:fn|const) (\w+)", re.M),
}
# These tell a function from a module, and a field from a method, of the same name.
PREFIXES = {"fn": "fn@", "const": "const@", "static": "static@"}
KINDS = {"function": "fn@", "constant": "const@", "static": "static@", "module": "mod@"}


def modules(file: Path, path: str, is_public: bool) -> Iterator[tuple[str, bool, str]]:
    """Each module from this file down: its path, whether programs can name it, and its text without tests."""
    text = TESTS.sub("", file.read_text())
    yield path, is_public, re.sub(r"^    #\[cfg\(test\)\]\n.*\n", "", text, flags=re.M)
    folder = file.parent if file.stem in ("lib", "mod") else file.with_suffix("")
    for visibility, name in re.findall(r"^(pub\S* )?mod (\w+);", text, re.M):
        child = folder / f"{name}.rs"
        child = child if child.exists() else folder / name / "mod.rs"
        yield from modules(child, f"{path}::{name}", is_public and visibility == "pub ")


def reexports(text: str) -> Iterator[tuple[str, str]]:
    """The names that `pub use` gives, each with the name of the item."""
    for tree in re.findall(r"^pub use ([^;]*);", text, re.M):
        for original, alias in re.findall(r"(\w+)(?: as (\w+))?\s*(?=[,}]|$)", tree):
            if original != "self":
                yield alias or original, original


def names(source: Path, crate: str) -> Iterator[str]:
    """Each public name of a crate."""
    found = list(modules(source / CRATES[crate] / "src/lib.rs", crate, True))
    homes: dict[str, list[str]] = defaultdict(list)
    members: dict[tuple[str, str], set[tuple[str, str]]] = defaultdict(set)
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


def names_of(commit: str) -> set[str]:
    with source_of(commit) as source:
        crates = [crate for crate, folder in CRATES.items() if (source / folder / "src/lib.rs").exists()]
        return {name for crate in crates for name in names(source, crate)}


def names_in(crates: Crates) -> set[str]:
    """Today's names, in the same form."""
    found = set()
    for key, paths in crates.paths.items():
        if isinstance(key, Key):
            prefixes = {"", KINDS.get(kind_of(crates[key]), "")}
            own = list(members_of(crates, crates.aliased(key) or key))
        else:
            prefixes, own = {""}, []
        found |= {prefix + path for path in paths for prefix in prefixes}
        found |= {f"{prefix}{path}::{member}" for path in paths for prefix, member in own}
    return found


def members_of(crates: Crates, key: Key) -> Iterator[tuple[str, str]]:
    """The fields, variants, methods and constants of a type or a trait, each with its prefix."""
    kind, inner = kind_of(crates[key]), inner_of(crates[key])
    if kind == "struct":
        yield from (("field@", crates[field]["name"]) for field in crates.fields(key))
    values = [number for block in inner.get("impls", []) for number in inner_of(crates[Key(key.crate, block)])["items"]]
    for prefix, numbers in ("variant@", inner.get("variants", [])), ("value@", inner["items"] if kind == "trait" else values):
        yield from ((prefix, crates[Key(key.crate, number)]["name"]) for number in numbers)
