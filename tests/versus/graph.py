#!/usr/bin/env python3
"""Graphs beside those of FalkorDB: processor time and memory on a social graph and on the memory of an agent, and for how long
others wait beside a long query. The answers of both must be equal.
"""

import argparse
import contextlib
import ctypes
import itertools
import random
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial

import servers as s
from large import others
from table import Table, medians, per_round_ratio

from harness import check, peers
from harness.graph import query
from harness.resp import Word

Command = list[Word]

DEGREE, BATCH, DIMENSIONS, PIPELINE = 10, 1000, 384, 16
# The servers take turns, since the speed of a shared machine changes from second to second.
ROUNDS = 5
PERSON = "MATCH (a:Person {id:$id})"
# The text, how many are sent at once, and the most that one may cost beside the peer's.
READS = {
    "RETURN 1": ("RETURN 1", PIPELINE, 0.1),
    "point by index": (PERSON + " RETURN a.name, a.age", PIPELINE, 0.1),
    "point, new text each time": ("MATCH (a:Person {id:ID}) RETURN a.name, a.age", PIPELINE, 0.1),
    "1 hop": (PERSON + "-[:KNOWS]->(b) RETURN b.name ORDER BY b.name", PIPELINE, 0.15),
    "2 hops": (PERSON + "-[:KNOWS]->()-[:KNOWS]->(c) RETURN count(DISTINCT c)", PIPELINE, 0.15),
    "2 hops, filter, top 10": (
        PERSON + "-[:KNOWS]->()-[r:KNOWS]->(c) WHERE r.since > 2005 AND c.age < 50 RETURN c.name ORDER BY c.age, c.name LIMIT 10",
        PIPELINE,
        0.15,
    ),
    "3 hops": (PERSON + "-[:KNOWS]->()-[:KNOWS]->()-[:KNOWS]->(c) RETURN count(DISTINCT c)", PIPELINE, 0.25),
    "*1..4": (PERSON + "-[:KNOWS*1..4]->(c) RETURN count(DISTINCT c)", 1, 0.25),
    "shortest path": (PERSON + ", (b:Person {id:$other}) WITH a, b RETURN length(shortestPath((a)-[:KNOWS*]->(b)))", 1, 0.03),
    "group all nodes": ("MATCH (a:Person) RETURN a.city, count(*), toInteger(sum(a.age)) ORDER BY a.city", 1, 0.4),
    "filter all edges": ("MATCH (:Person)-[r:KNOWS]->(b) WHERE r.since = 2010 AND b.age > 40 RETURN count(r)", 1, 0.05),
    "triangles": ("MATCH (a:Person)-[:KNOWS]->(b)-[:KNOWS]->(c)-[:KNOWS]->(a) RETURN count(*)", 1, 0.3),
}


def cpu_us(server: s.Server) -> float:
    """Unlike `Server.cpu_ns` it includes threads that have ended, as those for long queries do."""
    clock = ctypes.c_int()
    check(ctypes.CDLL(None).clock_getcpuclockid(server.process.pid, ctypes.byref(clock)) == 0, f"{server.name} has gone")
    return time.clock_gettime_ns(clock.value) / 1000


def resident(server: s.Server) -> int:
    server.call("MEMORY", "PURGE")
    return server.settled_rss()


