"""Random expressions and patterns. Each is its text, and what it means in the model."""

import itertools
import random
from collections.abc import Callable
from typing import Any, NamedTuple

from model import Fact, Model, Part, Pattern, Row, equal, every, less, negated, some

from harness.graph import literal

LABELS, TYPES = ["A", "B"], ["R", "S"]
# Indexes keep the first 64 bytes of a string, and 2^53 + 1 is the first integer that is no float.
LONG = "a" * 64
NUMBERS: list[Any] = [0, 1, 2, 3]
MIXED: list[Any] = [0, -0.0, 1, 1.0, -1.5, 2**53 + 1, 2.0**53, "", "a", "ab", LONG + "x", LONG + "y", True, False, [1], [1.0, 2]]

# Variables with their kinds: node, edge, edges, path, number (an integer or null) and value.
Scope = dict[str, str]

COMPARISONS: dict[str, Callable[[Any, Any], Fact]] = {
    "=": equal,
    "<>": lambda a, b: negated(equal(a, b)),
    "<": less,
    ">": lambda a, b: less(b, a),
    "<=": lambda a, b: negated(less(b, a)),
    ">=": lambda a, b: negated(less(a, b)),
}
CONNECTIVES: dict[str, Callable[[Fact, Fact], Fact]] = {"AND": every, "OR": some, "XOR": COMPARISONS["<>"]}


class Term(NamedTuple):
    text: str
    of: Callable[[Row], Any]


def constant(value: object) -> Term:
    return Term(literal(value), lambda _: value)


def variable(name: str) -> Term:
    return Term(name, lambda row: row[name])


def applied(template: str, function: Callable[..., Any], *terms: Term) -> Term:
    return Term(template.format(*(term.text for term in terms)), lambda row: function(*(term.of(row) for term in terms)))


def strict(template: str, function: Callable[..., Any], *terms: Term) -> Term:
    """It is null if one of its terms is."""
    return applied(template, lambda *values: None if None in values else function(*values), *terms)


def property_of(name: str, key: str) -> Term:
    return strict("{}." + key, lambda entity: entity.properties.get(key), variable(name))


