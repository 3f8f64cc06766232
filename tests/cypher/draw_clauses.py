"""Random graphs, clauses and queries. No answer depends on an order that Cypher leaves open."""

from collections.abc import Callable
from typing import Any, NamedTuple

from draw_terms import LABELS, TYPES, Scope, Term, Terms, applied, constant, property_of, variable
from model import Row, distinct, equal, groups, rank

from harness.graph import literal


class Clause(NamedTuple):
    text: str
    run: Callable[[list[Row]], list[Row]]
    is_ordered: bool = False


# Each with the kind of its result.
AGGREGATES: dict[str, tuple[str, Callable[[list[Any]], Any]]] = {
    "count({})": ("number", len),
    "size(collect({}))": ("number", len),
    "sum({})": ("number", sum),
    "list.sort(collect({}))": ("value", sorted),
    "min({})": ("value", lambda values: min(values, key=rank, default=None)),
    "max({})": ("value", lambda values: max(values, key=rank, default=None)),
}


def for_each(text: str, of: Callable[[Row], list[Row]]) -> Clause:
    return Clause(text, lambda rows: [found for row in rows for found in of(row)])


def kept(where: Term) -> Clause:
    return for_each(where.text.strip(), lambda row: [row] if where.of(row) else [])


def change(text: str, name: str, apply: Callable[[Any], object]) -> Clause:
    """Changes the entity of a variable once for each row."""

    def run(rows: list[Row]) -> list[Row]:
        for row in rows:
            if row[name]:
                apply(row[name])
        return rows

    return Clause(text, run)