class Bench:
    def __init__(self, started: list[s.Server], seconds: float, only: str) -> None:
        self.started, self.seconds, self.only = started, seconds, only
        self.table = Table("Graphs", [server.name for server in started], "us of processor time, unless the row says otherwise")
        self.wrong: list[str] = []

    def prepare(self, key: str, *texts: str) -> None:
        for server, text in itertools.product(self.started, texts):
            server.call(*query(key, text))

    def load(self, what: str, commands: Iterable[Command], count: int, time_at_most: float, bytes_at_most: float) -> None:
        commands, sizes = [*commands], {server.name: resident(server) for server in self.started}
        before, size = {server.name: cpu_us(server) for server in self.started}, len(commands) // ROUNDS + 1
        for at, server in itertools.product(range(0, len(commands), size), self.started):
            with server.connect() as client:
                for command in commands[at : at + size]:
                    client.call(*command)
        times = {}
        for server in self.started:
            # What a server puts off counts too.
            server.settled_rss()
            times[server.name] = (cpu_us(server) - before[server.name]) / count
        self.table.ratio(f"load {what}", times, time_at_most, digits=1)
        sizes = {server.name: (resident(server) - sizes[server.name]) / count for server in self.started}
        self.table.ratio(f"resident bytes of {what}", sizes, bytes_at_most, digits=0)

    def time(
        self,
        label: str,
        make: Callable[[random.Random, int], Command],
        depth: int,
        at_most: float,
        *,
        rows: int = 1,
        count: int = 0,
    ) -> None:
        """`make` gives the command of a number. The first pipeline warms up, and its answers are compared. Writes have a
        `count`, so that both graphs stay equal.
        """
        if self.only not in label:
            return
        commands = {server.name: map(partial(make, random.Random(label)), itertools.count()) for server in self.started}
        times: dict[str, list[float]] = {name: [] for name in commands}
        answers = []
        for server in self.started:
            with server.connect() as client:
                answers.append([reply[1:-1] for reply in client.calls([*itertools.islice(commands[server.name], depth)])])
        for _, server in itertools.product(range(ROUNDS), self.started):
            with server.connect() as client:
                before, end, done = cpu_us(server), time.monotonic() + self.seconds / ROUNDS, 0
                while done < count / ROUNDS if count else not done or time.monotonic() < end:
                    done += len(client.calls([*itertools.islice(commands[server.name], depth)]))
                times[server.name].append((cpu_us(server) - before) / done / rows)
        self.wrong += [label] * (answers[0] != answers[1])
        self.table.ratio(label, medians(times), at_most, per_round_ratio(times), digits=1)

    def beside(self, what: str, long: Command, probes: dict[str, Command]) -> None:
        """By the clock, so it needs a quiet machine."""
        for name, probe in probes.items():
            if self.only not in (label := f"longest wait of {name} beside a long {what}, ms"):
                continue
            waits: list[float] = []
            for server in self.started:
                with others(server, probe, waits, quantile=1 - 1e-9):
                    server.call(*long)
            self.table.absolute(label, dict(zip(self.table.names, waits, strict=True)), 10)


def batches(key: str, text: str, rows: list[object], size: int) -> Iterator[Command]:
    return (query(key, f"UNWIND $rows AS r {text}", rows=rows[at : at + size]) for at in range(0, len(rows), size))


def acquaintances(draw: random.Random, count: int) -> list[object]:
    """Half of the edges stay in the neighbourhood, which makes triangles. The others prefer few people. No edge is a loop,
    doubles another or runs against one: FalkorDB counts those otherwise.
    """
    pairs: set[tuple[int, int]] = set()
    while len(pairs) < count * DEGREE:
        a = draw.randrange(count)
        b = (a + draw.randrange(-30, 31) if draw.random() < 0.5 else int(count * draw.random() ** 3) * 7919) % count
        if a != b and (b, a) not in pairs:
            pairs.add((a, b))
    edges: list[object] = [(a, b, 2000 + (a + b) % 25) for a, b in sorted(pairs)]
    draw.shuffle(edges)
    return edges


