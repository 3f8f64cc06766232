#!/usr/bin/env python3
"""Shoal's indexes beside RediSearch: each server loads the other's RDB file, has the same indexes then, and finds the same.
Shoal also takes the indexes from the append-only file and the replication stream of Redis Stack.

If Redis Stack cannot be fetched, the check is skipped.

usage: indexes.py
"""

import json
import random
import shlex
import shutil
import struct

from harness import SERVER, Error, Server, check, peers, wait
from sketches import same

DEFINITIONS = """
FT.CREATE a PREFIX 2 h: x: FILTER '@n < 90' SCORE 0.5 STOPWORDS 1 old SCHEMA t TEXT WEIGHT 2 SORTABLE who AS name TEXT PHONETIC dm:en
FT.ALTER a SCHEMA ADD g TAG SEPARATOR ; CASESENSITIVE n NUMERIC SORTABLE at GEO s GEOSHAPE FLAT earth GEOSHAPE none TAG INDEXMISSING
FT.ALTER a SCHEMA ADD v VECTOR HNSW 12 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8 EF_CONSTRUCTION 50 EF_RUNTIME 99
FT.CREATE b ON JSON LANGUAGE german NOFREQS SCHEMA $.t AS t TEXT NOSTEM WITHSUFFIXTRIE $.g[*] AS g TAG INDEXEMPTY
FT.ALTER b SCHEMA ADD $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP
FT.ALTER b SCHEMA ADD $.parts[*].v AS parts VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 EF_RUNTIME 99
FT.CREATE c PREFIX 1 c: LANGUAGE chinese LANGUAGE_FIELD in SCHEMA t TEXT
FT.ALIASADD other a
FT.SYNUPDATE a colours red crimson
FT.DICTADD words one two
"""
# RediSearch logs most of these under other names.
CHANGES = """
FT.CREATE d PREFIX 1 h:1 SCHEMA t TEXT
FT.ALIASADD gone d
FT.ALIASUPDATE gone a
FT.ALIASDEL gone
FT.DROP d
FT.CREATE d PREFIX 1 h:2 SCHEMA t TEXT
FT.DROP d KEEPDOCS
FT.CREATE d PREFIX 1 h:3 SCHEMA t TEXT
FT.DROPINDEX d DD
FT._ALTERIFNX a SCHEMA ADD n NUMERIC
FT._ALIASADDIFNX other a
FT.DICTDEL words one
"""
WORDS = ["red", "green", "old", "the", "running", "runs", "bike"]
NAMES = ["jon", "john", "stephen", "steven", "smith", "smyth", "philip", "filip", "catherine", "kathryn", "knight", "night", "mary"]


def triangle(draw, size):
    x, y = draw.uniform(0, 60 - size), draw.uniform(0, 60 - size)
    corners = [f"{x + size * (a + draw.random()) / 4:.3f} {y + size * (b + draw.random()) / 4:.3f}" for a, b in ((0, 0), (0, 3), (3, 1))]
    return f"POLYGON(({', '.join(corners + corners[:1])}))"


def fill(client):
    for line in DEFINITIONS.strip().splitlines():
        check(not isinstance(reply := client.call(*shlex.split(line)), Error), f"{line}: {reply}")
    draw = random.Random(1)
    for n in range(100):
        text, vector = " ".join(draw.choices(WORDS, k=4)), (draw.random(), draw.random())
        shape = triangle(draw, draw.choice([5, 50])) if n % 4 else f"POINT({n / 2} {draw.uniform(0, 60)})"
        client.call("HSET", f"h:{n}", "t", text, "who", draw.choice(NAMES), "g", f"A{n % 3};a{n % 5}", "n", n, "at", f"{n / 10},1",
                    "s", shape, "earth", shape, "v", struct.pack("2f", *vector))
        parts = [{"v": (draw.random(), draw.random())} for _ in range(n % 4)]
        client.call("JSON.SET", f"j:{n}", "$", json.dumps({"t": text, "g": [f"a,{n % 3}", "b"], "v": vector, "parts": parts}))
    for n, text in enumerate(["我们今天去北京。", "数据可以同步到北京和上海", "Shoal支持同步"]):
        client.call("HSET", f"c:{n}", "t", text)


