#!/usr/bin/env python3
"""Runs the openCypher TCK. Exactly the cases in tck-failing.txt must fail, so that list can only shrink.

Rows are compared with their types and column names, and side effects by reading the whole graph before and after. Where a case
wants an error, any error counts that changed nothing. Cases that define a procedure of their own are skipped.
"""

import argparse
import collections
import pathlib
import re
from typing import Any

import kit
from kit import Step

from harness import SERVER, Server, check
from harness.graph import Graph, Refused

FAILING = pathlib.Path(__file__).with_name("tck-failing.txt")
# The codes of a compact reply have no room for fractions of a second.
HEAD = "CYPHER shoal_times_as_text=true "


class Wrong(Exception):
    """Why a case fails."""


def state(graph: Graph) -> dict[str, set[object]]:
    nodes, edges = graph.entities()
    entities: list[Any] = [*nodes, *edges]
    return {
        "nodes": {node.id for node in nodes},
        "relationships": {(edge.id, edge.type, edge.source, edge.target) for edge in edges},
        "labels": {label for node in nodes for label in node.labels},
        "properties": {(type(entity), entity.id, repr(entry)) for entity in entities for entry in entity.properties.items()},
    }


class Case:
    def __init__(self, graph: Graph, folder: pathlib.Path) -> None:
        graph.delete()
        self.graph, self.folder, self.head, self.text = graph, folder, HEAD, ""
        self.error: Refused | None = None

    def take(self, step: Step) -> None:
        if named := re.match(r"the (\S+) graph", step.text):
            self.graph.rows((self.folder / "graphs" / named[1] / f"{named[1]}.cypher").read_text())
        elif step.text.startswith(("having executed", "executing control")):
            self.ask(HEAD + step.block)
        elif step.text.startswith("parameters are"):
            self.head = HEAD + "".join(f"`{name}`={value} " for name, value in step.table)
        elif step.text.startswith("executing query"):
            self.execute(self.head + (step.block or step.text.split(":", 1)[1]))
        elif "should be raised" in step.text:
            expect("error and effects", (bool(self.error), self.effects), (True, {}))
        elif step.text.startswith("the result should be"):
            self.compare(step)
        elif "side effects" in step.text:
            expect("effects", self.effects, {name: int(count) for name, count in step.table if int(count)})
        else:
            check(step.text in ("an empty graph", "any graph"), f"an unknown step: {step.text}")

    def ask(self, text: str) -> None:
        self.text = text
        self.rows, self.columns = self.graph.rows(text), self.graph.columns

    def execute(self, text: str) -> None:
        before = state(self.graph)
        try:
            self.ask(text)
        except Refused as error:
            self.error = error
        after = state(self.graph)
        both = (("+", after, before), ("-", before, after))
        self.effects = {sign + part: count for part in before for sign, a, b in both if (count := len(a[part] - b[part]))}

    def compare(self, step: Step) -> None:
        if self.error:
            raise self.error
        columns, *table = step.table or [self.columns]
        expect("columns", sorted(self.columns), sorted(columns))
        found = [[kit.form(row[self.columns.index(column)]) for column in columns] for row in self.rows]
        wanted = [[kit.Expected(cell).value() for cell in row] for row in table]
        for rows in (found, wanted):
            if "ignoring element order" in step.text:
                rows[:] = [[*map(kit.unordered, row)] for row in rows]
            if "in order" not in step.text:
                rows.sort(key=repr)
        expect("rows", found, wanted)


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Wrong(f"{what}: {found!s:.300} instead of {wanted!s:.300}")


def run(graph: Graph, folder: pathlib.Path, only: str) -> dict[str, str]:
    """For each case why it fails, or nothing."""
    results = {}
    for name, steps in kit.cases(folder):
        if only not in name or any(step.text.startswith("there exists a procedure") for step in steps):
            continue
        case, results[name] = Case(graph, folder), ""
        try:
            for step in steps:
                case.take(step)
        except (Wrong, Refused) as why:
            results[name] = f"{why}\n    {case.text!r}"
    return results


def report(results: dict[str, str]) -> None:
    counts = collections.Counter(name.rpartition("/")[0] for name in results)
    passed = collections.Counter(name.rpartition("/")[0] for name, why in results.items() if not why)
    for folder, count in counts.items():
        print(f"{folder:40}{passed[folder]:5} of {count}")
    print(f"{'all':40}{passed.total():5} of {counts.total()}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="", help="cases with this in their name, such as clauses/merge or Match4[7]")
    parser.add_argument("--show", action="store_true", help="also say why the listed cases fail")
    parser.add_argument("--shrink", action="store_true", help="remove from the list what passes")
    options, folder = parser.parse_args(), kit.folder()
    if not folder:
        return
    with Server(SERVER) as server, server.client() as client:
        results = run(Graph(client, "tck"), folder, options.only)
    check(results, "no case was run")
    listed = FAILING.read_text().split()
    for name, why in results.items():
        if why and (options.show or name not in listed):
            print(f"{name}: {why}")
    report(results)
    mended = [name for name in listed if options.only in name and not results.get(name)]
    if options.shrink:
        FAILING.write_text("".join(f"{name}\n" for name in listed if name not in mended))
    check(all(name in listed for name, why in results.items() if why), f"cases fail that are not in {FAILING.name}")
    check(options.shrink or not mended, f"these pass now, and --shrink removes them from {FAILING.name}: {mended}")


if __name__ == "__main__":
    main()