def social(bench: Bench, count: int) -> None:
    def ask(text: str, draw: random.Random, number: int) -> Command:
        values = {"id": draw.randrange(count), "other": draw.randrange(count), "number": number}
        return query(
            "social", text.replace("ID", str(values["id"])), **{name: n for name, n in values.items() if f"${name}" in text}
        )

    def merge(draw: random.Random, number: int) -> Command:
        fresh = range(count + number * BATCH, count + (number + 1) * BATCH)
        rows = [{"id": draw.randrange(count) if i % 2 else i, "v": i} for i in fresh]
        return query("social", "UNWIND $rows AS r MERGE (p:Person {id:r.id}) SET p.seen = r.v", rows=rows)

    draw = random.Random(1)
    people = [
        {"id": i, "name": f"person-{i:07}", "age": 18 + draw.randrange(60), "city": f"city-{draw.randrange(200)}"}
        for i in range(count)
    ]
    bench.prepare("social", "CREATE INDEX FOR (p:Person) ON (p.id)")
    bench.load("a node with an index", batches("social", "CREATE (p:Person) SET p = r", people, BATCH), count, 0.3, 0.3)
    link = "MATCH (a:Person {id:r[0]}) MATCH (b:Person {id:r[1]}) CREATE (a)-[:KNOWS {since:r[2]}]->(b)"
    bench.load("an edge", batches("social", link, acquaintances(draw, count), BATCH), count * DEGREE, 0.3, 0.7)
    for label, (text, depth, at_most) in READS.items():
        bench.time(label, partial(ask, text), depth, at_most)
    like = PERSON + " MATCH (b:Person {id:$other}) CREATE (a)-[:LIKES]->(b)"
    for label, text in (("SET a property", PERSON + " SET a.seen = $number"), ("CREATE an edge", like)):
        bench.time(label, partial(ask, text), PIPELINE, 0.15, count=count // 10)
    bench.time("MERGE in batches, a row", merge, 1, 0.3, rows=BATCH, count=1 + count // 2 // BATCH)
    probes = {"a reader": ["GRAPH.RO_QUERY", "social", "MATCH (a:Person {id:1}) RETURN a.age"], "GET": ["GET", "other"]}
    bench.beside("read", query("social", READS["triangles"][0]), probes)
    bench.beside("write", query("social", "MATCH ()-[r:KNOWS]->() SET r.since = r.since + 1"), probes)
    bench.time(
        "DETACH DELETE a node", partial(ask, "MATCH (a:Person {id:$number}) DETACH DELETE a"), PIPELINE, 0.15, count=count // 30
    )


def words(draw: random.Random, count: int, between: str = " ") -> str:
    return between.join(f"w{int(5000 * draw.random() ** 2)}x" for _ in range(count))


def vector(draw: random.Random) -> list[float]:
    return [round(draw.gauss(0, 1), 6) for _ in range(DIMENSIONS)]


def agent(bench: Bench, count: int) -> None:
    """Entities with a text and an embedding, and facts between them, in the shapes of query that frameworks send."""
    draw, ask, uuids = random.Random(2), partial(query, "agent"), [f"{i:036}" for i in range(count)]
    bench.prepare(
        "agent",
        "CREATE INDEX FOR (n:Entity) ON (n.uuid)",
        "CREATE INDEX FOR ()-[e:FACT]-() ON (e.uuid)",
        "CREATE FULLTEXT INDEX FOR ()-[e:FACT]-() ON (e.fact)",
        f"CREATE VECTOR INDEX FOR (n:Entity) ON (n.embedding) OPTIONS {{dimension:{DIMENSIONS}, similarityFunction:'cosine'}}",
    )
    entities = [{"uuid": uuid, "name": words(draw, 2), "v": vector(draw)} for uuid in uuids]
    save = "MERGE (n:Entity {uuid:r.uuid}) SET n.name = r.name, n.embedding = vecf32(r.v)"
    bench.load("an entity with a vector", batches("agent", save, entities, 50), count, 0.7, 0.55)
    facts = [
        {"uuid": f"f{i:035}", "a": draw.choice(uuids), "b": draw.choice(uuids), "fact": words(draw, 12)} for i in range(4 * count)
    ]
    save = "MATCH (a:Entity {uuid:r.a}) MATCH (b:Entity {uuid:r.b}) MERGE (a)-[e:FACT {uuid:r.uuid}]->(b) SET e.fact = r.fact"
    bench.load("a fact with a text", batches("agent", save, facts, 50), len(facts), 0.7, 0.6)
    scan = "MATCH (n:Entity) WITH n, (2 - vec.cosineDistance(n.embedding, vecf32($v))) / 2 AS score WHERE score > 0.5 "
    bench.time(
        "cosine of all, top 10", lambda draw, _: ask(scan + "RETURN n.uuid ORDER BY score DESC LIMIT 10", v=vector(draw)), 1, 0.25
    )
    # Both indexes are approximate, so they need not find the same nodes.
    near = "CALL db.idx.vector.queryNodes('Entity', 'embedding', 10, vecf32($v)) YIELD node RETURN size(node.uuid)"
    bench.time("vector index, top 10", lambda draw, _: ask(near, v=vector(draw)), PIPELINE, 0.5)
    found = "CALL db.idx.fulltext.queryRelationships('FACT', $q) YIELD relationship AS rel, score "
    bench.time("full text", lambda draw, _: ask(found + "RETURN count(rel)", q=words(draw, 3, "|")), PIPELINE, 0.3)
    again = found + "MATCH (a:Entity)-[e:FACT {uuid:rel.uuid}]->(b:Entity) RETURN count(e)"
    bench.time("full text, then MATCH", lambda draw, _: ask(again, q=f"w{draw.randrange(2000, 3000)}x"), 1, 0.001)


def shops(bench: Bench, count: int) -> None:
    """The everyday forms that a range index serves."""

    def ask(text: str, draw: random.Random, _: int) -> Command:
        number = draw.randrange(count)
        return query("shops", text, n=number, tag=f"tag{number}", none=None)

    place = "point({latitude: toFloat(X % 200) / 10, longitude: toFloat(X - X % 200) / 2000})"
    day = "date('2000-01-01') + duration({days: X})"
    fields = f"i: X, name: 's' + toString(X), tags: ['tag' + toString(X), 'shop'], day: {day}, place: {place}"
    bench.prepare(
        "shops",
        "CREATE INDEX FOR (s:Shop) ON (s.i, s.name, s.tags, s.day, s.place)",
        f"UNWIND range(0, {count - 1}) AS X CREATE (:Shop {{{fields}}})",
    )
    forms = {
        "the newest ten": "RETURN s.i ORDER BY s.i DESC LIMIT 10",
        "the next page": "WHERE s.i < $n RETURN s.i ORDER BY s.i DESC LIMIT 10",
        "min and max": "RETURN min(s.i), max(s.i)",
        "a date": f"WHERE s.day = {day} RETURN s.i",
        "distance": f"WHERE distance(s.place, {place}) < 1000 RETURN s.i",
        "an item of a list": "WHERE $tag IN s.tags RETURN s.i",
        "OR": "WHERE s.i = $n OR s.name = 's7' RETURN s.i ORDER BY s.i",
        "an optional parameter": "WHERE ($none IS NULL OR s.name = $none) AND ($n IS NULL OR s.i = $n) RETURN s.i",
    }
    for label, rest in forms.items():
        bench.time(f"by index: {label}", partial(ask, "MATCH (s:Shop) " + rest.replace("X", "$n")), 4, 1)


def tenants(bench: Bench, count: int) -> None:
    texts = (
        "CREATE INDEX FOR (n:Entity) ON (n.id)",
        "UNWIND range(1, 10) AS i CREATE (:Entity {id:i})-[:FACT]->(:Entity {id:-i})",
    )
    # So that the pages of the program's own code are not counted.
    bench.prepare("first", *texts)
    bench.load("a graph of 20 nodes", (query(f"tenant{i}", text) for i in range(count) for text in texts), count, 1, 0.05)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=100_000)
    parser.add_argument("--seconds", type=float, default=1.5, help="for each reading query and server")
    parser.add_argument("--only", default="", help="of the queries, only the rows with this in their name")
    options, falkor = parser.parse_args(), peers.falkor_command()
    check(falkor, "FalkorDB could not be fetched")
    with contextlib.ExitStack() as stack:
        started = []
        for name, (path, *more) in {s.OURS: [s.found(needs_load=False)[s.OURS]], "falkordb": falkor}.items():
            started.append(s.Server(name, path, more, cpus=None))
            stack.callback(started[-1].stop)
        bench = Bench(started, options.seconds, options.only)
        stack.callback(bench.table.show)
        tenants(bench, 500)
        agent(bench, options.nodes // 20)
        shops(bench, options.nodes * 2 // 5)
        social(bench, options.nodes)
    check(not bench.wrong, f"the answers differ: {bench.wrong}")


if __name__ == "__main__":
    main()
