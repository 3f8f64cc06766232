"""Calls that the command table cannot give: the options of searches, and costly texts in each language."""

from samples import LONG, VECTOR

_VECTOR_FIELD = "TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2"
_HYBRID = f"FT.HYBRID i SEARCH 'hello ' %s PARAMS 2 v {VECTOR}"

# COMMAND DOCS declares these options only as a list of strings. Each line must be accepted, and is then made extreme as the
# table's calls are. `written_call` explains the marks.
OPTIONS = [
    "FT.SEARCH i 'hello ' HIGHLIGHT FIELDS #1 < t > TAGS a b",
    "FT.SEARCH i 'hello ' SUMMARIZE FIELDS #1 < t > FRAGS 5000 LEN 1 SEPARATOR s",
    "FT.SEARCH i 'hello ' RETURN #3 < t AS u > LIMIT 0 200 SORTBY n DESC WITHSORTKEYS WITHPAYLOADS WITHCOUNT",
    "FT.SEARCH i 'hello world ' VERBATIM NOSTOPWORDS SLOP 1 INORDER LANGUAGE english EXPANDER e PAYLOAD p NOCONTENT TIMEOUT 500",
    "FT.SEARCH i 'hello ' WITHSCORES EXPLAINSCORE SCORER BM25 INKEYS #1 < d > INFIELDS #1 < t > WITHOUTCOUNT",
    "FT.SEARCH i 'hello ' < FILTER n 0 100 > < GEOFILTER g 1 1 100 km >",
    f"FT.SEARCH i '*=>[KNN $k @v $v EF_RUNTIME $e]' PARAMS #6 k 10 e 10 < v {VECTOR} > DIALECT 2",
    f"FT.SEARCH i '@v:[VECTOR_RANGE $r $v] ' PARAMS 4 r 10 v {VECTOR} DIALECT 2",
    "FT.SEARCH i '@s:[WITHIN $s] ' PARAMS 2 s 'POLYGON((0 0,0 2,2 2,0 0))' DIALECT 3",
    "FT.SEARCH j * RETURN #1 < $..* > FORMAT STRING DIALECT 3",
    "FT.AGGREGATE i 'hello ' ADDSCORES LOAD #3 < @t AS u > < APPLY upper(@u) AS w > < FILTER @n>0 > < LIMIT 0 200 >",
    "FT.AGGREGATE i * LOAD * SORTBY #2 < @t DESC > MAX 200 WITHCURSOR COUNT 10 MAXIDLE 1000",
    "FT.AGGREGATE i * LOAD 2 @t @tag GROUPBY #1 < @tag > < REDUCE TOLIST 1 @t > < REDUCE FIRST_VALUE 4 @t BY @n DESC >",
    "FT.AGGREGATE i * LOAD 1 @t GROUPBY 1 @n < REDUCE RANDOM_SAMPLE 2 @t 10 > < REDUCE QUANTILE 2 @n 0.5 >",
    "FT.AGGREGATE i * LOAD 1 @t GROUPBY 1 @n < REDUCE COUNT_DISTINCT 1 @t > < REDUCE COUNT_DISTINCTISH 1 @t >",
    "FT.AGGREGATE i * LOAD 1 @t GROUPBY 1 @n < REDUCE HLL 1 @t >",
    "FT.AGGREGATE i * < GROUPBY 1 @n REDUCE COUNT 0 REDUCE SUM 1 @n REDUCE AVG 1 @n REDUCE STDDEV 1 @n REDUCE MIN 1 @n >",
    "FT.AGGREGATE j * LOAD #1 < $..* > DIALECT 3",
    _HYBRID % "SCORER BM25 VSIM @v $v KNN 4 K 10 EF_RUNTIME 10 FILTER 'hello ' COMBINE RRF 4 CONSTANT 60 WINDOW 20 LIMIT 0 10",
    _HYBRID % "YIELD_SCORE_AS y VSIM @v $v RANGE 2 RADIUS 10 COMBINE LINEAR 4 ALPHA 1 BETA 1 LOAD #1 < @t > NOSORT",
    "FT.PROFILE i SEARCH QUERY 'hello ' HIGHLIGHT TAGS a b LIMIT 0 10",
    "FT.EXPLAIN i '$p ' PARAMS #2 < p hello > DIALECT 2",
    "FT.EXPLAINCLI i '$p ' PARAMS #2 < p hello > DIALECT 2",
    "FT.SPELLCHECK i 'helo ' DISTANCE 4 < TERMS INCLUDE dict > < TERMS EXCLUDE dict > DIALECT 2",
    "FT.CREATE new ON HASH PREFIX #1 < d > FILTER @n>0 LANGUAGE english LANGUAGE_FIELD l SCORE 1 SCORE_FIELD c PAYLOAD_FIELD p "
    "MAXTEXTFIELDS TEMPORARY 100 NOOFFSETS NOHL NOFIELDS NOFREQS STOPWORDS #1 < a > SKIPINITIALSCAN SCHEMA < n NUMERIC >",
    "FT.CREATE new SCHEMA t AS u TEXT NOSTEM WEIGHT 2 PHONETIC dm:en WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF "
    "tag TAG SEPARATOR , CASESENSITIVE WITHSUFFIXTRIE s GEOSHAPE FLAT g GEO NOINDEX",
    f"FT.CREATE new SCHEMA v VECTOR HNSW 14 {_VECTOR_FIELD} M 8 EF_CONSTRUCTION 10 EF_RUNTIME 10 INITIAL_CAP 10",
    f"FT.CREATE new SCHEMA v VECTOR FLAT 10 {_VECTOR_FIELD} INITIAL_CAP 10 BLOCK_SIZE 10",
]