def questions():
    """Index, query, and its parameter."""
    for query in ["*", "crimson", "the run", "@g:{A1} @n:[10 50]", "@at:[5 1 100 km]", "ismissing(@none)", *(f"@name:{of}" for of in NAMES)]:
        yield "other", query, "-"
    yield from (("b", query, "-") for query in ["*ning", "runs", "@g:{a\\,1}"])
    yield from ((index, "*=>[KNN 5 @v $p]", struct.pack("2f", 0.3, 0.6)) for index in "ab")
    yield from (("b", query, struct.pack("2f", 0.3, 0.6)) for query in ["*=>[KNN 9 @parts $p]", "@parts:[VECTOR_RANGE 0.05 $p]"])
    yield from (("c", query, "-") for query in ["北京", "同步", "北京同步", "shoal", "上海|今天"])
    draw = random.Random(2)
    for shape in [triangle(draw, size) for size in (2, 2, 20, 40, 60)]:
        yield from (("a", f"@{field}:[{how} $p]", shape) for field in ("s", "earth") for how in ("WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"))


def answers(server):
    client, maps, found = server.client(), server.client(3), {}
    wait("the indexes", lambda: not any(maps.call("FT.INFO", index)[b"indexing"] for index in "abc"))
    for index, query, parameter in questions():
        reply = client.call("FT.SEARCH", index, query, "NOCONTENT", "LIMIT", 0, 200, "PARAMS", 2, "p", parameter, "DIALECT", 3)
        check(isinstance(reply, list), f"{query}: {reply}")
        found[index, query, parameter] = sorted(reply[1:])
    for index in "abc":
        info = maps.call("FT.INFO", index)
        # RediSearch 2.10 does not show EF_RUNTIME.
        fields = [sorted({**field, b"flags": sorted(field[b"flags"]), b"ef_runtime": 0}.items()) for field in info[b"attributes"]]
        found[index] = [sorted(info[b"index_options"]), sorted(info[b"index_definition"].items()), fields]
    return {**found, "dictionary": sorted(client.call("FT.DICTDUMP", "words"))}


def follow(stack: list[str]) -> None:
    log = ("--appendonly", "yes", "--appendfsync", "always")
    with Server(*stack, *log, "--repl-diskless-sync", "no") as source, Server(SERVER) as replica, Server(SERVER) as heir:
        replica.call("REPLICAOF", "127.0.0.1", source.port)
        wait("the full sync", lambda: replica.info("master_link_status") == "up")
        fill(source.client())
        for line in CHANGES.strip().splitlines():
            source.call(*line.split())
        source.call("SET", "last", 1)
        wait("the replica", lambda: replica.call("EXISTS", "last") == 1)
        heir.kill()
        shutil.copytree(f"{source.dir}/appendonlydir", f"{heir.dir}/appendonlydir")
        heir.start(*log)
        for server in (replica, heir):
            compare(answers(source), answers(server))
            check(sorted(server.client().call("FT._LIST")) == [b"a", b"b", b"c"], "a dropped index is there")
            check(isinstance(server.client().call("FT.INFO", "gone"), Error), "a deleted alias is there")


def compare(before: dict, after: dict) -> None:
    differing = [f"{what}\n{before[what]}\n{after[what]}" for what in before if not same(before[what], after[what])]
    check(not differing, "\n".join(differing))


def main():
    ours, theirs = [SERVER, "--rdb-redisearch", "yes"], peers.stack_command()
    if not theirs:
        return
    for first, second in ((theirs, ours), (ours, theirs), (ours, ours)):
        with Server(*first) as source:
            fill(source.client())
            with Server(*second, file=source.file()) as target:
                before, after = answers(source), answers(target)
        compare(before, after)
    follow(theirs)
    print(f"indexes go both ways, and {len(before)} answers are the same")


if __name__ == "__main__":
    main()
