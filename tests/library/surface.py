"""The public surface of the crates as lines of text, which can be compared between commits.

The crate `public-api` writes the signatures. Left alone, it sees one crate at a time and calls a type by its shortest path, so
a move would change each signature that names the type. So it gets JSON in which a type has the name that it had before.
"""

import json
import re
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from build import lister, run
from paths import TYPES, Crates, Key, is_hidden
from reachable import Json, inner_of, is_reference, kind_of

# No item has these ids.
NO_ID, FIRST_NEW_ID = 2**32 - 1, 2**31
# What a type lacks promises nothing, and programs on stable Rust cannot name the other two.
NO_PROMISE = re.compile(r" !|core::marker::(Freeze|UnsafeUnpin) for ")


@dataclass
class Surface:
    # What signatures call the types and traits.
    type_names: set[str] = field(default_factory=set)
    # All paths of items, with hidden ones.
    paths: set[str] = field(default_factory=set)
    # All that a program can rely on.
    lines: set[str] = field(default_factory=set)
    # The lines that count as growth if they are new: no second names, no implementations of traits, nothing hidden.
    shown: set[str] = field(default_factory=set)
    # What a program may list in full: the fields of a struct or a variant, and the variants of an enum.
    complete: dict[str, frozenset[str]] = field(default_factory=dict)
    # What a program must write to implement a trait.
    required: dict[str, frozenset[str]] = field(default_factory=dict)


def surface_of(crates: Crates, before: Surface | None = None) -> Surface:
    """Lists the crates, with the names that their types had in `before`."""
    return _Listing(crates, before or Surface()).surface


def broken(old: Surface, new: Surface) -> list[str]:
    """What could keep a program for `old` from compiling."""
    kept = new.lines | {_without_const(line) for line in new.lines}
    found = [f"removed or changed: {line}" for line in old.lines - kept]
    for name, members in old.complete.items():
        if name not in new.complete:
            found.append(f"can no longer be built or matched in full: {name}")
        elif added := new.complete[name] - members:
            found.append(f"new in {name}: {', '.join(sorted(added))}")
    for name, members in old.required.items():
        if added := new.required.get(name, frozenset()) - members:
            found.append(f"newly required by trait {name}: {', '.join(sorted(added))}")
    return sorted(found)


def grown(old: Surface, new: Surface) -> set[str]:
    """The lines of new items that are not hidden."""
    return {line for line in new.shown - old.lines if _without_const(line) not in old.lines}


def _without_const(line: str) -> str:
    """A function may become `const`."""
    return re.sub(r"^(pub (?:unsafe )?)const (?=fn )", r"\1", line)


