"""Finds each path by which a program can name an item, in rustdoc's JSON of several crates.

rustdoc lists an item once, where it is defined, and each `pub use` as it is written. This follows them, also into other crates.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from reachable import Json, inner_of, kind_of

TYPES = ("struct", "enum", "union", "trait", "type_alias")


class Key(NamedTuple):
    """An item. Each crate's JSON has ids of its own."""

    crate: str
    id: int


class Name(NamedTuple):
    """A name in a module. A string as `target` is the path of an item outside the workspace."""

    name: str
    target: Key | str
    is_hidden: bool


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


class Crates:
    """The library crates of one commit."""

    def __init__(self, documents: dict[str, Json]) -> None:
        self.documents = documents
        self._defined = {
            (tuple(entry["path"]), entry["kind"]): Key(crate, int(number))
            for crate, document in documents.items()
            for number, entry in document["paths"].items()
            if entry["crate_id"] == 0 and number in document["index"]
        }
        # For each item its paths, and whether `#[doc(hidden)]` stands somewhere on the way.
        self.paths: dict[Key | str, dict[str, bool]] = defaultdict(dict)
        for crate, document in documents.items():
            self._walk(Name(crate, Key(crate, document["root"]), False), ())

    def __getitem__(self, key: Key) -> Json:
        item: Json = self.documents[key.crate]["index"][str(key.id)]
        return item

    def resolve(self, crate: str, number: int | None) -> Key | None:
        """The item that an id in a crate's JSON means, if the workspace has it. A second name of a struct is that struct."""
        if number is None:
            return None
        document = self.documents[crate]
        entry = document["paths"].get(str(number))
        if entry and entry["crate_id"] != 0:
            key = self._defined.get((tuple(entry["path"]), entry["kind"]))
        else:
            key = Key(crate, number) if str(number) in document["index"] else None
        return key and (self._struct_behind(key) or key)

    def aliased(self, key: Key) -> Key | None:
        """The type on the right of a `pub type`."""
        item = self[key]
        path = kind_of(item) == "type_alias" and inner_of(item)["type"].get("resolved_path")
        return self.resolve(key.crate, path["id"]) if path else None

    def fields(self, key: Key) -> list[Key]:
        """The public fields of a struct or a variant."""
        shape = inner_of(self[key])["kind"]
        if isinstance(shape, str):
            return []
        numbers = shape["tuple"] if "tuple" in shape else next(iter(shape.values()))["fields"]
        return [Key(key.crate, number) for number in numbers if number is not None]

    def _struct_behind(self, key: Key) -> Key | None:
        """`pub type Old<T> = New<T>` does all that `pub use` does, unless `New` has a constructor or variants to import."""
        target = self.aliased(key)
        if not target or kind_of(self[target]) != "struct":
            return None
        alias, struct = inner_of(self[key]), inner_of(self[target])
        if struct["kind"] == "unit" or None not in struct["kind"].get("tuple", [None]):
            return None
        given = (alias["type"]["resolved_path"]["args"] or {}).get("angle_bracketed", {}).get("args", [])
        arguments = [argument.get("lifetime") or argument.get("type", {}).get("generic") for argument in given]
        parameters = [parameter["name"] for parameter in alias["generics"]["params"]]
        return target if arguments == parameters and len(parameters) == len(struct["generics"]["params"]) else None

    def _walk(self, at: Name, above: tuple[Key, ...]) -> None:
        self.paths[at.target][at.name] = at.is_hidden and self.paths[at.target].get(at.name, True)
        if isinstance(at.target, Key) and kind_of(self[at.target]) == "module" and at.target not in above:
            for name, target, hidden in self._names(at.target, ()):
                self._walk(Name(f"{at.name}::{name}", target, at.is_hidden or hidden), (*above, at.target))

    def _names(self, module: Key, above: tuple[Key, ...]) -> Iterator[Name]:
        """What a module exports, or what `*` takes from an enum."""
        if module in above:
            return
        inner = inner_of(self[module])
        written: list[Name] = []
        globbed: list[Name] = []
        for number in inner["variants"] if "variants" in inner else inner["items"]:
            item = self[Key(module.crate, number)]
            use = item["inner"].get("use")
            target = self.resolve(module.crate, use["id"] if use else number)
            hidden = is_hidden(item)
            if use and use["is_glob"] and target:
                names = self._names(target, (*above, module))
                globbed += [name._replace(is_hidden=name.is_hidden or hidden) for name in names]
            elif use:
                name = "*" if use["is_glob"] else use["name"]
                written.append(Name(name, target or use["source"], hidden or bool(target and is_hidden(self[target]))))
            elif target:
                written.append(Name(item["name"], target, hidden))
        taken = {self._place(name) for name in written}
        yield from written
        yield from (name for name in globbed if self._place(name) not in taken)

    def _place(self, name: Name) -> tuple[str, bool]:
        """A name with its namespace: a module or a type does not shadow a function."""
        return name.name, isinstance(name.target, str) or kind_of(self[name.target]) in (*TYPES, "module")