class Queries(Terms):
    """A method that takes a scope changes it to that behind its clause."""

    def graph(self) -> str:
        """Fills the model, and returns the query that makes the same graph."""
        parts = []
        for _ in range(self.random.randint(3, 7)):
            labels = [label for label in LABELS if self.chance(0.7)]
            node = self.model.add_node(labels, self.record())
            parts.append(f"({':'.join([f'n{node.id}', *labels])} {literal(node.properties)})")
        nodes = [*self.model.nodes.values()]
        for _ in range(self.random.randint(len(nodes), 2 * len(nodes))):
            (a, b), kind, properties = self.random.choices(nodes, k=2), self.random.choice(TYPES), self.record()
            if self.is_tame and (a is b or any({edge.source, edge.target} == {a.id, b.id} for edge in self.model.edges)):
                continue
            self.model.add_edge(a, kind, b, properties)
            parts.append(f"(n{a.id})-[:{kind} {literal(properties)}]->(n{b.id})")
        return "CREATE " + ", ".join(parts)

    def record(self) -> Row:
        return {"u": self.fresh("u")} | {
            key: self.random.choice(values) for key, values in self.values.items() if self.chance(0.85)
        }

    def chain(self, *clauses: Clause) -> Clause:
        def run(rows: list[Row]) -> list[Row]:
            for clause in clauses:
                rows = clause.run(rows)
                self.model.spend(len(rows))
            return rows

        return Clause(" ".join(clause.text for clause in clauses if clause.text), run, clauses[-1].is_ordered)

    # Reading.

    def read(self, scope: Scope) -> Clause:
        """A whole query, or the inside of a subquery that imports the scope."""
        imports = Clause(f"WITH {', '.join(scope)}" if scope else "", list)
        if self.chance(0.88):
            return self.chain(imports, self.body(scope), self.projection("RETURN", scope))
        name, is_all, sides = self.fresh("value"), self.chance(0.5), []
        for inner in ({**scope}, {**scope}):
            body = self.body(inner)
            sides.append(self.chain(imports, body, self.columns("RETURN", {name: self.value(inner, self.random.choice("nx"))})))
        scope.clear()
        scope[name] = "value"
        text = f" UNION {'ALL ' * is_all}".join(side.text for side in sides)
        return Clause(text, lambda rows: (list if is_all else distinct)(row for side in sides for row in side.run(rows)))

    def body(self, scope: Scope) -> Clause:
        kinds = [self.match, self.match, self.optional, self.optional, self.step, self.step, self.unwind]
        kinds += [] if self.is_tame else [self.subquery, self.shortest]
        chosen = [self.match, *self.random.choices(kinds, k=self.random.choice([0, 0, 1, 1, 2, 3]))]
        if self.chance(0.15):
            self.random.shuffle(chosen)
        return self.chain(*(kind(scope) for kind in chosen))

    def match(self, scope: Scope) -> Clause:
        before = {**scope}
        drawn = [self.pattern(before, scope, edge=self.pick(scope, "edge") if self.wild(0.2) else "")]
        while self.wild(0.25):
            drawn.append(self.pattern(before, scope))
        text, patterns = "MATCH " + ", ".join(text for text, _ in drawn), [pattern for _, pattern in drawn]
        return self.chain(for_each(text, lambda row: [*self.model.matches(patterns, row)]), kept(self.where(scope, 0.45)))

    def optional(self, scope: Scope) -> Clause:
        match, nulls = self.match(scope), dict.fromkeys(scope)
        # FalkorDB takes no MATCH right behind it.
        return for_each(f"OPTIONAL {match.text}{' WITH *' * self.is_tame}", lambda row: match.run([row]) or [nulls | row])

    def shortest(self, scope: Scope) -> Clause:
        a, b, name = self.pick(scope, "node"), self.pick(scope, "node"), self.fresh("path")
        if a == b:
            return self.match(scope)
        (text, pattern), scope[name] = self.between(name, a, b), "path"
        text = f"WITH * WHERE {a} <> {b} MATCH {name} = allShortestPaths({text})"
        return for_each(text, lambda row: [] if row[a] is row[b] else self.model.shortest(pattern, row))

    def unwind(self, scope: Scope) -> Clause:
        if edges := self.pick(scope, "edges"):
            kind, items = "edge", variable(edges)
        elif path := self.pick(scope, "path"):
            kind, items = "node", applied("nodes({})", lambda path: path and path.nodes, variable(path))
        else:
            kind, items = "number", applied("[{}, {}]", lambda *items: items, self.number(scope), self.given("n"))
        scope[name := self.fresh(kind)] = kind
        return for_each(f"UNWIND {items.text} AS {name}", lambda row: [row | {name: item} for item in items.of(row) or []])

    def subquery(self, scope: Scope) -> Clause:
        inner = {name: kind for name, kind in scope.items() if self.chance(0.6)}
        query = self.read(inner)
        scope.update(inner)
        return for_each(f"CALL {{ {query.text} }}", lambda row: [row | found for found in query.run([row])])

    def step(self, scope: Scope) -> Clause:
        return self.chain(self.projection("WITH", scope), kept(self.where(scope, 0 if self.is_tame else 0.3)))

    def projection(self, word: str, scope: Scope) -> Clause:
        before, terms, is_grouped = {**scope}, {}, self.chance(0.35)
        scope.clear()
        for _ in range(self.random.randrange(2) if is_grouped else self.random.randint(1, 3)):
            old, key = self.pick(before, *before.values()) if self.chance(0.6) else "", self.random.choice("nx")
            kind = before.get(old, "number" if key == "n" else "value")
            name = old if old and word == "WITH" and self.chance(0.7) else self.fresh(kind)
            scope[name], terms[name] = kind, variable(old) if old else self.value(before, key)
        clause = (
            self.grouping(word, terms, before, scope)
            if is_grouped
            else self.columns(word + " DISTINCT" * self.chance(0.35), terms)
        )
        has_order = self.chance(0.4) and not {"edges", "path"} & {*scope.values()}
        return self.chain(clause, self.order(scope)) if has_order else clause

    def columns(self, words: str, terms: dict[str, Term]) -> Clause:
        text = ", ".join(name if term.text == name else f"{term.text} AS {name}" for name, term in terms.items())
        plain = for_each(f"{words} {text}", lambda row: [{name: term.of(row) for name, term in terms.items()}])
        return self.chain(plain, Clause("", distinct)) if "DISTINCT" in words else plain

    def grouping(self, word: str, keys: dict[str, Term], before: Scope, scope: Scope) -> Clause:
        """The terms of aggregates find the rows of their group under the name `group`."""
        terms = {**keys}
        for _ in range(self.random.choice([1, 1, 2])):
            kind, term = self.aggregate(before)
            name = self.fresh(kind)
            scope[name], terms[name] = kind, term

        def run(rows: list[Row]) -> list[Row]:
            if not keys:
                return [{"group": rows}]
            return [group[0] | {"group": group} for group in groups(rows, lambda row: [key.of(row) for key in keys.values()])]

        return self.chain(Clause("", run), self.columns(word, terms))

    def aggregate(self, scope: Scope) -> tuple[str, Term]:
        if not scope or self.chance(0.25):
            return "number", Term("count(*)", lambda row: len(row["group"]))
        template, is_distinct = self.random.choice(["count({})", *AGGREGATES]), self.chance(0.4)
        kind, function = AGGREGATES[template]
        term = (
            variable(self.pick(scope, *scope.values()))
            if function is len
            else self.value(scope, "n" if function in (sum, sorted) else "x")
        )

        def of(row: Row) -> Any:
            values = [value for value in map(term.of, row["group"]) if value is not None]
            return function([*{rank(value): value for value in values}.values()] if is_distinct else values)

        return kind, Term(template.format("DISTINCT " * is_distinct + term.text), of)

    def order(self, scope: Scope, limit: int | None = None) -> Clause:
        """By all columns, so rows that tie are equal."""
        terms = [property_of(name, "u") if kind in ("node", "edge") else variable(name) for name, kind in scope.items()]
        keys = [(term, self.chance(0.4)) for term in self.random.sample(terms, len(terms))]
        skip, limit = (
            self.random.choice([0, 0, 0, 1, 2]),
            limit or self.random.choice([None, None, int(self.is_tame), 1, 2, 3, 5, 300]),
        )

        def run(rows: list[Row]) -> list[Row]:
            for term, is_descending in reversed(keys):
                rows = sorted(rows, key=applied("", rank, term).of, reverse=is_descending)
            return rows[skip:][:limit]

        text = "ORDER BY " + ", ".join(term.text + " DESC" * is_descending for term, is_descending in keys)
        return Clause(text + f" SKIP {skip}" * bool(skip) + f" LIMIT {limit}" * (limit is not None), run, True)

    # Writing.

    def write(self) -> Clause:
        """It reads, writes, and reads again."""
        scope: Scope = {}
        body, name = (self.match if self.is_tame else self.body)(scope), self.pick(scope, "node", "edge")
        if not name:
            return self.write()
        makes = scope[name] == "node" and self.wild(0.5)
        writing = self.creation(name, self.pick(scope, "node")) if makes else self.update(name, scope[name])
        scope = {"rows": "number"}
        counted = Clause("WITH count(*) AS rows", lambda rows: [{"rows": len(rows)}])
        return self.chain(body, writing, counted, self.optional(scope), self.projection("RETURN", scope))

    def update(self, name: str, kind: str) -> Clause:
        key, label = self.random.choice("nx"), self.random.choice(LABELS)
        new = {key: self.random.choice(self.values[key])}
        changes: dict[str, Callable[[Any], object]] = {
            f"SET {name}.{key} = {literal(new[key])}": lambda it: it.properties.update(new),
            f"SET {name} += {literal(new)}": lambda it: it.properties.update(new),
            f"FOREACH (i IN [1, 2] | SET {name}.n = i)": lambda it: it.properties.update(n=2),
            f"SET {name} = {{u: {name}.u, n: 1}}": lambda it: setattr(it, "properties", {"u": it.properties["u"], "n": 1}),
            f"REMOVE {name}.{key}": lambda it: it.properties.pop(key, None),
            f"DETACH DELETE {name}": self.model.delete,
        }
        if kind == "node":
            changes[f"SET {name}:{label}"] = lambda node: node.labels.add(label)
            changes[f"REMOVE {name}:{label}"] = lambda node: node.labels.discard(label)
        text = self.random.choice([*changes])
        return change(text, name, changes[text])

    def creation(self, first: str, second: str) -> Clause:
        """CREATE or MERGE for a few pairs of nodes."""
        mark, kind, number = self.fresh("made"), self.random.choice(TYPES), self.random.choice(self.values["n"])
        unique = applied(
            "{} + {} + {}", lambda *parts: "".join(parts), constant(mark), property_of("a", "u"), property_of("b", "u")
        )

        def create(row: Row) -> list[Row]:
            node = self.model.add_node("A", {"u": unique.of(row), "n": number})
            self.model.add_edge(node, kind, row["a"], {"u": "e" + unique.of(row)})
            return [row]

        def merge_edge(row: Row) -> list[Row]:
            found = [
                row for edge in self.model.edges if (edge.source, edge.type, edge.target) == (row["a"].id, kind, row["b"].id)
            ]
            if not found:
                self.model.add_edge(row["a"], kind, row["b"], {"u": unique.of(row), "n": number})
            return found or [row]

        def merge_node(row: Row) -> list[Row]:
            found = [node for node in self.model.nodes.values() if "B" in node.labels and equal(node.properties.get("n"), number)]
            for node in found:
                node.properties["x"] = "a"
            return [row for _ in found or [self.model.add_node("B", {"u": mark, "n": number})]]

        clauses = [
            for_each(f"CREATE (a)<-[:{kind} {{u: 'e' + {unique.text}}}]-(:A {{u: {unique.text}, n: {number}}})", create),
            for_each(f"MERGE (a)-[e:{kind}]->(b) ON CREATE SET e.u = {unique.text}, e.n = {number}", merge_edge),
            for_each(f"MERGE (c:B {{n: {number}}}) ON CREATE SET c.u = '{mark}' ON MATCH SET c.x = 'a'", merge_node),
        ]
        pairs = self.columns("WITH DISTINCT", {"a": variable(first), "b": variable(second)})
        present = kept(Term("WHERE a IS NOT NULL AND b IS NOT NULL", lambda row: row["a"] and row["b"]))
        return self.chain(pairs, self.order({"a": "node", "b": "node"}, 2), present, self.random.choice(clauses))
