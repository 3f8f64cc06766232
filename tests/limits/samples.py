"""The data that calls work on, an ordinary value for each argument, and what is not called."""

import hashlib
import json
from collections.abc import Iterable

from harness.resp import Word

LONG = "x" * 100_000
VECTOR = "0123456789abcdef"
NUMBERS = range(1, 301)
SCRIPT = "return {KEYS, ARGV}"
LIBRARY = (
    "#!lua name=%s\nredis.register_function{function_name='%s', callback=function(k, a) return {k, a} end, flags={'no-writes'}}"
)
SCHEMA = "t TEXT WITHSUFFIXTRIE tag TAG n NUMERIC SORTABLE g GEO s GEOSHAPE v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2"
# SUMMARIZE makes a fragment of each word that is this far from the next.
# As the most frequent word, "hello" ranks the text first.
TEXT = "hello " * 10_000 + "hello b c d e f g h j k l " * 3000
DOCUMENT = {"a": [1, 2, 3], "n": 2, "b": True, "s": LONG, "o": [{"a": [i], "n": i, "s": "text", "b": False} for i in NUMBERS]}


def each(pattern: str, numbers: Iterable[int] = NUMBERS) -> list[str]:
    return [word for number in numbers for word in pattern.format(number).split()]


def lines(pattern: str, numbers: Iterable[int] = NUMBERS) -> list[list[Word]]:
    return [[*pattern.format(number).split()] for number in numbers]


def commands(text: str) -> list[list[Word]]:
    return [[*command.split()] for command in text.split(";")]


# For each group of the table, the commands that make the key `k`. `k2` is a copy of it. Where the type allows it, the element
# `m` or the first one is long, so that a call can multiply it.
FIXTURES: dict[str, list[list[Word]]] = {
    "string": [["SET", "k", LONG], ["SET", "number", 1], ["SET", "short", "ab" * 1000]],
    "bitmap": [["SET", "k", LONG]],
    "generic": [["RPUSH", "k", *NUMBERS], ["MSET", LONG, 1, "long", LONG, *each("w{0} {0}")], ["HSET", "hash", "m", LONG]],
    "list": [["RPUSH", "k", LONG, "m", *NUMBERS]],
    "hash": [["HSET", "k", "m", LONG, LONG, 1, *each("{0} {0}")]],
    "set": [["SADD", "k", LONG, "m", *NUMBERS]],
    "sorted-set": [["ZADD", "k", 0, LONG, 0, "m", *each("{0} {0}")]],
    "geo": [["GEOADD", "k", 1, 1, LONG, 1, 1, "m", *each("1.{0} 1.{0} {0}")]],
    "array": [["ARSET", "k", 0, 0, LONG, *NUMBERS], ["ARSET", "k", 2**40, "far"]],
    "hyperloglog": [["PFADD", "k", *NUMBERS]],
    "stream": [
        ["XADD", "k", "1-1", "m", LONG],
        *lines("XADD k 2-{0} m {0}", range(100)),
        *commands("XGROUP CREATE k g 0; XREADGROUP GROUP g c COUNT 50 STREAMS k >"),
    ],
    "json": [["JSON.SET", "k", "$", json.dumps(DOCUMENT)]],
    "bf": [["BF.MADD", "k", "m", *NUMBERS]],
    "cf": [["CF.INSERT", "k", "ITEMS", "m", *NUMBERS]],
    "cms": [["CMS.INITBYDIM", "k", 1000, 5], ["CMS.INCRBY", "k", *each("{0} {0}")]],
    "topk": [["TOPK.RESERVE", "k", 50], ["TOPK.ADD", "k", LONG, LONG, *NUMBERS]],
    "tdigest": [["TDIGEST.CREATE", "k"], ["TDIGEST.ADD", "k", *NUMBERS]],
    "timeseries": [
        ["TS.CREATE", "k", "DUPLICATE_POLICY", "LAST", "LABELS", "a", "b", "m", LONG],
        ["TS.MADD", *each("k {0} {0}"), "k", 100_000, 1],
        *commands("TS.CREATE from; TS.CREATE to; TS.CREATERULE from to AGGREGATION avg 10; TS.CREATE free"),
    ],
    "vector_set": [
        ["VADD", "k", "FP32", VECTOR, "m", "SETATTR", json.dumps({"n": 1, "s": LONG})],
        ["VADD", "k", "FP32", VECTOR, LONG],
        *lines('VADD k VALUES 4 1 {0} 3 4 {0} SETATTR {{"n":{0},"s":"text"}}', range(100)),
    ],
    "graph": [
        ["GRAPH.QUERY", "k", "UNWIND range(1, 2000) AS i CREATE (:P {i: i, s: 'text'})"],
        ["GRAPH.QUERY", "k", "MATCH (a:P), (b:P) WHERE a.i < 12 AND b.i < 12 CREATE (a)-[:R {i: a.i}]->(b)"],
        ["GRAPH.QUERY", "k", "CREATE INDEX FOR (a:P) ON (a.i)"],
        *commands("GRAPH.CONSTRAINT CREATE k MANDATORY NODE P PROPERTIES 1 s"),
    ],
    "search": [
        *commands(f"FT.CREATE i PREFIX 1 d LANGUAGE_FIELD l PAYLOAD_FIELD p SCHEMA {SCHEMA}"),
        *commands("FT.CREATE j ON JSON PREFIX 1 j SCHEMA $..s AS s TAG"),
        ["HSET", "d", "t", TEXT, "tag", LONG, "n", 1, "v", VECTOR, "s", "POINT(1 1)"],
        *lines("HSET d{0} t hello,world,word{0} tag a,t{0} n {0} g 1,1.{0} v {0:016}", range(100)),
        ["JSON.SET", "j", "$", json.dumps(DOCUMENT)],
        *commands("FT.ALIASADD alias i; FT.DICTADD dict hello help; FT.SYNUPDATE i group SKIPINITIALSCAN hello hi"),
        ["FT.SUGADD", "k", "hello", 1, "PAYLOAD", LONG],
        *lines("FT.SUGADD k hello{0} {0}", range(1, 50)),
    ],
    "scripting": [["SET", "k", LONG], ["SCRIPT", "LOAD", SCRIPT], ["FUNCTION", "LOAD", LIBRARY % ("library", "f")]],
}