# Each of these runs with the server's timeout, which leaves it time to take memory, and with a short TIMEOUT.
CYPHER = [
    "RETURN " + "COLLECT { RETURN " * 95 + f"size('{LONG * 20}')" + " }" * 95 + " AS a",
    f"UNWIND range(1, 450) AS i RETURN '{LONG}' AS a",
    f"UNWIND range(1, 100000) AS i RETURN '{LONG}' AS a",
    "MATCH (a:P), (b:P) RETURN a, b",
    "MATCH (a:P), (b:P) WITH a.i * b.i AS p ORDER BY p RETURN count(p)",
    "MATCH (a:P), (b:P) RETURN count(DISTINCT [a.i, b.i])",
    "MATCH (a:P), (b:P) WITH a, b, collect(a.s) AS c RETURN count(c)",
    "MATCH p = (:P {i: 1})-[*]->() RETURN collect(p)",
    "RETURN size(range(1, 2000000000))",
    "RETURN size(reduce(s = 'x', i IN range(1, 40) | s + s))",
    "RETURN reduce(l = [1], i IN range(1, 40) | [l, l])",
    "RETURN size(toJSON(reduce(l = [1], i IN range(1, 40) | [l, l])))",
    f"WITH '{LONG}' AS s RETURN size(replace(s, 'x', s))",
    f"WITH '{LONG}' AS s RETURN size(string.replaceRegEx(s, 'x', s))",
    f"WITH '{LONG}' AS s RETURN size(string.join(split(s, ''), s))",
    f"RETURN size(string.matchRegEx('{LONG}', '{'(x?)' * 60}'))",
    f"RETURN size(string.matchRegEx('{LONG}', '(x{{100}}){{100}}y'))",
    f"RETURN '{LONG}' =~ '.*(x{{100}}){{100}}y'",
    *("RETURN size(string.matchRegEx('a', '(?i)" + r"[\\s\\S]" * classes + "'))" for classes in (20, 2000)),
    "RETURN size([" + "1," * 1_000_000 + "1])",
]
CYPHER_WRITES = [
    "UNWIND range(1, 3000) AS i UNWIND range(1, 3000) AS j CREATE (:Q {i: i})",
    f"MATCH (a:P) SET a.s = '{LONG}' + toString(a.i)",
    "MATCH (a:P), (b:P) CREATE (a)-[:R]->(b)",
]
QUERIES = [
    "|".join(["wor*"] * 20_000),
    "%%%hello%%% " * 5000,
    "*ell* " * 10_000,
    '"' + "hello " * 5000 + '"',
    "-(" * 60 + "a" + ")" * 60,
]
EXPRESSIONS = [
    'format("' + "%s" * 5000 + '"' + ",@t" * 5000 + ")",
    'split(format("' + "%s" * 100 + '"' + ",@t" * 100 + '), " ")',
    *('timefmt(@n, "' + "%c" * count + '")' for count in (30_000, 1_500_000)),
    "+".join(["strlen(upper(@t))"] * 20_000),
    "+".join(["contains(@tag, @tag)"] * 20_000),
]
PATHS = ["$" + "..*" * 100, "$[" + '"s",' * 20_000 + '"s"]', "$..[?(" * 20 + "$..n" + ")]" * 20, '$..[?(@ =~ "(x{100}){100}y")]']
LUA = [
    r"return #cmsgpack.unpack('\221\1\49\45\0' .. string.rep('\1', 2e7))",
    "return #cjson.decode('[' .. string.rep('[],', 5e6) .. '1]')",
    "return #string.rep('x', 2e9)",
    "local t = {} for i = 1, 1e9 do t[i] = {} end",
    "local s = string.rep('x', 1e5) return #s:gsub('x', s)",
    "return #struct.pack('c2000000000', string.rep('x', 1e7))",
    *(
        f"local s, t = string.rep('x', 1e5), {{}} for i = 1, 7000 do t[i] = s end return {use}"
        for use in ("t", "#cjson.encode(t)", "#cmsgpack.pack(t)", "#table.concat(t)", "redis.call('EXISTS', unpack(t))")
    ),
    *(f"local t = {{}} for i = 1, 40 do t = {{t, t}} end return {use}" for use in ("t", "#cjson.encode(t)")),
    "local t = {} for i = 1, 2000 do t[i] = 'k' end return #redis.call('MGET', unpack(t))",
    "return type(loadstring('return {' .. string.rep('{},', 3e6) .. '}'))",
]

