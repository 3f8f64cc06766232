"""Shoal and other servers replicate from each other: a full sync with a key of every type, then a stream of writes.

usage: peers.py [SERVER ...]

Each SERVER is the path of a redis-server or valkey-server. The installed redis-server is always one of them. Each is the primary
of a Shoal and the replica of another. What they hold is compared by commands. Needs PyPI's redis.
"""

import concurrent.futures
import os
import shutil
import sys
import time

import redis

from harness import SERVER, Server, check, wait

PATIENCE_S = 15
LATER_MS = 4_102_444_800_000
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"


class Peer(Server):
    """A server that redis-py talks to."""

    def __init__(self, path, *options):
        super().__init__(path, "--repl-diskless-sync-delay", 0, *options)
        self.path = path
        self.redis = redis.Redis("127.0.0.1", self.port, protocol=2, socket_timeout=PATIENCE_S)

    def start(self):
        super().start(patience_s=PATIENCE_S)
        self.redis.client_setname("test")

    def remove(self):
        self.redis.close()
        super().remove()

    def run(self, line):
        return self.redis.execute_command(*line.split(" "))

    def knows(self, command):
        return command.lower().encode() in self.redis.execute_command("COMMAND LIST")

    def follow(self, primary):
        self.run(f"REPLICAOF 127.0.0.1 {primary.port}")
        self.catch_up(primary)

    def catch_up(self, primary):
        """Waits until it has all that the primary has written."""
        def has_all():
            check(self.is_running(), f"{self.path} has ended")
            mine, theirs = self.redis.info("replication"), primary.redis.info("replication")
            return (mine["master_link_status"] == "up"
                    and mine["slave_repl_offset"] == theirs["master_repl_offset"])
        wait(f"{self.path} to have what {primary.path} has", has_all, PATIENCE_S)


def fill(server, has_field_expiry, has_streams, has_arrays):
    """A key of every type, small and large, before the full sync."""
    run, r = server.run, server.redis
    run("SET string text")
    run("SET number -129")
    run(f"SET expiring 1 PXAT {LATER_MS}")
    r.set("long", b"\x00\xff\r\n" * 5000)
    run("SETBIT bits 1000 1")
    run("PFADD sketch a b c")
    run("GEOADD places 13.361389 38.115556 Palermo 15.087269 37.502669 Catania")
    for size, name in ((5, "small"), (3000, "large")):
        items = [f"item:{i}" for i in range(size)]
        r.rpush(f"list:{name}", *items)
        r.sadd(f"set:{name}", *items)
        r.sadd(f"numbers:{name}", *range(size))
        r.zadd(f"zset:{name}", {item: i / 3 for i, item in enumerate(items)})
        r.hset(f"hash:{name}", mapping={item: i for i, item in enumerate(items)})
        if has_field_expiry:
            r.hset(f"fields:{name}", mapping={item: i for i, item in enumerate(items)})
            run(f"HPEXPIREAT fields:{name} {LATER_MS} FIELDS 2 item:1 item:2")
            run(f"HPEXPIREAT fields:{name} {LATER_MS + 5} FIELDS 1 item:3")
    if has_streams:
        write_stream(server, "stream")
    if has_arrays:
        r.execute_command("ARSET", "array", 7, *range(-100, 100), "2.5", "0.1", "1.0", "text", "a text that is longer", "")
        run("ARMSET array:sparse 0 first 1000000 between 18446744073709551614 last")
        run("ARINSERT array:inserted a b c")
    r.function_load(LIBRARY)
    run("SELECT 3")
    run("SET elsewhere 3")
    run("SELECT 0")


def write_stream(server, key):
    run = server.run
    for i in range(1, 300):
        run(f"XADD {key} {i}-1 temperature {i} unit C")
    run(f"XDEL {key} 17-1")
    run(f"XGROUP CREATE {key} readers 5-1")
    run(f"XREADGROUP GROUP readers alice COUNT 3 STREAMS {key} >")
    run(f"XACK {key} readers 6-1")


