"""The rows of sweep.py, the values that they work on, and the commands that have no row.

In ROWS, `[name]` begins the rows of a scene of sweep_load.py. A line holds several rows, separated by `|`. In a row:

    A; B      are measured together. A command that uses up its value has its refill beside it.
    A => B    runs A once on each connection, and measures B.
    A <- B    keeps a second connection blocked in A, and serves it with B.
    {x,y}     makes one row with x and one with y.
    @name     is a key of FIXTURES. Each connection has its own copy, built anew for each row.
    @name~    makes one row with 10 elements and one with 1,000. `@zset~` also makes them with whole and fractional scores.
    $name     stands for the words in WORDS. `$i` within a word counts the repetitions.
"""

import hashlib

LIMITER = """local n = redis.call('INCR', KEYS[1])
if n == 1 then redis.call('PEXPIRE', KEYS[1], 60000) end
return {n, redis.call('PTTL', KEYS[1])}"""
SCRIPTS = {
    "limiter": LIMITER,
    "limiter_with_for": "-- One counter for each user.\n" + LIMITER,
    "three_hsets": "for i = 1, 3 do redis.call('HSET', KEYS[1], 'm' .. i, i) end",
    "undeclared": "redis.call('HSET', KEYS[1] .. ':job', 'name', 'mail') return redis.call('INCR', KEYS[1] .. ':id')",
    "lrange100": "return redis.call('LRANGE', KEYS[1], 0, 99)",
    "job": "local job = cjson.decode(ARGV[1]) redis.call('HSET', KEYS[1], 'name', job.name, 'data', cjson.encode(job))",
    "packed": "return #cmsgpack.unpack(cmsgpack.pack({'mail', {tries = 3, delay = 1000}, KEYS[1], {1, 2, 3}}))",
    "bits": "return bit.band(bit.lshift(struct.unpack('>I4', struct.pack('>I4', #KEYS[1])), 4), 0xFFF)",
    "words": "local a, b = string.match(ARGV[1], '(%a+)\":(%d+)') return string.format('%s %d', a:sub(1, 3), tonumber(b))",
}
WORDS = {
    **{name: [text] for name, text in SCRIPTS.items()},
    **{f"sha_{name}": [hashlib.sha1(text.encode()).hexdigest()] for name, text in SCRIPTS.items()},
    **{f"bytes{size}": ["x" * size] for size in (100, 16_000, 100_000)},
    "mail": ['{"name":"mail","to":"a@example.org","tries":3}'],
    "library": [
        f"#!lua name=sweep\nredis.register_function('limiter', function(KEYS) {LIMITER} end)\n"
        "redis.register_function{function_name='get', flags={'no-writes'},"
        " callback=function(KEYS) return redis.call('GET', KEYS[1]) end}"
    ],
    # What DUMP of Redis 7.0 gives for a short string.
    "dump": [bytes.fromhex("000576616c75650a0081f6c138c1aa9b6e")],
    "json": ['{"n":2}'],
    "people": ["UNWIND range(1, 100) AS n CREATE (:P {n: n})-[:K]->(:Q {n: n})"],
    "by_number": ["CREATE INDEX FOR (p:P) ON (p.n)"],
    "hop": ["MATCH (:P {n: 5})-[:K]->(q) RETURN q.n"],
    "visit": ["MATCH (p:P {n: 5}) SET p.visits = coalesce(p.visits, 0) + 1"],
    "vector": ["VALUES", "4", "1", "2", "3", "4"],
}


def series(count: int, pattern: str) -> str:
    """The pattern for 1 to `count`. It is formatted with that number, a fraction, and two coordinates."""
    return " ".join(pattern.format(i, i * 1.1 + 0.013, i % 37 / 50, i % 41 / 50) for i in range(1, count + 1))


