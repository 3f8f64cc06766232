"""What `large.py` measures: commands on `count` elements, a tenth as many arguments, or a hundred times as many bytes."""

import dataclasses
import time
from typing import Callable

KINDS = {"set": "SADD set m{i}", "other": "SADD other m{i}", "hash": "HSET hash f{i} v{i}", "list": "RPUSH list e{i}",
         "zset": "ZADD zset {i} m{i}", "stream": "XADD stream 1-{i}1 f v"}


@dataclasses.dataclass
class Row:
    """Commands for one pipeline, or a function of the server that gives them."""

    commands: list | Callable
    # The others ask for a key in the slot of this one.
    slot_of: str = "elsewhere"
    # Not measured.
    before: list | Callable = ()
    after: list = ()
    # What goes on behind the reply is measured until this holds.
    is_over: Callable = lambda server: True


def rows(count):
    return {**of_elements(count), **of_arguments(count // 10), **of_bytes(count * 100), **of_the_server(count // 100)}


def of_elements(count):
    def restore(key):
        return lambda server: [["RESTORE", "made", 0, server.call("DUMP", key).encode("latin1")]]

    return {
        "SMEMBERS": Row([["SMEMBERS", "set"]], "set"),
        "HGETALL": Row([["HGETALL", "hash"]], "hash"),
        "HGETALL in MULTI": Row([["MULTI"], ["HGETALL", "hash"], ["EXEC"]], "hash"),
        "LRANGE": Row([["LRANGE", "list", 0, -1]], "list"),
        "ZRANGE": Row([["ZRANGE", "zset", 0, -1]], "zset"),
        "XRANGE": Row([["XRANGE", "stream", "-", "+"]], "stream"),
        "SUNIONSTORE": Row([["SUNIONSTORE", "made", "set", "other"]], "set"),
        "ZUNIONSTORE": Row([["ZUNIONSTORE", "made", 2, "zset", "set"]], "zset"),
        "ZINTERSTORE": Row([["ZINTERSTORE", "made", 2, "zset", "set"]], "zset"),
        "ZDIFF": Row([["ZDIFF", 2, "zset", "none"]], "zset"),
        "COPY (sorted set)": Row([["COPY", "zset", "made"]], "zset"),
        "DUMP (sorted set)": Row([["DUMP", "zset"]], "zset"),
        "DUMP (list)": Row([["DUMP", "list"]], "list"),
        "RESTORE (sorted set)": Row(restore("zset"), "made"),
        "RESTORE (list)": Row(restore("list"), "made"),
        "ZREMRANGEBYRANK": Row([["ZREMRANGEBYRANK", "made", 1, -1]], before=[["COPY", "zset", "made"]]),
        "XAUTOCLAIM": Row([["XAUTOCLAIM", "made", "g", "second", 0, 0, "COUNT", count, "JUSTID"]],
                          before=[["COPY", "stream", "made"], ["XGROUP", "CREATE", "made", "g", 0],
                                  ["XREADGROUP", "GROUP", "g", "first", "STREAMS", "made", ">"]]),
    }


def of_arguments(count):
    words = [f"k{i}" for i in range(count)]
    make, delete = [["MSET", *(word for key in words for word in (key, "v"))]], [["DEL", *words]]
    return {
        "SADD of 100,000 members": Row([["SADD", "made", *words]]),
        "MSET of 50,000 keys": Row([["MSET", *words]], "k0", after=delete),
        "MGET of 100,000 keys": Row([["MGET", *words]], "k0", make, delete),
        "DEL of 100,000 keys": Row(delete, "k0", make),
        "WATCH of 100,000 keys": Row([["WATCH", *words], ["UNWATCH"]], "k0"),
        "EXEC of 100,000 commands": Row([["MULTI"], *(["INCR", key] for key in words), ["EXEC"]], "k0", after=delete),
        "tracking of 100,000 keys": Row([["HELLO", 3], ["CLIENT", "TRACKING", "ON"], *(["GET", key] for key in words)],
                                        before=make, after=delete),
        "EVAL with 100,000 arguments": Row([["EVAL", "return #ARGV", 0, *words]]),
        "30,000 scripts in a pipeline": Row([["EVAL", "return 1", 0]] * (count * 3 // 10)),
    }


def of_bytes(count):
    make = [["SET", "made", b"x" * count]]
    return {
        "SET of 100 MB": Row(make, "made"),
        "GET of 100 MB": Row([["GET", "made"]], "made", make),
        "DUMP of 100 MB": Row([["DUMP", "made"]], "made", make),
    }


def of_the_server(count):
    def expiring(server):
        at = int(time.time() * 1000) + 200
        return [["SET", f"k{i}", "v", "PXAT", at] for i in range(count)]

    def limit(server):
        return [["CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", server.info("used_memory")],
                *(["SET", f"l{i}", "v" * 500, "EX", 1000] for i in range(count * 10))]

    users = [f"user{i}" for i in range(count)]
    functions = "".join(f"redis.register_function('f{i}', function() return {i} end)\n" for i in range(count * 9 // 10))
    return {
        "10,000 keys that expire": Row(expiring, is_over=lambda server: server.call("DBSIZE") == len(KINDS)),
        "100,000 writes that evict": Row(limit, before=[["SET", f"k{i}", "v" * 500, "EX", 1000] for i in range(count * 10)],
                                         after=[["CONFIG", "SET", "maxmemory", 0],
                                                ["DEL", *(f"{name}{i}" for name in "kl" for i in range(count * 10))]]),
        "ACL SAVE of 10,000 users": Row([["ACL", "SAVE"]], after=[["ACL", "DELUSER", *users]],
                                        before=[["ACL", "SETUSER", user, "on", f">{user}", f"~{user}:*", "+@read"] for user in users]),
        "FUNCTION LOAD of 9,000 functions": Row([["FUNCTION", "LOAD", "#!lua name=many\n" + functions]], after=[["FUNCTION", "FLUSH", "SYNC"]]),
    }