class Terms:
    """With `is_tame` it keeps to what FalkorDB answers as the TCK does: one edge in a MATCH, no loops or parallel edges, no
    labels on bound nodes, no WHERE behind LIMIT or grouping, no LIMIT 0, and no writes to null.
    """

    def __init__(self, seed: int, is_tame: bool) -> None:
        self.random, self.is_tame, self.model = random.Random(seed), is_tame, Model()
        self.values = {"n": NUMBERS, "x": [0, 1, -1.5, "a", "ab", "b"] if is_tame else MIXED}
        self.parameters: Row = {}
        self._numbers = itertools.count()

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def wild(self, share: float) -> bool:
        return not self.is_tame and self.chance(share)

    def fresh(self, kind: str) -> str:
        return f"{kind[0]}{next(self._numbers)}"

    def pick(self, scope: Scope, *kinds: str) -> str:
        """The name of a variable, or nothing."""
        return self.random.choice([name for name, kind in scope.items() if kind in kinds] or [""])

    def given(self, key: str) -> Term:
        """A value for this property, as a literal or a parameter."""
        value = None if self.wild(0.04) else self.random.choice(self.values[key])
        if self.chance(0.7):
            return constant(value)
        self.parameters[name := self.fresh("given")] = value
        return Term(f"${name}", lambda _: value)

    def number(self, scope: Scope) -> Term:
        name = self.pick(scope, "node", "edge", "edges", "path", "number")
        match scope.get(name):
            case None:
                return self.given("n")
            case _ if self.chance(0.08):
                return strict("({} + {})", lambda a, b: a + b, self.number(scope), self.number(scope))
            case _ if self.chance(0.05):
                return applied("coalesce({}, 1)", lambda a: 1 if a is None else a, self.number(scope))
            case "number":
                return variable(name)
            case "edges":
                return strict("size({})", len, variable(name))
            case "path":
                return strict("length({})", lambda path: len(path.edges), variable(name))
            case "node" if self.wild(0.08):
                found = self.search(scope, name)
                return strict(
                    "CASE WHEN {} IS NOT NULL THEN size([{} | 1]) END", lambda _, rows: len(rows), variable(name), found
                )
            case "node" if self.wild(0.05):
                return self.distance(name, self.pick(scope, "node"))
        return property_of(name, "n")

    def value(self, scope: Scope, key: str) -> Term:
        """It is like the values of this property."""
        name = self.pick(scope, "node", "edge", "value")
        if key == "n" or not name:
            return self.number(scope)
        return variable(name) if scope[name] == "value" else property_of(name, key)

    def condition(self, scope: Scope) -> Term:
        if self.chance(0.25):
            word = self.random.choice(["AND", "AND", *CONNECTIVES])
            return applied(f"({{}} {word} {{}})", CONNECTIVES[word], self.condition(scope), self.condition(scope))
        if self.wild(0.12):
            return applied("(NOT {})", negated, self.condition(scope))
        name = self.pick(scope, "node", "edge", "edges", "path")
        return self.about(scope, name) if name and self.chance(0.35) else self.comparison(scope)

    def comparison(self, scope: Scope) -> Term:
        key = self.random.choice("nnx")
        left, right = self.value(scope, key), self.given(key) if self.chance(0.6) else self.value(scope, key)
        if self.chance(0.1):
            return applied("({} IS NULL)", lambda value: value is None, left)
        if self.chance(0.15):
            return applied("({} IN [{}, {}])", lambda a, b, c: some(equal(a, b), equal(a, c)), left, right, self.given(key))
        if key == "x" and left.text.endswith(".x") and self.wild(0.2):
            start = constant(self.random.choice(["", "a", LONG, LONG + "x"]))
            return applied("({} STARTS WITH {})", lambda a, b: a.startswith(b) if isinstance(a, str) else None, left, start)
        sign = self.random.choice(["=", "=", *COMPARISONS])
        return applied(f"({{}} {sign} {{}})", COMPARISONS[sign], *self.random.sample([left, right], 2))

    def about(self, scope: Scope, name: str) -> Term:
        """A condition on an entity or a path."""
        this, other = variable(name), variable(self.pick(scope, scope[name]))
        match scope[name]:
            case "edges":
                return strict("all(e IN {} WHERE e.n > 0)", lambda es: every(*(less(0, e.properties.get("n")) for e in es)), this)
            case "path":
                return strict("any(n IN nodes({}) WHERE n:A)", lambda path: any("A" in node.labels for node in path.nodes), this)
            case _ if self.chance(0.3):
                sign = self.random.choice(["=", "<>"])
                return applied(
                    self.random.choice([f"({{}} {sign} {{}})", f"(id({{}}) {sign} id({{}}))"]), COMPARISONS[sign], this, other
                )
            case "edge":
                return strict("(type({}) = 'R')", lambda edge: edge.type == "R", this)
            case _ if self.wild(0.3):
                return applied("EXISTS {{ MATCH {} }}", bool, self.search(scope, name))
            case _ if self.wild(0.6):
                text, pattern = self.pattern(scope, None, name)
                return Term(text, lambda row: any(self.model.matches([pattern], row)))
        label = self.random.choice(LABELS)
        return strict(f"({{}}:{label})", lambda node: label in node.labels, this)

    def where(self, scope: Scope, share: float) -> Term:
        return applied(" WHERE {}", bool, self.condition(scope)) if self.chance(share) else Term("", lambda _: True)

    def search(self, scope: Scope, start: str) -> Term:
        """A pattern with variables and a condition of its own. Its value is its matches."""
        inner = {**scope}
        text, pattern = self.pattern(scope, inner, start)
        where = self.where(inner, 0.4)
        return Term(text + where.text, lambda row: [*filter(where.of, self.model.matches([pattern], row))])

    def between(self, name: str, a: str, b: str) -> tuple[str, Pattern]:
        """For a shortest path."""
        text, part = self.edge(
            "", ("", {}), self.random.choice([("*", range(1, 99)), ("*..2", range(1, 3)), ("*1..3", range(1, 4))])
        )
        return f"({a}){text}({b})", Pattern(name, [Part(a, [], {}), part, Part(b, [], {})])

    def distance(self, a: str, b: str) -> Term:
        text, pattern = self.between("path", a, b)

        def of(row: Row) -> int | None:
            found = [] if row[a] is row[b] else self.model.shortest(pattern, row)
            return len(found[0]["path"].edges) if found else None

        return Term(f"CASE WHEN {a} <> {b} THEN length(shortestPath({text})) END", of)

    def pattern(self, before: Scope, scope: Scope | None, start: str = "", edge: str = "") -> tuple[str, Pattern]:
        """New variables are added to `scope`, if there is one. `start` and `edge` are old ones that it should use."""

        def new(kind: str, share: float) -> str:
            if scope is None or self.wild(1 - share):
                return ""
            scope[name := self.fresh(kind)] = kind
            return name

        def node(name: str) -> tuple[str, Part]:
            name = (
                name
                or (self.chance(0.3) and self.pick(scope if scope and self.wild(0.5) else before, "node"))
                or new("node", 0.8)
            )
            labels = [] if self.is_tame and name in before else self.labels(LABELS)
            text, properties = self.properties(before)
            return f"({':'.join([name, *labels])}{text})", Part(name, labels, properties)

        parts = [node(start)]
        for _ in range(1 if self.is_tame else max(bool(start), self.random.choice([0, 1, 1, 1, 2, 2, 3]))):
            lengths = self.lengths() if not edge and self.wild(0.25) else ("", None)
            name, edge = edge or (new("edges", 0.25) if lengths[1] else new("edge", 0.5)), ""
            parts += [self.edge(name, self.properties(before), lengths), node("")]
        name = new("path", 1) if not start and self.wild(0.12) else ""
        return f"{name} = " * bool(name) + "".join(text for text, _ in parts), Pattern(name, [part for _, part in parts])

    def lengths(self) -> tuple[str, range]:
        least = self.random.choice([0, 1, 1, 2])
        most = least + self.random.randrange(3)
        return (f"*{least}..", range(least, 99)) if self.chance(0.15) else (f"*{least}..{most}", range(least, most + 1))

    def edge(self, name: str, properties: tuple[str, Row], lengths: tuple[str, range | None]) -> tuple[str, Part]:
        types, arrow = self.labels(TYPES), self.random.choice([">", ">", "<", ""])
        text = f"-[{name}{':' * bool(types)}{'|'.join(types)}{lengths[0]}{properties[0]}]-"
        return arrow + text if arrow == "<" else text + arrow, Part(name, types, properties[1], arrow, lengths[1])

    def labels(self, names: list[str]) -> list[str]:
        return self.random.sample(names, self.random.choice([0, 0, 0, 0, 1, 1, 1, 2])) + ["Unused"] * self.wild(0.01)

    def properties(self, scope: Scope) -> tuple[str, Row]:
        if self.chance(0.9):
            return "", {}
        key = self.random.choice("nnx")
        value = self.value(scope, key) if self.chance(0.5) else self.given(key)
        return f" {{{key}: {value.text}}}", {key: value.of}