# The commands that build each key. `@` is the key itself.
FIXTURES = {
    "a": "",
    "b": "",
    "text": "SET @ $bytes100",
    "number": "SET @ 10",
    "expiring": "SET @ v EX 10000",
    "bits": "SET @ $bytes16000",
    "large": "SET @ $bytes100000",
    "queue": "XGROUP CREATE @ g 0 MKSTREAM",
    "keys": series(100, "SET @:{0} v EX 10000;"),
    "many_keys": series(8334, "SET @:{0} v EX 10000;"),  # 100,000 on all connections
    "half": "SADD @ m1 m3 m5 m7 m9 a b c d e",
    "sparse": "PFADD @ " + series(10, "m{0}"),
    "dense": "PFADD @ " + series(5000, "m{0}"),
    "array": "ARSET @ 0 " + series(1000, "{0}"),
    "samples": "TS.CREATE @ DUPLICATE_POLICY SUM LABELS kind load; TS.MADD " + series(1000, "@ {0} {0}"),
    "buckets": "TS.CREATE @",
    "graph": "GRAPH.QUERY @ $people; GRAPH.QUERY @ $by_number",
    "vectors": series(100, "VADD @ VALUES 4 {0} {1} {2} {3} m{0};") + 'VSETATTR @ m5 $json',
}
for size in (10, 1000):
    FIXTURES |= {
        f"list{size}": "RPUSH @ " + series(size, "m{0}"),
        f"set{size}": "SADD @ " + series(size, "m{0}"),
        f"ints{size}": "SADD @ " + series(size, "{0}"),
        f"hash{size}": "HSET @ " + series(size, "m{0} {0}"),
        f"whole{size}": "ZADD @ " + series(size, "{0} m{0}"),
        f"fraction{size}": "ZADD @ " + series(size, "{1} m{0}"),
        f"lex{size}": "ZADD @ " + series(size, "0 m{0}"),
        f"geo{size}": "GEOADD @ " + series(size, "{2} {3} m{0}"),
        f"stream{size}": series(size, "XADD @ {0}-0 f v;") + "XGROUP CREATE @ g 0; XREADGROUP GROUP g c COUNT 10 STREAMS @ >",
    }

