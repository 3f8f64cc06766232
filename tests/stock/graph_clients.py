#!/usr/bin/env python3
"""FalkorDB's clients get from Shoal what they get from FalkorDB: falkordb-py, also with asyncio, the JavaScript client and the
bulk loader. They run against a single server, a node of a cluster and its router.

Needs node, redis-cli, and a Python that has falkordb and falkordb-bulk-loader.
"""

import asyncio
import os
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator

import apps
import falkordb
import falkordb.asyncio
from redis import ResponseError

from harness import PATIENCE_S, SERVER, Cluster, Server, check, peers
from harness.graph import wait_for_indexes
from harness.ports import HOST

# Uses the server at a port, and yields what it sees.
Program = Callable[[int], Iterable[object]]

JAVASCRIPT = "falkordb@6.9.3"
PARAMETERS = {"text": "a \"b\" \\ 'c'\nä", "numbers": [1, -2.5, 1e-05, None], "map": {"a b": {"yes": True}}}
TYPES = (
    "RETURN vecf32([1.5, 2]), point({latitude: 1.5, longitude: 2}), date('2020-02-29'), localtime('10:20:30'), "
    "localdatetime('1969-01-02T03:04:05'), duration('P1Y2M3DT4H')"
)
CREATE = "CREATE (:Person {name: 'Ann', age: 31})-[:KNOWS {since: 2020}]->(:Person:Admin {name: 'Bob', v: vecf32([1, 2])})"


def rows(result: falkordb.QueryResult) -> list[list[str]]:
    return [[*map(str, row)] for row in result.result_set]


def refusal(call: Callable[[str], object], text: str) -> str:
    try:
        return f"no error, but {call(text)}"
    except ResponseError as error:
        return str(error)


def python(port: int) -> Iterator[object]:
    database = falkordb.FalkorDB(HOST, port)
    graph = database.select_graph("people")
    made = graph.query(CREATE)
    yield made.nodes_created, made.relationships_created, made.properties_set, made.labels_added, made.run_time_ms > 0
    found = graph.ro_query("MATCH p = (a)-[r]->(b) RETURN a, r, b, p", timeout=30_000)
    yield found.header, rows(found)
    yield graph.query("RETURN $text, $numbers, $map", PARAMETERS).result_set, graph.query(TYPES).result_set
    yield rows(graph.query("CREATE (n:Later {fresh: 1}) RETURN n")), rows(graph.call_procedure("db.labels"))
    yield rows(graph.copy("{people}2").query("MATCH (n) RETURN count(n)"))
    yield graph.create_node_range_index("Person", "age").indices_created
    yield graph.create_edge_range_index("KNOWS", "since").indices_created
    yield graph.create_node_fulltext_index("Person", "name").indices_created
    yield graph.create_node_vector_index("Person", "v", dim=2, similarity_function="cosine").indices_created
    yield graph.create_node_unique_constraint("Person", "name"), graph.create_edge_mandatory_constraint("KNOWS", "since")
    wait_for_indexes(port)
    yield sorted(map(str, graph.list_constraints())), {row[0]: {**row[2]} for row in graph.list_indices().result_set}
    yield refusal(graph.query, CREATE), refusal(graph.ro_query, CREATE)
    by_age = "MATCH (p:Person {age: $age}) RETURN p"
    yield [step.args for step in graph.explain(by_age, {"age": 31}).collect_operations("Node By Index Scan")]
    yield graph.profile(by_age, {"age": 31}).structured_plan.profile_stats.records_produced
    yield graph.drop_node_unique_constraint("Person", "name"), graph.drop_node_vector_index("Person", "v").indices_deleted
    yield graph.slowlog_reset(), graph.slowlog()
    yield graph.delete(), refusal(graph.ro_query, "RETURN 1")


def python_by_url(port: int) -> Iterator[object]:
    database = falkordb.FalkorDB.from_url(f"redis://{HOST}:{port}")
    for name in "abc":
        database.select_graph(name).query(CREATE)
    yield sorted(database.list_graphs()), database.config_set("RESULTSET_SIZE", -1), database.config_get("RESULTSET_SIZE")


