#!/usr/bin/env python3
"""Random graphs and queries: Shoal must answer as the matcher of model.py does, with and without indexes and rewrites.

Tamer queries go to FalkorDB too, which shows that the model and Shoal do not share a misreading. Their seeds are always the same:
FalkorDB has wrong answers of its own, and a new one must not fail the check.
"""

import argparse
import collections
import copy
from typing import Any, NamedTuple

from draw_clauses import Clause, Queries
from draw_terms import LABELS, TYPES
from model import Row, TooLarge, rank

from harness import SERVER, Client, Server, check, peers
from harness.graph import Edge, Graph, Node, Refused, query

QUERIES_PER_GRAPH, MODEL_STEPS_MAX, TAME_SEEDS = 40, 3000, range(10)
INDEXED = [*(f"(i:{label})" for label in LABELS), *(f"()-[i:{kind}]-()" for kind in TYPES)]


class Subject(NamedTuple):
    graph: Graph
    has_indexes: bool
    parameters: Row


def subjects_of(client: Client) -> list[Subject]:
    ways: dict[str, Row] = {"rewrites": {}, "no rewrites": {"shoal_rewrites": False}}
    return [
        Subject(Graph(client, f"{'indexes' if has_indexes else 'no indexes'}, {way}"), has_indexes, parameters)
        for has_indexes in (False, True)
        for way, parameters in ways.items()
    ]


def content(nodes: list[Node], edges: list[Edge]) -> list[list[Any]]:
    """A row for each entity."""
    by_id = {node.id: node for node in nodes}
    of_nodes = [[sorted(node.labels), *map(node.properties.get, "unx")] for node in nodes]
    return of_nodes + [[by_id[edge.source], edge.type, by_id[edge.target], *map(edge.properties.get, "unx")] for edge in edges]


class Story:
    """One graph, and the queries on it."""

    def __init__(self, seed: int, is_tame: bool, subjects: list[Subject], counts: collections.Counter[str]) -> None:
        self.draw, self.subjects, self.counts = Queries(seed, is_tame), subjects, counts
        self.again = "drawn.py --graphs 0" if is_tame else f"drawn.py --seed {seed} --graphs 1"
        self.writes = [self.draw.graph()]
        for graph, has_indexes, _ in subjects:
            graph.delete()
            texts = self.writes + [f"CREATE INDEX FOR {pattern} ON (i.n, i.x)" for pattern in INDEXED if has_indexes]
            for text in texts if seed % 2 else reversed(texts):
                graph.rows(text)

    def run(self) -> None:
        model = self.draw.model
        for _ in range(QUERIES_PER_GRAPH):
            self.draw.parameters, model.steps_left, is_write = {}, MODEL_STEPS_MAX, self.draw.chance(0.15)
            clause, before = self.draw.write() if is_write else self.draw.read({}), (model.nodes, model.edges)
            if is_write:
                before = copy.deepcopy(before)
            try:
                wanted = [[*row.values()] for row in clause.run([{}])]
            except TooLarge:
                model.nodes, model.edges = before
                self.counts["too large for the model"] += 1
                continue
            # More than half find nothing, and those show little.
            if not is_write and not wanted and self.draw.chance(0.7):
                continue
            self.counts["writes" if is_write else "reads with rows" if wanted else "reads without rows"] += 1
            text = str(query("", clause.text, **self.draw.parameters)[2])
            for subject in self.subjects:
                if fault := self.fault(subject, clause, wanted, is_write):
                    self.counts["wrong"] += 1
                    print(f"{self.again} ({subject.graph.key!s})", *self.writes, text, fault, sep="\n    ")
                    return
            self.writes += [text] * is_write
            if not model.nodes:
                return

    def fault(self, subject: Subject, clause: Clause, wanted: list[list[Any]], is_write: bool) -> str:
        try:
            found = subject.graph.rows(clause.text, **self.draw.parameters, **subject.parameters)
        except Refused as error:
            return f"refused: {error}"
        fault, model = difference("rows", found, wanted, clause.is_ordered), self.draw.model
        if fault or not is_write:
            return fault
        return difference("graph", content(*subject.graph.entities()), content([*model.nodes.values()], model.edges), False)


def difference(what: str, found: list[list[Any]], wanted: list[list[Any]], is_ordered: bool) -> str:
    ours, theirs = (collections.Counter(map(rank, rows)) for rows in (found, wanted))
    if ours != theirs:
        return f"{what}: too many of {dict(ours - theirs)!s:.300}, too few of {dict(theirs - ours)!s:.300}"
    return f"order: {rank(found)!s:.300} instead of {rank(wanted)!s:.300}" if is_ordered and rank(found) != rank(wanted) else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the first graph")
    parser.add_argument("--graphs", type=int, default=25)
    options, falkor = parser.parse_args(), peers.falkor_command()
    counts: collections.Counter[str] = collections.Counter()
    with Server(SERVER) as server, server.client() as client:
        for seed in range(options.seed, options.seed + options.graphs):
            Story(seed, False, subjects_of(client), counts).run()
        if falkor:
            with Server(*falkor) as peer, peer.client() as theirs:
                for seed in TAME_SEEDS:
                    Story(seed, True, [subjects_of(client)[0], Subject(Graph(theirs, "FalkorDB"), False, {})], counts).run()
    print(", ".join(f"{count} {what}" for what, count in counts.most_common()))
    check(not counts["wrong"], "answers differ from the model's")
    check(counts["reads with rows"] > counts.total() / 4, "too few queries find anything")


if __name__ == "__main__":
    main()
