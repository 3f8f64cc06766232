#!/usr/bin/env python3
"""`shoal-cli graph import` from a live FalkorDB: all kinds of values, names, indexes and constraints; logins, TLS, a cluster;
and what a failure leaves. Needs redis-cli and openssl.
"""

import json
import math
import os
import random
import struct
import subprocess

import kit

from harness import PATIENCE_S, SERVER, Client, Cluster, Server, check, free_port, peers, wait
from harness.graph import Graph, wait_for_indexes

TOOL = os.environ.get("SHOAL_CLI", os.path.join(os.path.dirname(SERVER), "shoal-cli"))
ODD_KEY, ODD_NAME = "a{}b\x1b[2J", "`x}) DELETE n //'\"\\ ä`"
VALUES = (
    r"i: -9223372036854775808, f: 1.0, small: 1.5e-300, inf: -1.0 / 0, nan: 0.0 / 0, yes: true, empty: '', none: [], "
    r"s: 'it\'s \\n \"ä\"\n$x \\', l: [1, 2.0, ['a', date('2020')]], v: vecf32([0.1, -2]), "
    "p: point({latitude: 1.1, longitude: -2}), "
    "d: date('1969-07-20'), t: localtime('10:20:30'), dt: localdatetime('2020-01-02T03:04:05'), du: duration('P1Y2M3DT4H'), "
    f"back: duration({{days: -1}}), {ODD_NAME}: 1"
)
QUERIES = {
    "values": [
        f"CREATE (a:A:{ODD_NAME} {{{VALUES}}})-[:{ODD_NAME} {{{VALUES}}}]->(a), (a)-[:K]->(b), (a)-[:K]->(b)",
        f"CREATE INDEX FOR (a:A) ON (a.i, a.s, a.{ODD_NAME})",
        "CREATE INDEX FOR ()-[k:K]-() ON (k.i)",
        "CREATE FULLTEXT INDEX FOR (a:A) ON (a.s) OPTIONS {language: 'german', stopwords: ['und'], weight: 2.0, nostem: true}",
        "CREATE FULLTEXT INDEX FOR (a:A) ON (a.empty)",
        f"CREATE VECTOR INDEX FOR ()-[k:{ODD_NAME}]-() ON (k.v) OPTIONS {{dimension: 2, similarityFunction: 'cosine', M: 8}}",
    ],
    # A hub, and a gap in the ids.
    "large": [
        "CREATE (hub:Hub) WITH hub UNWIND range(1, 2500) AS i CREATE (hub)-[:K {i: i}]->(:N {i: i})-[:L]->(hub)",
        "MATCH (n:N) WHERE n.i > 900 AND n.i < 2100 DETACH DELETE n",
    ],
    ODD_KEY: ["RETURN 1"],
}
CONSTRAINTS = [
    "UNIQUE NODE A PROPERTIES 2 i s",
    "MANDATORY NODE A PROPERTIES 1 f",
    "MANDATORY RELATIONSHIP K PROPERTIES 1 absent",
]
CONTENT = [
    "MATCH (n) RETURN id(n), n, date('2021-02-01') + n.du",
    "MATCH (a)-[e]->(b) RETURN id(a), id(e), id(b), e",
    "CALL db.indexes() YIELD label, types, options, language, stopwords, entitytype",
    "CALL db.constraints() YIELD type, label, properties, entitytype, status WHERE status <> 'FAILED' RETURN *",
]


def fill(source: Server) -> None:
    with source.client() as client:
        for key, texts in QUERIES.items():
            for text in texts:
                Graph(client, key).rows(text)
                wait_for_indexes(source.port)
        for words in CONSTRAINTS:
            source.call("GRAPH.CONSTRAINT", "CREATE", "values", *words.split())
    wait_for_indexes(source.port)
    source.call("EXPIRE", "large", 5000)