# A word that the server has to make: the command, and the place in its reply.
ASKED: dict[str, tuple[str, int | None]] = {
    "?dump": ("DUMP k", None),
    "?libraries": ("FUNCTION DUMP", None),
    "?bloom": ("BF.SCANDUMP k 0", 1),
    "?cuckoo": ("CF.SCANDUMP k 0", 1),
    "?cursor": ("FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 1", 1),
}

# The words for an argument. The first entry that exists counts: the argument's name behind a chosen token, behind the command
# or behind the group, then the name alone, then the type. One entry may have several names.
_SAMPLES = {
    "integer": "1",
    "double": "1",
    "unix-time": "4000000000",
    "unix-time-milliseconds": "4000000000000",
    "string": "m",
    "pattern": "*",
    "key": "k",
    "key2, destination, destkey, dst, newkey, storekey, storedistkey, destination-key": "k2",
    "DIFF key, DIFF1 key, ANDOR key": "k k2",
    "incr key, incrby key, incrbyfloat key, increx key, decr key, decrby key": "number",
    "restore key, restore-asking key, bf.reserve key, bf.loadchunk key, cf.reserve key, cf.loadchunk key, cms.initbydim key,"
    "cms.initbyprob key, tdigest.create key, topk.reserve key, ts.create key, graph.copy destination, graph.bulk graph,"
    "graph.apply graph,"
    "REDUCE key, BIN key, NOQUANT key, M key, ft._createifnx index, ft.create index, ft.aliasadd alias": "new",
    "start, cursor, bit, iterator, min, from-timestamp, offset, ttl, xautoclaim min-idle-time, xclaim min-idle-time": "0",
    "stop, end": "-1",
    "count, limit, seconds, milliseconds, max, upperbound, capacity, compression, size, width, height, radius": "1000",
    "array end, to-timestamp, ts.add timestamp, ts.incrby timestamp, ts.decrby timestamp, ts.madd timestamp": "200000",
    "lowerbound, hincrby field, hincrbyfloat field, threshold, min-idle-time": "1",
    "ifdeq-digest, ifdne-digest": VECTOR,
    "serialized-value": "?dump",
    "get-pattern": "hash->*",
    "by-pattern": "w*",
    "scan type": "string",
    "encoding": "u8",
    "pfdebug subcommand": "getreg",
    "BYLEX start, BYLEX min, zlexcount min, zrangebylex min, zrevrangebylex min, zremrangebylex min, vrange start": "-",
    "BYLEX stop, BYLEX max, zlexcount max, zrangebylex max, zrevrangebylex max, zremrangebylex max, vrange end": "+",
    "num-vertices": "3 2 2 1 2",
    "lcs key1, lcs key2": "short",
    "stream start": "0",
    "stream end, last-id, xadd id": "9",
    "id, stream-id, max_deleted_entry_id": "1-1",
    "xread id, xreadgroup id": "0",
    "group, groupname": "g",
    "xgroup|create groupname": "new",
    "consumer, consumername": "c",
    "entries_added": "1000",
    "error, error_rate, probability, decay, quantile, low_cut_quantile": "0.1",
    "bf.loadchunk iterator, cf.loadchunk iterator": "1",
    "bf.loadchunk data": "?bloom",
    "cf.loadchunk data": "?cuckoo",
    "path": "$..*",
    "json.mset path, json.merge path, json.set path": "$..n",
    "NX path": "$.new",
    "json value": "2",
    "json.strappend value": """'"text"'""",
    "json.strappend path": "$..s",
    "json.arrinsert index": "0",
    "label-filter": "a=b",
    "ts.createrule destination": "free",
    "ts.deleterule source": "from",
    "ts.deleterule destination": "to",
    "vector, vector_or_element": VECTOR,
    "VALUES vector, VALUES vector_or_element": "4 1 2 3 4",
    "vsim vector_or_element": "m",
    "FP32 vector_or_element": VECTOR,
    "vadd element": "new",
    "numlinks": "8",
    "attributes, json": """'{"n":1}'""",
    "vsim expression": "'.n > 1 '",
    "graph query": "'MATCH (a:P) WHERE a.i < 9 RETURN a '",
    "graph timeout": "500",
    "graph label": "P",
    "graph property": "i",
    "DROP property": "s",
    "graph name": "*",
    "section": "RunningQueries",
    "serial, nodes, relationships, node-blobs, relationship-blobs": "0",
    "index": "1",
    "search index": "i",
    "search query": "'hello '",
    "alias": "alias",
    "dict": "dict",
    "search cursor": "?cursor",
    "search field": "new TAG",
    "ft.tagvals field": "tag",
    "ft.add field": "t",
    "ft.add key": "d1",
    "ft.hybrid field": "@v",
    "ft.hybrid vector": f"$v PARAMS 2 v {VECTOR}",
    "search option": "DIALECT 2",
    "ft.create option, ft._createifnx option": "NOHL",
    "ft.hybrid option": "NOSORT",
    "ft.info option": "LOCAL",
    "ft.get key, ft.mget key, ft.del key": "d",
    "language": "english",
    "condition": "@n>0",
    "prefix": "hel",
    "script": repr(SCRIPT),
    "sha1": hashlib.sha1(SCRIPT.encode()).hexdigest(),
    "function": "f",
    "library-name": "library",
    "function-code": '"' + LIBRARY % ("new", "new") + '"',
    "function|restore serialized-value": "?libraries",
}
SAMPLES = {name.strip(): words for names, words in _SAMPLES.items() for name in names.split(",")}

# Patterns of commands that are never sent, and options that no call gets accepted with.
EXCUSED = {
    "migrate": "connects to another server",
    "changes|*": "internal; tests/fuzz sends it batches",
    "region|*": "links to other servers",
    "cluster|*": "needs other servers",
    "debug|*": "is turned off by default",
    "wait": "waits for replicas, and uses no key",
    "waitaof": "waits for replicas, and uses no key",
    "ft.config|set": "changes the limits that are checked",
    "graph.config|set": "changes the limits that are checked",
    "object|freq": "needs another eviction policy",
    "function|restore APPEND": "is refused, since the payload has the library of the fixture",
    "graph.apply changes": "is a binary format, which tests/fuzz covers",
    "graph.bulk blob": "is a binary format, which tests/fuzz covers",
    "script|debug": "makes scripts wait for a person",
    "script|kill": "has no arguments, and needs a script that runs",
    "function|kill": "has no arguments, and needs a function that runs",
}