def change(server, has_field_expiry, has_hsetex, has_arrays):
    """What comes by the stream: each command that reaches replicas in another form, and some that do not."""
    run = server.run
    for line in (
        "APPEND string er", "INCRBYFLOAT number 0.1", "SET soon 1 EX 1000", "GETEX soon PERSIST", "SETRANGE string 1 xx",
        "RPUSH list:small a b a", "LREM list:small 1 a", "LMOVE list:small list:new LEFT RIGHT", "BLPOP list:small 1",
        "SPOP set:small 2", "SMOVE numbers:small numbers:large 1", "SINTERSTORE set:both set:small set:large",
        "ZINCRBY zset:small 0.1 item:1", "ZPOPMIN zset:small", "ZRANGESTORE zset:new zset:large 0 5",
        "HINCRBYFLOAT hash:small item:1 0.1", "HDEL hash:small item:2", "PFADD sketch d e", "DEL bits",
        "COPY string copied", "RENAME copied renamed", "EXPIRE hash:large 100000", "BITOP NOT inverted string",
        "EVAL return{redis.call('set',KEYS[1],'lua'),redis.call('incr',KEYS[2])} 2 by:script count", "FCALL one 0",
    ):
        run(line)
    write_stream(server, "stream:new")
    run("XAUTOCLAIM stream:new readers bob 0 0 COUNT 1")
    run("XTRIM stream:new MAXLEN 100")
    with server.redis.pipeline(transaction=True) as unit:
        unit.set("in:unit", 1).incr("in:unit").execute()
    if has_field_expiry:
        run("HSET fields:new a 1 b 2 c 3 d 4")
        run("HEXPIRE fields:new 100000 FIELDS 2 a b")
        run("HPERSIST fields:new FIELDS 1 b")
        run("HPEXPIRE fields:small 1 FIELDS 1 item:4")
        run("HINCRBYFLOAT fields:new a 0.5")
    if has_field_expiry and has_hsetex:
        run("HSETEX fields:new EX 100000 FIELDS 2 e 5 f 6")
        run("HSETEX fields:new KEEPTTL FIELDS 1 e 7")
        run("HGETEX fields:new PERSIST FIELDS 1 f")
    if has_arrays:
        run("ARINSERT array:inserted d")
        run("ARRING array:inserted 2 e")
        run("ARSEEK array 500")
        run("ARINSERT array new")
        run("ARDEL array 7 9")
        run("ARDELRANGE array:sparse 1 2000000")


def contents(server, has_field_expiry):
    """All that a client can see of the data, by database and key."""
    found = {"libraries": sorted(library[1] for library in server.run("FUNCTION LIST"))}
    for db in (0, 3):
        server.run(f"SELECT {db}")
        for key in server.redis.scan_iter(count=1000):
            found[db, key] = value(server, key, has_field_expiry)
    server.run("SELECT 0")
    return found


def value(server, key, has_field_expiry):
    call = server.redis.execute_command
    kind = call("TYPE", key).decode()
    ends_at = call("PEXPIRETIME", key)
    if kind == "string":
        what = call("GET", key)
    elif kind == "list":
        what = call("LRANGE", key, 0, -1)
    elif kind == "set":
        what = sorted(server.redis.smembers(key))
    elif kind == "zset":
        what = server.redis.zrange(key, 0, -1, withscores=True)
    elif kind == "hash":
        what = sorted(server.redis.hgetall(key).items())
        if has_field_expiry:
            fields = [field for field, _ in what]
            what = list(zip(what, call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)))
    elif kind == "array":
        what = call("ARSCAN", key, 0, 2 ** 64 - 2), call("ARNEXT", key)
    else:
        what = stream(server, key)
    return kind, ends_at, what