def python_asyncio(port: int) -> Iterable[object]:
    async def run() -> list[object]:
        database = falkordb.asyncio.FalkorDB(HOST, port)
        graphs = [database.select_graph(f"tenant{number}") for number in range(4)]
        # First by itself: FalkorDB can make two nodes if the first MERGEs of a graph come at once.
        count = "MERGE (c:Counter) SET c.n = coalesce(c.n, 0) + 1"
        await asyncio.gather(*(graph.query(count) for graph in graphs))
        await asyncio.gather(*(graph.query(count) for graph in graphs for _ in range(5)))
        seen = [rows(await graph.ro_query(text)) for graph in graphs for text in ("MATCH (c) RETURN c", TYPES)]
        await database.aclose()
        return [*seen]

    return asyncio.run(run())


def javascript(port: int) -> Iterable[object]:
    command = ["node", f"{apps.APPS}/falkordb.js", str(port), CREATE, TYPES]
    environment = {**os.environ, "NODE_PATH": f"{apps.MODULES}/node_modules"}
    return subprocess.check_output(command, env=environment, text=True, timeout=PATIENCE_S).splitlines()


def bulk_loader(port: int) -> Iterator[object]:
    files = {
        "City.csv": ["name|size|area|coast|tags", *(f"städt{i}|{i}|{i / 4}|{'true' * (i % 2)}|[{i},'a']" for i in range(300))],
        "ROAD.csv": ["from|to|km", *(f"städt{i}|städt{i * 7 % 300}|{i}" for i in range(300))],
    }
    commands = [
        ["insert", "-n", "City.csv", "-r", "ROAD.csv", "-i", "City:size", "-f", "City:name", "--max-token-count", "1"],
        ["update", "-c", "ROAD.csv", "-q", "MATCH (c:City {size: row[2]}) SET c.next = row[1]"],
    ]
    with tempfile.TemporaryDirectory() as folder:
        for name, lines in files.items():
            pathlib.Path(folder, name).write_text("\n".join(lines) + "\n")
        for verb, *words in commands:
            program = [pathlib.Path(sys.executable).with_name(f"falkordb-bulk-{verb}"), "map", "-u", f"redis://{HOST}:{port}"]
            subprocess.run([*program, "-o", "|", *words], cwd=folder, check=True, stdout=subprocess.DEVNULL, timeout=PATIENCE_S)
    graph = falkordb.FalkorDB(HOST, port).select_graph("map")
    wait_for_indexes(port)
    yield from rows(graph.query("MATCH (a)-[r]->(b) RETURN id(a), a, r.km, b.name ORDER BY r.km"))
    yield rows(graph.query("CALL db.idx.fulltext.queryNodes('City', 'städt7') YIELD node RETURN node.size"))


def compare(programs: list[Program], by_url: list[Program]) -> None:
    """Runs each program on FalkorDB and on Shoal. By a plain URL falkordb-py reaches no cluster, not FalkorDB's either, and in a
    cluster it cannot send commands without a key. Such programs need the router.
    """
    falkor = peers.falkor_command()
    if not falkor:
        return
    with Server(*falkor) as theirs, Server(SERVER) as single, Cluster(3) as cluster:
        cluster.create(0)
        ports = {"a server": single.port, "the router": cluster.open_router(cluster.nodes[0]), "a cluster": cluster.nodes[0].port}
        for program in programs + by_url:
            if sys.argv[1:] and program.__name__ not in sys.argv:
                continue
            wanted = [*program(theirs.port)]
            check(wanted, f"{program.__name__} sees nothing")
            for way, port in ports.items():
                if way == "a cluster" and program in by_url:
                    continue
                for step, (ours, expected) in enumerate(zip(program(port), wanted, strict=True)):
                    check(ours == expected, f"{program.__name__} with {way}, step {step}:\n{ours}\n{expected}")
                for server in (theirs, single, *cluster.nodes):
                    server.call("FLUSHALL")
            print(f"{program.__name__}: {len(wanted)} answers are those of FalkorDB", flush=True)


if __name__ == "__main__":
    peers.npm_install(apps.MODULES, JAVASCRIPT)
    compare([python, python_asyncio, javascript], [python_by_url, bulk_loader])
