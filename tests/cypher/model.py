"""What Cypher means, in the plainest way: comparisons, and a matcher that tries every node and edge from left to right.

Each entity has a unique property `u`. Ids are never compared, because they depend on the order in which a plan makes entities.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from harness.graph import Edge, Node, Path

Row = dict[str, Any]
Fact = bool | None


class TooLarge(Exception):
    """The model gives up on a query."""


def rank(value: Any) -> tuple[Any, ...]:
    """Values have the order of ORDER BY by this key, and those with equal keys are one group."""
    match value:
        case Node() | Edge():
            return 0, value.properties["u"]
        case list():
            return 1, *map(rank, value)
        case Path():
            return 2, rank(value.nodes), rank(value.edges)
        case str():
            return 3, value
        case bool():
            return 4, value
        case int() | float():
            return 5, value
    return (6,)


def equal(a: Any, b: Any) -> Fact:
    """Lists have no nulls here."""
    return None if a is None or b is None else rank(a) == rank(b)


def less(a: Any, b: Any) -> Fact:
    """Lists have only numbers here."""
    return None if a is None or rank(a)[0] != rank(b)[0] else rank(a) < rank(b)


def negated(fact: Fact) -> Fact:
    return None if fact is None else not fact


def some(*facts: Fact) -> Fact:
    return True if True in facts else None if None in facts else False


def every(*facts: Fact) -> Fact:
    return negated(some(*map(negated, facts)))


def groups(rows: Iterable[Row], key: Callable[[Row], list[Any]]) -> list[list[Row]]:
    found: dict[object, list[Row]] = {}
    for row in rows:
        found.setdefault(rank(key(row)), []).append(row)
    return [*found.values()]


def distinct(rows: Iterable[Row]) -> list[Row]:
    return [group[0] for group in groups(rows, lambda row: [*row.values()])]


@dataclass
class Part:
    """A node or an edge of a pattern. A node needs all the labels, an edge one of them."""

    name: str
    labels: list[str]
    properties: dict[str, Callable[[Row], Any]]
    arrow: str = ""
    lengths: range | None = None

    def fits(self, entity: Node | Edge, row: Row) -> bool:
        if isinstance(entity, Node):
            has_labels = entity.labels.issuperset(self.labels)
        else:
            has_labels = not self.labels or entity.type in self.labels
        return has_labels and all(equal(entity.properties.get(key), value(row)) for key, value in self.properties.items())


@dataclass
class Pattern:
    name: str
    parts: list[Part]


def bound(row: Row, name: str, value: object) -> list[Row]:
    """The row with the variable, unless that has another value already."""
    if not name:
        return [row]
    return [{**row, name: value}] if row.get(name, value) is value else []


class Model:
    def __init__(self) -> None:
        self.nodes: dict[int, Node] = {}
        self.edges: list[Edge] = []
        self.steps_left = 0
        self._ids = itertools.count()

    def add_node(self, labels: Iterable[str], properties: Row) -> Node:
        node = Node(next(self._ids), set(labels), properties)
        self.nodes[node.id] = node
        return node

    def add_edge(self, source: Node, kind: str, target: Node, properties: Row) -> None:
        self.edges.append(Edge(next(self._ids), kind, source.id, target.id, properties))

    def delete(self, entity: Node | Edge) -> None:
        self.nodes.pop(entity.id, None)
        self.edges = [edge for edge in self.edges if entity.id not in (edge.id, edge.source, edge.target)]

    def spend(self, steps: int) -> None:
        self.steps_left -= steps
        if self.steps_left < 0:
            raise TooLarge

    def matches(self, patterns: list[Pattern], row: Row, used: tuple[Edge, ...] = ()) -> Iterator[Row]:
        """No edge occurs twice in a match."""
        self.spend(1)
        if not patterns:
            yield row
            return
        for node in self.nodes.values():
            for found, path in self._rest(patterns[0].parts, row, Path([node], []), used):
                for named in bound(found, patterns[0].name, path):
                    yield from self.matches(patterns[1:], named, (*used, *path.edges))

    def _rest(self, parts: list[Part], row: Row, path: Path, used: tuple[Edge, ...]) -> Iterator[tuple[Row, Path]]:
        """`parts` begin with the node at which `path` ends."""
        for here in bound(row, parts[0].name, path.nodes[-1]) if parts[0].fits(path.nodes[-1], row) else []:
            if len(parts) == 1:
                yield here, path
                continue
            for longer in self._trails(parts[1], here, path, used, 0):
                edges = longer.edges[len(path.edges) :]
                for there in bound(here, parts[1].name, edges if parts[1].lengths else edges[0]):
                    yield from self._rest(parts[2:], there, longer, used)

    def _trails(self, part: Part, row: Row, path: Path, used: tuple[Edge, ...], length: int) -> Iterator[Path]:
        self.spend(1)
        lengths, here = part.lengths or range(1, 2), path.nodes[-1].id
        if length in lengths:
            yield path
        for edge in self.edges if length < lengths[-1] else []:
            leads_on = (edge.source == here and part.arrow != "<") or (edge.target == here and part.arrow != ">")
            if leads_on and edge not in used and edge not in path.edges and part.fits(edge, row):
                other = self.nodes[edge.target if edge.source == here else edge.source]
                yield from self._trails(part, row, Path([*path.nodes, other], [*path.edges, edge]), used, length + 1)

    def shortest(self, pattern: Pattern, row: Row) -> list[Row]:
        found = [*self.matches([pattern], row)]
        least = min((len(match[pattern.name].edges) for match in found), default=0)
        return [match for match in found if len(match[pattern.name].edges) == least]