def content(port: int) -> set[str]:
    with Client(port) as client:
        check(client.call("EXISTS", *QUERIES) == len(QUERIES), "a graph is missing")
        rows = [f"{key!r} {kit.form(row)}" for key in QUERIES for text in CONTENT for row in Graph(client, key).rows(text)]
    return {f"{place} {row}" for place, row in enumerate(sorted(rows))}


def check_copy(port: int, wanted: set[str]) -> None:
    differing = content(port) ^ wanted
    check(not differing, f"the copy differs: {sorted(differing)[:2]}")
    with Client(port) as client:
        check(client.call("DBSIZE") == len(QUERIES), "other keys are left")
        check(client.call("TTL", "values") == -1 and client.call("TTL", "large") in range(1, 5001), "expiry")


def tool(words: str, code: int, says: str) -> str:
    done = subprocess.run([TOOL, *words.split()], capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    output = done.stdout + done.stderr
    check(done.returncode == code and says in output and "\x1b" not in output, f"{words}: {done.returncode} {output!r}")
    return done.stdout


def into_a_server(source: str, target: Server, wanted: set[str]) -> None:
    command = f"-p {target.port} graph import {source}"
    tool(f"{command} --dry-run", 0, "large")
    tool(f"{command} values absent", 1, 'no graph "absent"')
    tool(f"-p {target.port} graph import 127.0.0.1:{target.port}", 2, "is the target too")
    target.call("SET", "values", "mine")
    tool(command, 1, "--replace")
    # This user fails at the last step.
    target.call("ACL", "SETUSER", "limited", "on", ">pw", "~values*", "+@all", "-graph.constraint")
    tool(f"--user limited -a pw {command} values --replace", 1, "GRAPH.CONSTRAINT")
    check(target.call("KEYS", "*") == ["values"] and target.call("GET", "values") == "mine", "a failure has left something")
    report = json.loads(tool(f"{command} --replace --json", 0, "has failed at the source"))
    check([graph["relationships"] for graph in report["graphs"]] == [0, 2602, 3], str(report))
    check_copy(target.port, wanted)


def floats(source: Server, target: Server, address: str) -> None:
    """Each arrives with all its bits, also within lists."""
    draws = random.Random(1)
    drawn = (struct.unpack("d", draws.randbytes(8))[0] for _ in range(500))
    numbers = [1700000000.123456, 0.1 + 0.2, -0.0, 5e-324, 2.2250738585072014e-308, 1.7976931348623157e308, 1.0, -4.0]
    numbers += filter(math.isfinite, drawn)
    with source.client() as theirs, target.client() as ours:
        theirs.call("AUTH", "secret")
        create = "UNWIND $all AS x CREATE (n {x: x, deep: [[[x, 1]]]})-[:R {x: [x]}]->(n)"
        Graph(theirs, "floats").rows(create, all=numbers)
        tool(f"-p {target.port} graph import {address} floats", 0, f"{len(numbers)} nodes")
        rows = Graph(ours, "floats").rows("MATCH (n)-[r]->() RETURN n.x, n.deep[0][0][0], r.x[0] ORDER BY id(n)")
        check(repr(rows) == repr([[x, x, x] for x in numbers]), "a float has changed")
        theirs.call("DEL", "floats")


def past_a_failure(source: Server, target: Server, address: str) -> None:
    """FalkorDB does not enforce UNIQUE on lists, and Shoal does."""
    with source.client() as theirs:
        theirs.call("AUTH", "secret")
        for text in ("CREATE (:R {stops: [1]}), (:R {stops: [1]})", "CREATE INDEX FOR (r:R) ON (r.stops)"):
            Graph(theirs, "first").rows(text)
        Graph(theirs, "second").rows("CREATE ()")
        theirs.call("GRAPH.CONSTRAINT", "CREATE", "first", "UNIQUE", "NODE", "R", "PROPERTIES", 1, "stops")
        wait("the constraint", lambda: Graph(theirs, "first").column("CALL db.constraints() YIELD status") == ["OPERATIONAL"])
        command = f"-p {target.port} graph import {address} first second --replace"
        tool(command, 1, "1 of 2 graphs were copied")
        check(target.call("KEYS", "first*") == [] and target.call("EXISTS", "second") == 1, "what a failure leaves")
        tool(f"{command} --constraints valid", 0, "which is left out")
        tool(f"{command} --constraints none", 0, "2 nodes, 0 relationships, 1 indexes, 0 constraints")
        # This reply is too deep to be read, which closes the connection.
        Graph(theirs, "first").rows("CREATE ({deep: reduce(inner = [], i IN range(1, 40) | [inner])})")
        tool(command, 1, "1 of 2 graphs were copied")
        theirs.call("DEL", "first", "second")


def into_a_cluster(source: str, wanted: set[str]) -> None:
    with Cluster(3) as cluster, Server(SERVER) as single:
        cluster.create(0)
        tool(f"-p {cluster.nodes[0].port} graph import {source}", 0, "3 graphs copied")
        check_copy(cluster.open_router(cluster.nodes[0]), wanted)
        tool(f"-p {single.port} graph import 127.0.0.1:{cluster.nodes[1].port}", 0, "3 graphs copied")
        check_copy(single.port, wanted)


def with_tls(folder: str) -> None:
    """From one database of Shoal to another."""
    key, certificate, port = f"{folder}/key", f"{folder}/certificate", free_port()
    request = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout {key} -out {certificate}"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    subprocess.run(f"{request} {extensions}".split(), check=True, capture_output=True)
    options = f"--tls-port {port} --tls-cert-file {certificate} --tls-key-file {key} --tls-auth-clients no"
    with Server(SERVER, *options.split()) as server, server.client() as client:
        times = (
            "[datetime('2020-01-02T03:04:05.6[Asia/Tokyo]'), localtime(time('10:00:00.5')), duration('PT-0.5S'), "
            "duration('P-1M45D'), duration.inSeconds(date('2024-01-01'), date('2024-01-03'))]"
        )
        Graph(client, "g").rows(f"CREATE (:`a``b` {{times: {times}}})")
        command = f"-p {port} --tls --cacert {certificate} -n 1 graph import rediss://127.0.0.1:{port}"
        tool(command, 3, "certificate")
        tool(f"{command} --from-cacert {certificate}", 0, "1 nodes")
        client.call("SELECT", 1)
        copy = Graph(client, "g").rows(f"MATCH (n) RETURN labels(n), n.times = {times}")
        check(copy == [[["a`b"], True]], "the copy in database 1")


def times_of_other_days(source: Server, target: Server) -> None:
    """FalkorDB keeps a date with a time of day."""
    with source.client() as client:
        Graph(client, "late").rows("CREATE ({now: localtime(), t: localtime('23:00') + duration({hours: 3})})")
        tool(f"-p {target.port} graph import 127.0.0.1:{source.port} late", 0, "1 nodes")
        client.call("DEL", "late")
    with target.client() as client:
        check(Graph(client, "late").rows("MATCH (n) RETURN toString(n.t)") == [["02:00:00"]], "the time of day")
        client.call("DEL", "late")


def main() -> None:
    falkor = peers.falkor_command()
    if not falkor:
        return
    with Server(*falkor) as source, Server(SERVER) as target:
        times_of_other_days(source, target)
        fill(source)
        wanted, address = content(source.port), f"127.0.0.1:{source.port}"
        source.call("GRAPH.CONFIG", "SET", "RESULTSET_SIZE", 1, "TIMEOUT_MAX", 60_000)
        source.call("CONFIG", "SET", "requirepass", "secret")
        tool(f"-p {target.port} graph import {address} --from-pass wrong", 3, "WRONGPASS")
        into_a_server(f"{address} --from-pass secret", target, wanted)
        floats(source, target, f"{address} --from-pass secret")
        past_a_failure(source, target, f"{address} --from-pass secret")
        into_a_cluster(f"redis://default:secret@{address}", wanted)
        with_tls(target.home)
    print("graphs arrive whole, and a failed import leaves nothing")


if __name__ == "__main__":
    main()
