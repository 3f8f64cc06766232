"""Cuts rustdoc's JSON of a whole crate down to what a program can reach.

rustdoc's own cut drops the methods of a public type in a private module, although a program that is handed one can call them.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def kind_of(item: Json) -> str:
    return str(next(iter(item["inner"])))


def inner_of(item: Json) -> Json:
    inner = item["inner"][kind_of(item)]
    return inner if isinstance(inner, dict) else {}


def is_reference(value: Json) -> bool:
    """Whether this part of a signature names a type or a trait."""
    return value.keys() == {"path", "id", "args"}


def read_reachable(file: Path) -> Json:
    """Reads the JSON of a crate with its private items."""
    document: Json = json.loads(file.read_text())
    items = {item["id"]: item for item in document["index"].values() if item["crate_id"] == 0}
    kept: dict[int, Json] = {}
    waiting_impls: set[int] = set()
    todo = [document["root"]]
    while todo:
        while todo:
            if (number := todo.pop()) in items and number not in kept:
                kept[number] = item = items[number] | {"docs": None, "links": {}, "span": None}
                todo += _cut(item, items)
                todo += (other for other in _references(item["inner"]) if _is_public(other, items))
                waiting_impls.update(other for other in _impls(item) if other in items)
        # An implementation counts once a program can reach both its type and its trait.
        todo = [number for number in waiting_impls if _applies(inner_of(items[number]), items, kept)]
        waiting_impls.difference_update(todo)
    for item in kept.values():
        _impls(item)[:] = [number for number in _impls(item) if number in kept]
    return document | {"index": {str(number): item for number, item in kept.items()}}


def _cut(item: Json, items: dict[int, Json]) -> list[int]:
    """Removes the private members of an item, and gives the others."""
    kind, inner = kind_of(item), inner_of(item)
    if kind == "module" or (kind == "impl" and inner["trait"] is None):
        inner["items"] = [number for number in inner["items"] if _is_public(number, items)]
    if kind == "use":
        return [inner["id"]]
    shape = inner["kind"] if kind in ("struct", "variant") else None
    if not isinstance(shape, dict):
        return list(inner.get("items") or inner.get("variants") or inner.get("fields") or [])
    named = shape.get("plain") or shape.get("struct")
    declared = named["fields"] if named else shape["tuple"]
    public = [number for number in declared if kind == "variant" or _is_public(number, items)]
    if named:
        named.update(fields=public, has_stripped_fields=public != declared)
    else:
        shape["tuple"] = [number if number in public else None for number in declared]
    return public


def _is_public(number: int, items: dict[int, Json]) -> bool:
    return number in items and items[number]["visibility"] == "public"


def _impls(item: Json) -> list[int]:
    inner = inner_of(item)
    numbers: list[int] = inner["impls"] if "impls" in inner else inner.get("implementations", [])
    return numbers


def _applies(impl: Json, items: dict[int, Json], kept: dict[int, Json]) -> bool:
    named = _references([impl["trait"], impl["for"]])
    return impl["blanket_impl"] is None and all(number in kept or number not in items for number in named)


def _references(value: Any) -> Iterator[int]:
    if isinstance(value, dict):
        if is_reference(value):
            yield value["id"]
        value = list(value.values())
    if isinstance(value, list):
        for element in value:
            yield from _references(element)