class _Listing:
    def __init__(self, crates: Crates, before: Surface) -> None:
        self.crates, self.before = crates, before
        self.surface = Surface(paths={path for paths in crates.paths.values() for path in paths})
        self.names = {key: self._choose_name(key) for key in self._items() if kind_of(crates[key]) in TYPES}
        self.surface.type_names = set(self.names.values())
        for target, paths in crates.paths.items():
            if isinstance(target, str):
                self.surface.lines |= {f"pub use {target} as {path}" for path in paths}
            elif kind_of(crates[target]) == "module":
                self.surface.lines |= {f"pub mod {path}" for path in paths}
            elif target in self.names:
                self.surface.lines |= {f"pub use {self.names[target]} as {path}" for path in paths if path != self.names[target]}
        for crate in crates.documents:
            self._list(crate)

    def _items(self) -> Iterator[Key]:
        for crate, document in self.crates.documents.items():
            keys = (Key(crate, item["id"]) for item in document["index"].values())
            yield from (key for key in keys if self.crates.resolve(*key) == key)

    def _choose_name(self, key: Key) -> str:
        """The earlier name, or the shortest path. A type that programs can be handed but cannot name is `crate::_::Name`."""
        pathless = f"{key.crate}::_::{self.crates[key]['name']}"
        paths = [*sorted(self.crates.paths.get(key, {}), key=lambda path: (path.count("::"), path)), pathless]
        return next((path for path in paths if path in self.before.type_names), paths[0])

    def _list(self, crate: str) -> None:
        """A type is listed once, with its members. A function or a constant is listed under each of its paths."""
        tops = [(key, name) for key, name in self.names.items() if key.crate == crate]
        for key, paths in self.crates.paths.items():
            if isinstance(key, Key) and key.crate == crate and kind_of(self.crates[key]) not in (*TYPES, "module"):
                tops += [(key, path) for path in paths]
        children = self._render(crate, tops)
        for key, line in children[FIRST_NEW_ID]:
            paths = self.crates.paths.get(key, {})
            is_old = not self.before.paths.isdisjoint(paths) or self.names.get(key) in self.before.type_names
            is_shown = not all(paths.values()) if paths else is_old
            self._add(key, line, is_shown and not is_old)
            if key in self.names:
                self._add_members(key, children, is_shown)
                self._add_limits(key, self.names[key])

    def _add(self, key: Key, line: str, is_shown: bool) -> None:
        self.surface.lines.add(line)
        if is_shown and not is_hidden(self.crates[key]):
            self.surface.shown.add(line)

    def _add_members(self, parent: Key, children: dict[int, set[tuple[Key, str]]], is_shown: bool) -> None:
        for key, line in children[parent.id]:
            item = self.crates[key]
            if kind_of(item) != "impl":
                self._add(key, line, is_shown)
                self._add_members(key, children, is_shown and not is_hidden(item))
            elif inner_of(item)["trait"] is None:
                for member, signature in children[key.id]:
                    self._add(member, self._of_inherent(member, signature, line), is_shown and not is_hidden(item))
            elif not NO_PROMISE.search(line):
                # The trait has the signatures of the methods.
                types = {f"{text} in {line}" for member, text in children[key.id] if kind_of(self.crates[member]) == "assoc_type"}
                self.surface.lines |= {line.removeprefix("unsafe "), *types}

    def _of_inherent(self, member: Key, signature: str, header: str) -> str:
        """Spells out `Self`, and adds the bounds of the block."""
        owner = re.search(rf"(?:fn|const) (?!fn |async )(.*?)::{self.crates[member]['name']}\b", signature)
        signature = re.sub(r"\bSelf\b", owner[1], signature) if owner else signature
        return f"{signature} in {header}" if ": " in header else signature

    def _add_limits(self, key: Key, name: str) -> None:
        """Notes what must not get more members."""
        item = self.crates[key]
        kind, inner = kind_of(item), inner_of(item)
        is_open = "non_exhaustive" in item["attrs"]
        if kind == "trait":
            members = [self.crates[Key(key.crate, number)] for number in inner["items"]]
            self.surface.required[name] = frozenset(member["name"] for member in members if not _has_default(member))
            if inner["is_dyn_compatible"]:
                self.surface.lines.add(f"dyn {name}")
        elif kind == "enum":
            variants = [Key(key.crate, number) for number in inner["variants"]]
            for variant in variants:
                self._add_limits(variant, f"{name}::{self.crates[variant]['name']}")
            if not is_open:
                self._add_complete(f"enum {name}", variants)
        elif kind in ("struct", "variant") and not is_open and not _has_private_fields(inner["kind"]):
            shape = "unit " if isinstance(inner["kind"], str) else ""
            self._add_complete(f"{shape}{kind} {name}", self.crates.fields(key))

    def _add_complete(self, name: str, members: list[Key]) -> None:
        # Types without a path may share a name.
        others = self.surface.complete.get(name, frozenset())
        self.surface.complete[name] = others | {self.crates[member]["name"] for member in members}

    def _render(self, crate: str, tops: list[tuple[Key, str]]) -> dict[int, set[tuple[Key, str]]]:
        """Has `public-api` list a module that exports `tops` under these names. Gives the items and lines below each id."""
        document = self.crates.documents[crate]
        index = {number: self._renamed(crate, item) for number, item in document["index"].items()}
        root = index[str(document["root"])] | {"id": FIRST_NEW_ID, "name": None}
        uses = range(FIRST_NEW_ID + 1, FIRST_NEW_ID + 1 + len(tops))
        index[str(FIRST_NEW_ID)] = root | {"inner": {"module": {"is_crate": True, "is_stripped": False, "items": list(uses)}}}
        for number, (key, name) in zip(uses, tops, strict=True):
            use = {"source": name, "name": name, "id": key.id, "is_glob": False}
            index[str(number)] = root | {"id": number, "inner": {"use": use}}
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "crate.json")
            file.write_text(json.dumps(document | {"root": FIRST_NEW_ID, "index": index}))
            rows = [row.split("\t") for row in run(lister(), file).splitlines()]
        children = defaultdict(set)
        for number_text, parent, line in rows:
            children[int(parent)].add((Key(crate, int(number_text)), line.replace("#[non_exhaustive] ", "")))
        return children

    def _renamed(self, crate: str, item: Json) -> Json:
        """A copy of an item, in which each type of the workspace is a bare name."""

        def copy(value: Any) -> Any:
            if isinstance(value, list):
                return [copy(element) for element in value]
            if not isinstance(value, dict):
                return value
            if is_reference(value) and (key := self.crates.resolve(crate, value["id"])) in self.names:
                return {"path": self.names[key], "id": NO_ID, "args": copy(value["args"])}
            return {name: copy(element) for name, element in value.items()}

        inner = inner_of(item)
        if kind_of(item) == "struct" and "tuple" in inner["kind"] and not self.crates.fields(Key(crate, item["id"])):
            # A program cannot tell whether private fields have names.
            item = item | {"inner": {"struct": inner | {"kind": "unit"}}}
        return item | {"inner": copy(item["inner"])}


def _has_default(member: Json) -> bool:
    inner = inner_of(member)
    return bool(inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind_of(member)]])


def _has_private_fields(shape: Json | str) -> bool:
    if isinstance(shape, str):
        return False
    return None in shape["tuple"] if "tuple" in shape else bool(next(iter(shape.values()))["has_stripped_fields"])
