"""Cypher queries with their parameters, and compact replies as Python's values."""

import json
from dataclasses import dataclass
from typing import Any

from .checks import wait
from .client import Client
from .resp import Error, Word


class Refused(RuntimeError):
    """A query was answered with an error."""


@dataclass(eq=False)
class Node:
    id: int
    labels: set[str]
    properties: dict[str, Any]


@dataclass(eq=False)
class Edge:
    id: int
    type: str
    source: int
    target: int
    properties: dict[str, Any]


@dataclass
class Path:
    nodes: list[Node]
    edges: list[Edge]


@dataclass
class Other:
    """A point, vector or time, as it was sent."""

    code: int
    content: Any


def literal(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"`{key}`:{literal(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(literal, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


def query(key: Word, text: str, **parameters: object) -> list[Word]:
    """The command, as FalkorDB's clients send it."""
    head = "".join(f"{name}={literal(value)} " for name, value in parameters.items())
    return ["GRAPH.QUERY", key, f"CYPHER {head}{text}" if head else text, "--compact"]


def wait_for_indexes(port: int) -> None:
    """FalkorDB builds indexes and constraints in the background."""
    with Client(port) as client:
        keys: Any = client.call("GRAPH.LIST")
        asked = [
            ["GRAPH.RO_QUERY", key, f"CALL db.{table}() YIELD status"] for key in keys for table in ("indexes", "constraints")
        ]
        wait("indexes", lambda: "UNDER CONSTRUCTION" not in str(client.calls(asked)))


class Graph:
    """One key of a server. `columns` are those of the last query."""

    def __init__(self, client: Client, key: Word) -> None:
        self.client, self.key = client, key
        self.columns: list[str] = []
        self._names: dict[str, list[str]] = {}

    def delete(self) -> None:
        self.client.call("DEL", self.key)
        self._names.clear()

    def rows(self, text: str, **parameters: object) -> list[list[Any]]:
        reply: Any = self.client.call(*query(self.key, text, **parameters))
        for part in (reply, reply[-1]):
            if isinstance(part, Error):
                raise Refused(part.decode(errors="replace"))
        header, cells = reply[:-1] or ([], [])
        rows = [[self._value(*cell) for cell in row] for row in cells]
        self.columns = [name.decode() for _, name in header]
        return rows

    def column(self, text: str) -> list[Any]:
        return [row[0] for row in self.rows(text)]

    def entities(self) -> tuple[list[Node], list[Edge]]:
        return self.column("MATCH (n) RETURN n"), self.column("MATCH ()-[e]->() RETURN e")

    def _name(self, table: str, number: int) -> str:
        if number >= len(self._names.get(table, [])):
            self._names[table] = self.column(f"CALL db.{table}()")
        return self._names[table][number]

    def _properties(self, triples: Any) -> dict[str, Any]:
        return {self._name("propertyKeys", key): self._value(*cell) for key, *cell in triples}

    def _value(self, code: int, content: Any) -> Any:
        match code:
            case 1 | 3:
                return content
            case 2:
                return content.decode()
            case 4:
                return {b"true": True, b"false": False}[content]
            case 5:
                return float(content)
            case 6:
                return [self._value(*cell) for cell in content]
            case 7:
                number, kind, source, target, properties = content
                return Edge(number, self._name("relationshipTypes", kind), source, target, self._properties(properties))
            case 8:
                return Node(content[0], {self._name("labels", label) for label in content[1]}, self._properties(content[2]))
            case 9:
                return Path(*(self._value(*cell) for cell in content))
            case 10:
                return {key.decode(): self._value(*cell) for key, cell in zip(content[::2], content[1::2], strict=True)}
        return Other(code, content)