def stream(server, key):
    info = server.redis.xinfo_stream(key)
    names = "length", "last-generated-id", "max-deleted-entry-id", "entries-added"
    groups = [{**group, "waiting": server.redis.xpending_range(key, group["name"], "-", "+", 1000)}
              for group in server.redis.xinfo_groups(key)]
    for group in groups:
        # Computed, and not by the same rule in all versions.
        del group["lag"]
        for entry in group["waiting"]:
            del entry["time_since_delivered"]
    return [info[name] for name in names], groups, server.redis.xrange(key)


def compare(primary, replica, has_field_expiry, when):
    replica.catch_up(primary)
    expected, found = (contents(server, has_field_expiry) for server in (primary, replica))
    for key in sorted(expected.keys() | found.keys(), key=str):
        there, here = str(expected.get(key)), str(found.get(key))
        at = max(len(os.path.commonprefix([there, here])) - 100, 0)
        check(there == here, f"{replica.path} of {primary.path}, {when}: {key} is\n{here[at:at + 300]}, not\n{there[at:at + 300]}")
    return len(expected)


def reads_streams(server, shoal):
    """Whether Shoal takes this server's form of streams from a file."""
    server.run("XADD probe 1-1 a 1")
    payload = server.redis.dump("probe")
    server.run("DEL probe")
    try:
        shoal.redis.restore("probe", 0, payload)
    except redis.ResponseError:
        check(payload[0] > 25, f"a stream of type {payload[0]} is refused")
        return False
    shoal.run("DEL probe")
    return True


def refuse_and_skip(primary, replica):
    """A type that Shoal cannot hold: its log names the key and what to do, and that is enough."""
    primary.run("VADD unheld VALUES 2 1 1 a")
    replica.run(f"REPLICAOF 127.0.0.1 {primary.port}")
    wait("a word on the key", lambda: "the key 'unheld' holds a value of module" in replica.log(), PATIENCE_S)
    check("'rdb-skip-unknown yes'" in replica.log(), "the log says what to do")
    replica.run("REPLICAOF NO ONE")
    replica.run("CONFIG SET rdb-skip-unknown yes")
    replica.follow(primary)
    check("The key 'unheld' is left out" in replica.log(), "the log says what is left out")
    primary.run("DEL unheld")


def replicate(peer, is_primary):
    options = "--enable-debug-command", "yes"
    with Peer(peer) as other, Peer(SERVER, "--workers", "1", *options) as shoal:
        primary, replica = (other, shoal) if is_primary else (shoal, other)
        has_field_expiry = other.knows("HPEXPIREAT")
        has_streams = not is_primary or reads_streams(other, shoal)
        has_arrays = other.knows("ARSET")
        fill(primary, has_field_expiry, has_streams, has_arrays)
        if is_primary and other.knows("VADD"):
            refuse_and_skip(primary, replica)
        else:
            replica.follow(primary)
        compare(primary, replica, has_field_expiry, "after the full sync")
        syncs = primary.redis.info("stats")["sync_full"]
        change(primary, has_field_expiry, primary.knows("HSETEX"), has_arrays)
        count = compare(primary, replica, has_field_expiry, "after the stream")
        check(primary.redis.info("stats")["sync_full"] == syncs, "the stream was enough")
        info = other.redis.info("server")
        name = f"{info.get('server_name', 'redis')} {info.get('valkey_version', info['redis_version'])}"
        note = "" if has_streams else ", without streams in the full sync"
        return f"{name} as {'primary' if is_primary else 'replica'}: {count} keys are equal{note}"


def main():
    peers = [shutil.which("redis-server"), *sys.argv[1:]]
    began = time.monotonic()
    pairs = [(peer, is_primary) for peer in peers for is_primary in (True, False)]
    with concurrent.futures.ThreadPoolExecutor(len(pairs)) as pool:
        tasks = [pool.submit(replicate, peer, is_primary) for peer, is_primary in pairs]
        for task in tasks:
            print(task.result())
    print(f"{time.monotonic() - began:.1f} s")


if __name__ == "__main__":
    main()