ROWS = """
[plain]
GET {@text,@a,@bits} | SET {@text,key:$i} $bytes100 | SET key:$i v {EX 100,KEEPTTL,GET} | SET @a $bytes16000 | GETSET @text v
{SETEX,PSETEX} @a 100000 v | SETNX @a v; {DEL,UNLINK,GETDEL} @a | SET @a v; {DELEX @a IFEQ,DELIFEQ @a} v | GETEX @text EX 100
{INCR,DECR,INCREX} @number | {INCRBY,DECRBY} @number 5 | INCRBYFLOAT @number 0.1 | {STRLEN,DIGEST} @text | LCS @text @text
{GETRANGE,SUBSTR} @text 10 50 | SETRANGE @text 10 abc | SET @a v; APPEND @a $bytes100 | MGET @text @number @expiring
MSET @a v @b v | MSETEX 2 @a v @b v EX 100 | MSETNX @a v @b v; DEL @a @b | GETBIT @bits 999 | SETBIT @bits 999 1
BITCOUNT {@text,@bits} | BITPOS @bits 1 | BITOP {AND,XOR} @a @bits @bits | BITFIELD @bits INCRBY u8 80 1
BITFIELD_RO @bits GET u8 80 | PFADD {@sparse,@dense} m5 | PFCOUNT {@sparse,@dense,@sparse @dense} | PFMERGE @a {@sparse,@dense}
{EXISTS,TYPE,TOUCH,TTL,PTTL,EXPIRETIME,PEXPIRETIME} @expiring | {EXPIRE,PEXPIRE} @text 100000 | EXPIREAT @text 4000000000
PEXPIREAT @text 4000000000000 | EXPIRE @text 100; PERSIST @text | RENAME @text @a; RENAMENX @a @text
OBJECT {ENCODING,IDLETIME,REFCOUNT} @text | {DUMP,MEMORY USAGE} {@text,@list~,@hash~,@set~,@zset~,@stream~}
COPY {@text,@list~,@hash~,@set~,@whole~} @a REPLACE | RESTORE @a 0 $dump REPLACE | SET @a v; MOVE @a 1; SELECT 1; DEL @a; SELECT 0
SWAPDB 1 2 | SET @a v; {FLUSHDB,FLUSHALL} | EXISTS @keys => {SCAN 0,SCAN 0 MATCH *1 COUNT 100,KEYS *1,RANDOMKEY,DBSIZE}
{SORT,SORT_RO} {@ints~,@list~ ALPHA} LIMIT 0 10 | {LPUSH,LPUSHX} @list~ v; RPOP @list~ | {RPUSH,RPUSHX} @list~ v; LPOP @list~
RPUSH @list~ v; {BLPOP,BRPOP} @list~ 1 | LLEN @list~ | RPUSH @list~ v; {LMPOP,BLMPOP 1} 1 @list~ LEFT | LINDEX @list~ 5
LSET @list~ 5 v | LPOS @list~ m9 | LRANGE @list~ 0 99 | {LMOVE,LMOVEM} @list~ @list~ LEFT RIGHT
{BLMOVE,BLMOVEM} @list~ @list~ LEFT RIGHT 1 | RPOPLPUSH @list~ @list~ | BRPOPLPUSH @list~ @list~ 1
LINSERT @list~ BEFORE m9 v; LREM @list~ 1 v | LPUSH @list~ v; LTRIM @list~ 1 -1 | {HGET,HEXISTS,HSTRLEN} @hash~ m5
HMGET @hash~ m1 m5 m9 | {HSET,HMSET} @hash~ m1 a m5 b | HSETNX @hash~ f v; HDEL @hash~ f
{HLEN,HGETALL,HKEYS,HVALS,HRANDFIELD} @hash~ | HINCRBY @hash~ m5 1 | HINCRBYFLOAT @hash~ m5 0.1 | HSCAN @hash~ 0 COUNT 100
{HEXPIRE,HPEXPIRE} @hash~ 100000 FIELDS 1 m5 | HEXPIREAT @hash~ 4000000000 FIELDS 1 m5
HPEXPIREAT @hash~ 4000000000000 FIELDS 1 m5
HEXPIRE @hash~ 1000 FIELDS 1 m5 => {HTTL,HPTTL,HEXPIRETIME,HPEXPIRETIME} @hash~ FIELDS 1 m5 | HGETEX @hash~ EX 100 FIELDS 1 m5
HSETEX @hash~ EX 100 FIELDS 1 m5 v; {HPERSIST,HGETDEL} @hash~ FIELDS 1 m5
HELLO 3 => {HGETALL @hash~,ZRANGE @zset~ 0 99 WITHSCORES} | SADD @set~ v; SREM @set~ v | SADD @ints~ 0; SREM @ints~ 0
SADD @set~ new$i; SPOP @set~ | SISMEMBER @set~ m5 | SISMEMBER @ints~ 5 | SMISMEMBER @set~ m1 m5 v
{SCARD,SMEMBERS,SRANDMEMBER} {@set~,@ints~} | SSCAN @set~ 0 COUNT 100 | SMOVE @set~ @a m5; SMOVE @a @set~ m5
{SINTER,SUNION,SDIFF,SINTERSTORE @a,SUNIONSTORE @a,SDIFFSTORE @a,SINTERCARD 2,SUNIONCARD 2,SDIFFCARD 2} @set~ @half
ZADD @zset~ 5.5 v; ZREM @zset~ v | ZINCRBY @zset~ 1 m5 | {ZSCORE,ZRANK,ZREVRANK} @zset~ m5 | ZMSCORE @zset~ m1 m5 m9
{ZCARD,ZRANDMEMBER} @whole~ | ZCOUNT @zset~ 2 100 | ZRANGE @whole~ 0 99 | {ZRANGE,ZREVRANGE} @zset~ 0 99 WITHSCORES
ZRANGEBYSCORE @zset~ 2 100 WITHSCORES | ZREVRANGEBYSCORE @zset~ 100 2 | ZSCAN @zset~ 0 COUNT 100 | ZRANGESTORE @a @zset~ 0 99
{ZLEXCOUNT,ZRANGEBYLEX} @lex~ [m2 [m3 | ZREVRANGEBYLEX @lex~ [m3 [m2 | ZADD @lex~ 0 v; ZREMRANGEBYLEX @lex~ [v +
ZADD @zset~ 0 v; {ZPOPMIN @zset~,BZPOPMIN @zset~ 1,ZMPOP 1 @zset~ MIN,BZMPOP 1 1 @zset~ MIN}
ZADD @whole~ 5000 v; {ZPOPMAX @whole~,BZPOPMAX @whole~ 1} | ZADD @whole~ 0 v; {ZREMRANGEBYRANK,ZREMRANGEBYSCORE} @whole~ 0 0
{ZUNION,ZINTER,ZUNIONSTORE @a,ZINTERSTORE @a,ZINTERCARD} 2 @zset~ @lex10
{ZDIFF,ZDIFFSTORE @a} 2 @zset~ @half | GEOADD @geo~ 0.$i 0.5 m5
{GEODIST,GEOPOS,GEOHASH} @geo~ m1 m5 | {GEORADIUS,GEORADIUS_RO} @geo~ 0.1 0.1 10 km WITHDIST
{GEORADIUSBYMEMBER,GEORADIUSBYMEMBER_RO} @geo~ m5 10 km | {GEOSEARCH,GEOSEARCHSTORE @a} @geo~ FROMMEMBER m5 BYRADIUS 10 km ASC
XADD @a MAXLEN {1000,~ 1000} * f v | XADD @stream1000 * f v; XTRIM @stream1000 MAXLEN 1000
{XLEN,XINFO STREAM,XINFO GROUPS} @stream~ | XRANGE @stream~ - + COUNT {1,100} | XREVRANGE @stream~ + - COUNT {1,100}
XREAD COUNT 10 STREAMS @stream~ 5 | XINFO CONSUMERS @stream10 g | XADD @a 1-0 f v; {XDEL @a,XDELEX @a IDS 1} 1-0; DEL @a
XSETID @stream10 5000-0 | XPENDING @stream~ {g,g - + 10}
XADD @queue MAXLEN 100 * f v; XREADGROUP GROUP g c NOACK STREAMS @queue > | XCLAIM @stream~ g c 0 5-0
XAUTOCLAIM @stream~ g c 0 0
XGROUP SETID @stream~ g 0; XREADGROUP GROUP g c COUNT 1 STREAMS @stream~ >; {XACK @stream~ g,XNACK @stream~ g FAIL IDS 1} 1-0
XADD @a 1-0 f v; XGROUP CREATE @a g 0; XREADGROUP GROUP g c STREAMS @a >; XACKDEL @a g IDS 1 1-0; DEL @a
XGROUP CREATE @stream10 h 0; XGROUP DESTROY @stream10 h | XGROUP CREATECONSUMER @queue g d; XGROUP DELCONSUMER @queue g d
XCFGSET @stream10 IDMP-MAXSIZE 100 | XIDMPRECORD @stream10 producer id 5-0 | {ARCOUNT,ARLEN,ARNEXT,ARINFO} @array
{ARGET,ARSEEK,ARLASTITEMS} @array 5 | {ARGETRANGE,ARSCAN,ARMGET} @array 0 99
ARSET @array 5 v; {ARDEL @array,ARDELRANGE @array 5} 5 | ARMSET @array 1 a 5 b | ARSEEK @array 5; ARINSERT @array v
ARRING @a 100 v | AROP @array 0 99 SUM | ARGREP @array 0 99 EXACT 50 | VADD @vectors $vector v; VREM @vectors v
TS.CREATE @a LABELS kind new; DEL @a | TS.{ADD,MADD} @samples * 1 | TS.{INCRBY,DECRBY} @samples 1 | TS.ALTER @samples RETENTION 0
TS.DEL @samples 5 5; TS.ADD @samples 5 5 | TS.CREATERULE @samples @buckets AGGREGATION avg 9; TS.DELETERULE @samples @buckets
TS.{GET,INFO} @samples | TS.{RANGE,REVRANGE,NRANGE 1,NREVRANGE 1} @samples - + AGGREGATION avg 100 | TS.READ @samples 990
EXISTS @samples => TS.{QUERYINDEX,QUERYLABELS LABELS FILTER,MGET FILTER,MRANGE 0 9 FILTER,MREVRANGE 0 9 FILTER} kind=load
GRAPH.{RO_QUERY,EXPLAIN,PROFILE} @graph $hop | GRAPH.QUERY @graph $visit | GRAPH.COPY @graph @a; GRAPH.DELETE @a
GRAPH.{SLOWLOG,MEMORY USAGE} @graph | EXISTS @graph => GRAPH.{LIST,INFO} | GRAPH.BULK @a BEGIN 0 0 0 0; DEL @a
GRAPH.CONSTRAINT CREATE @graph UNIQUE NODE P PROPERTIES 1 n; GRAPH.CONSTRAINT DROP @graph UNIQUE NODE P PROPERTIES 1 n
VSIM @vectors $vector | {VCARD,VDIM,VINFO,VRANDMEMBER} @vectors | {VEMB,VGETATTR,VISMEMBER,VLINKS} @vectors m5
VSETATTR @vectors m5 $json | VRANGE @vectors - + 10
{EVAL $limiter,EVALSHA $sha_limiter,EVALSHA $sha_limiter_with_for,EVALSHA $sha_three_hsets,FCALL limiter} 1 @a
EVALSHA $sha_undeclared 1 @a
EVALSHA {$sha_job,$sha_packed,$sha_bits,$sha_words} 1 @a $mail
FCALL_RO get 1 @text | {EVALSHA $sha_lrange100,EVALSHA_RO $sha_lrange100,EVAL_RO $lrange100} 1 @list1000
SCRIPT {LOAD $limiter,EXISTS $sha_limiter} | MULTI; INCR @a; INCR @b; GET @text; {EXEC,DISCARD}
WATCH @a; {UNWATCH,MULTI; INCR @a; EXEC} | FUNCTION {LIST,STATS} | {PUBLISH,SPUBLISH} nobody v | SUBSCRIBE c; UNSUBSCRIBE c
PSUBSCRIBE c*; PUNSUBSCRIBE c* | SSUBSCRIBE c; SUNSUBSCRIBE c | PUBSUB {CHANNELS,NUMPAT,NUMSUB c,SHARDCHANNELS,SHARDNUMSUB c}
{PING,ECHO v,TIME,ROLE,LASTSAVE,RESET,SELECT 0,HELLO 2,AUTH default v}
CLIENT {ID,INFO,LIST,GETNAME,SETNAME n,SETINFO LIB-NAME n,GETREDIR,TRACKINGINFO,NO-EVICT OFF,NO-TOUCH OFF,REPLY ON,CAPA redirect}
HELLO 3; CLIENT TRACKING ON OPTIN => CLIENT CACHING YES; GET @text
COMMAND {COUNT,INFO GET,DOCS GET,GETKEYS GET k,GETKEYSANDFLAGS GET k}
ACL {WHOAMI,USERS,LIST,GETUSER default,DRYRUN default GET k} | CONFIG GET maxmemory
{SLOWLOG LEN,COMMANDLOG LEN slow,LATENCY LATEST}
[unpipelined]
GET {@text,@large} | SET @a {v,$bytes100000} | {INFO,INFO memory,INFO replication,MEMORY STATS,COMMAND LIST} | WAIT 0 0
WAITAOF 0 0 0 | EVALSHA {$sha_limiter,$sha_limiter_with_for} 1 @a | MULTI; INCR @a; INCR @b; EXEC
{SLOWLOG GET 1,COMMANDLOG GET 1 slow} | {BLPOP @a 0,BLMOVE @a @b LEFT RIGHT 0} <- RPUSH @a v | BZPOPMIN @a 0 <- ZADD @a 1 v
XREADGROUP GROUP g c COUNT 1 BLOCK 0 NOACK STREAMS @queue > <- XADD @queue MAXLEN 100 * f v
[one client]
GET @text | SET @a v | EVALSHA {$sha_limiter,$sha_undeclared} 1 @a
[3,000 idle clients]
GET @text | SET @a v
[1 subscriber]
PUBLISH channel $bytes100
[20 subscribers]
PUBLISH {channel,pattern:1} $bytes100 | SPUBLISH shard $bytes100
[1,000 subscribers]
PUBLISH {channel,pattern:1} $bytes100 | SPUBLISH shard $bytes100
[1,000 subscribers, unpipelined]
PUBLISH channel $bytes100
[keyspace events]
SET key:$i v
[10 BCAST trackers]
SET key:$i v
[monitor]
SET key:$i v
[LFU]
{GET,OBJECT FREQ} @text
[TLS]
GET {@text,@bits} | SET @a $bytes100
[new connection]
GET @text
[log and replica]
SET key:$i $bytes100
[log and replica, unpipelined]
SET key:$i $bytes100
[log and replica, one client]
SET key:$i $bytes100
[appendfsync always]
SET key:$i $bytes100
[appendfsync always, 3,000 idle clients]
SET key:$i $bytes100
[cluster]
GET @text | {ASKING,READONLY,READWRITE,CLUSTERSCAN 0} | CLUSTER {INFO,NODES,SLOTS,SHARDS,MYID,MYSHARDID,LINKS,KEYSLOT k}
CLUSTER {COUNTKEYSINSLOT 5,GETKEYSINSLOT 5 10,SLOT-STATS SLOTSRANGE 0 99}
[idle second]
{PING,EXISTS @many_keys} =>
[idle second, 3,000 clients]
PING =>
[idle second, one of three primaries]
PING =>
"""

# Patterns of command names, by the reason why they have no row. `a|b` is subcommand b of command a.
LEFT_OUT = {
    "the peers run without these modules": "bf.* cf.* cms.* ft.* json.* tdigest.* topk.*",
    "no peer has it": "backup|* changes|* mirror|* region|* observe|* object|tier client|maint_notifications",
    "text for people": "*|help lolwut *|doctor latency|graph memory|malloc-stats",
    "ends the connection or the server": "quit shutdown client|kill",
    "internal, or for debugging": "debug|* pfdebug pfselftest psync sync replconf restore-asking "
    "script|debug script|show trimslots graph.apply",
    "works in the background or on another server": "bgsave bgrewriteaof migrate failover replicaof slaveof",
    "administrative": """save acl|* cluster|* config|* module|* hotkeys|* latency|* *log|reset memory|purge client|*pause
        client|unblock client|import-source script|flush script|kill function|delete function|dump function|flush function|kill
        function|load function|restore graph.config|*""",
}