COSTLY = [
    *(["GRAPH.RO_QUERY", "k", text, *timeout] for text in CYPHER for timeout in ([], ["TIMEOUT", "100"])),
    *(["GRAPH.QUERY", "k", text] for text in CYPHER_WRITES),
    *(["FT.SEARCH", "i", text, *more] for text in QUERIES for more in (["HIGHLIGHT"], ["WITHSCORES", "TIMEOUT", "100"])),
    *(
        ["FT.AGGREGATE", "i", "*", "LOAD", "2", "@t", "@tag", "APPLY", text, "AS", "a", *timeout]
        for text in EXPRESSIONS
        for timeout in ([], ["TIMEOUT", "100"])
    ),
    *([command, "k", path, *more] for path in PATHS for command, *more in (["JSON.GET"], ["JSON.SET", f'"{LONG}"'])),
    ["JSON.SET", "k", "$..n", f'"{LONG * 20}"'],
    ["VSIM", "k", "ELE", "m", "FILTER", " or ".join(['"y" in .s'] * 10_000)],
    ["ARGREP", "k", "0", "9", "RE", "(x{100}){100}y"],
    *(["EVAL_RO", script, "1", "k"] for script in LUA),
]

# Each list is measured as a whole, for what its calls leave behind. These fill the cache of plans.
_WIDE = "WITH " + ",".join(f"1 AS a{number}" for number in range(400)) + " WITH DISTINCT *" * 245
SERIES = [[["GRAPH.EXPLAIN", "k", f"{_WIDE} RETURN {number}"] for number in range(250)]]
