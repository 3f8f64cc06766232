#!/usr/bin/env python3
"""Shoal has the names that Redis 8.8 and Valkey 9.1 have: in Lua, in ACL, as options of commands and as fields of replies.

Each server is asked for its names, by topic. Some names have a value: the type of a name in Lua, the categories of a command.
A name differs if a peer has it, and Shoal lacks it or gives it another value. What Shoal alone has is no difference. Each
difference must be in `KNOWN`, and each entry there must still differ.

usage: names.py
"""

import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass

from own_words import commands, strings

from harness import SERVER, Client, Error, Server, check, peers
from harness.resp import Reply, Word

REDIS, VALKEY = ("Redis",), ("Valkey",)
BOTH = REDIS + VALKEY
PACKAGES = {"Redis": "redis-server=8.8", "Valkey": "valkey-server=9.1"}

# The value of each name. It is empty if only the name counts.
Names = dict[str, str]
Topics = dict[str, Names]


@dataclass(frozen=True, order=True)
class Difference:
    peer: str
    topic: str
    name: str


@dataclass(frozen=True)
class Group:
    """Differences with one reason. Each of the names differs from each of the peers, in each of the topics."""

    reason: str
    peers: tuple[str, ...]
    topics: tuple[str, ...]
    # Separated by white space.
    names: str

    def differences(self) -> set[Difference]:
        return {Difference(peer, topic, name) for peer in self.peers for topic in self.topics for name in self.names.split()}


def main() -> None:
    ours = topics_of(SERVER)
    theirs = {peer: topics_of(program) for peer, package in PACKAGES.items() if (program := peers.conda_server(package))}
    found = dict(pair for peer, topics in theirs.items() for pair in differences(ours, peer, topics))
    listed = {entry for group in KNOWN for entry in group.differences() if entry.peer in theirs}
    new, stale = found.keys() - listed, listed - found.keys()
    for entry in sorted(new):
        print(f"{entry.topic}: {entry.name}: {found[entry]}")
    for entry in sorted(stale):
        print(f"{entry.topic}: {entry.name}: does not differ from {entry.peer}, so remove it from the table")
    check(not new and not stale, f"{len(new)} differences are not in the table, and {len(stale)} entries do not differ")
    count = sum(len(names) for topics in theirs.values() for names in topics.values())
    print(f"ok: {count} names of {' and '.join(theirs) or 'no peer'}, with {len(listed)} listed differences")


def differences(ours: Topics, peer: str, theirs: Topics) -> Iterator[tuple[Difference, str]]:
    """Each difference from a peer, with a description."""
    for topic, names in theirs.items():
        for name, value in names.items():
            if follows_from_another(ours, topic, name):
                continue
            if name not in ours[topic]:
                yield Difference(peer, topic, name), f"{peer} has {value or 'it'}, and Shoal lacks it"
            elif ours[topic][name] != value:
                yield Difference(peer, topic, name), f"{peer} has {value!r}, and Shoal {ours[topic][name]!r}"


def follows_from_another(ours: Topics, topic: str, name: str) -> bool:
    """A command that Shoal lacks is one difference. Its subcommands, options, categories and keys add none."""
    if topic == "commands":
        return "|" in name and name.partition("|")[0] not in ours["commands"]
    return topic in ("categories", "key flags", "options") and name.partition(":")[0] not in ours["commands"]


def topics_of(program: str) -> Topics:
    with Server(program) as server, server.client(protocol=3) as client:
        topics = lua_topics(client) | command_topics(client) | acl_topics(client) | reply_topics(client)
    for topic, names in topics.items():
        check(names, f"{program} has given no names for {topic}")
    return topics


# Lua.


def lua_topics(client: Client) -> Topics:
    in_script = lua_names(ask(client, "EVAL", f"{WALK} return everything()", 0))
    ask(client, "FUNCTION", "LOAD", f"#!lua name=all\n{WALK} redis.register_function('all', everything)")
    in_function = lua_names(ask(client, "FCALL", "all", 0))
    tried = [name for name in in_script | in_function if name.isidentifier()]
    in_library = {path: value for name in tried for path, value in names_while_loading(client, name).items()}
    return {"EVAL": in_script, "FCALL": in_function, "FUNCTION LOAD": in_library}


def names_while_loading(client: Client, name: str) -> Names:
    """The body of a library has no _G and no pairs. So it keeps one global, if it can, and a function walks that later."""
    body = f"local kept = {name} redis.register_function('one', function() return walk('{name}', kept, {{}}, {{}}) end)"
    reply = client.call("FUNCTION", "LOAD", "REPLACE", f"#!lua name=one\n{WALK} {body}")
    if isinstance(reply, Error):
        check(f"nonexistent global variable '{name}'" in reply.decode(), f"a library with {name} has failed: {reply!r}")
        return {}
    return lua_names(ask(client, "FCALL", "one", 0))


def lua_names(reply: Reply) -> Names:
    words = strings(reply)
    return {path.removeprefix("_G."): value for path, value in zip(words[::2], words[1::2], strict=True)}


# Commands.


def command_topics(client: Client) -> Topics:
    infos = dict(command_infos(ask(client, "COMMAND")))
    return {
        "commands": dict.fromkeys(infos, ""),
        "categories": {name: " ".join(sorted(strings(info[CATEGORIES_AT]))) for name, info in infos.items()},
        "key flags": {name: ", ".join(map(access_flags, items(info[KEY_SPECS_AT]))) for name, info in infos.items()},
        "options": dict.fromkeys(options(ask(client, "COMMAND", "DOCS")), ""),
    }


def command_infos(reply: Reply) -> Iterator[tuple[str, list[Reply]]]:
    """Commands and subcommands, with names such as CONFIG|GET."""
    for info in map(items, items(reply)):
        yield strings(info[0])[0].upper(), info
        yield from command_infos(info[SUBCOMMANDS_AT])


def access_flags(key_spec: Reply) -> str:
    flags = strings(fields(key_spec)["flags"])
    return " ".join(flag for flag in ACCESS_FLAGS if flag in flags)


def options(docs: Reply) -> Iterator[str]:
    """Names such as SET:NX."""
    for name, doc in commands(docs):
        for token in tokens(doc.get(b"arguments", [])):
            yield f"{name.replace(' ', '|')}:{token.upper()}"


def tokens(arguments: Reply) -> Iterator[str]:
    for argument in map(fields, items(arguments)):
        yield from strings(argument.get("token"))
        yield from tokens(argument.get("arguments", []))


# ACL.


def acl_topics(client: Client) -> Topics:
    ask(client, "ACL", "SETUSER", "shown", "(+get)")
    # A refused login makes an entry in the log.
    client.call("AUTH", "shown", "wrong")
    return {
        "ACL CAT": dict.fromkeys(strings(ask(client, "ACL", "CAT")), ""),
        "ACL SETUSER": {rule: "" for rule in RULES if takes_rule(client, rule)},
        "ACL GETUSER": field_names(ask(client, "ACL", "GETUSER", "shown")),
        "ACL LOG": field_names(ask(client, "ACL", "LOG")),
    }


def takes_rule(client: Client, rule: str) -> bool:
    """The user has a password, so that a rule can remove it."""
    return client.call("ACL", "SETUSER", "tried", "reset", f">{PASSWORD}", rule) == b"OK"


# Fields of replies.


def reply_topics(client: Client) -> Topics:
    # Some fields show only after a slow command, which must not depend on the load of the machine.
    ask(client, "CONFIG", "SET", "slowlog-log-slower-than", 0)
    for line in STREAM_WITH_ALL_PARTS:
        ask(client, *line.split())
    return {
        "INFO": dict.fromkeys(info_names(strings(ask(client, "INFO", "everything"))[0]), ""),
        "CLIENT INFO": dict.fromkeys(re.findall(r"([\w-]+)=", strings(ask(client, "CLIENT", "INFO"))[0]), ""),
        **{topic: field_names(ask(client, *line.split())) for topic, line in REPLIES_WITH_FIELDS.items()},
    }


def info_names(text: str) -> Iterator[str]:
    """The fields, and the parts of those with a value such as keys=1,expires=0. These have names such as db0.keys."""
    for field, value in re.findall(r"^([^#:\s]+):(.*)", text, re.MULTILINE):
        name = FOR_EACH_COMMAND.sub(r"\1*", field)
        yield name
        # The parts of a histogram are sizes, which begin with a digit.
        yield from (f"{name}.{part}" for part in re.findall(r"(?:^|,)([a-z][\w.-]*)=", value))


def field_names(reply: Reply) -> Names:
    return dict.fromkeys(paths(reply), "")


def paths(reply: Reply) -> Iterator[str]:
    """The keys of all maps in a reply. Those of an inner map have names such as groups.name."""
    if isinstance(reply, list):
        for item in reply:
            yield from paths(item)
    elif isinstance(reply, dict):
        for name, value in fields(reply).items():
            yield name
            yield from (f"{name}.{path}" for path in paths(value))


# Replies.


def ask(client: Client, *words: Word) -> Reply:
    """The reply to a command that must succeed."""
    reply = client.call(*words)
    check(not isinstance(reply, Error), f"{words[0]!r} has failed: {reply!r}")
    return reply


def items(reply: Reply) -> list[Reply]:
    assert isinstance(reply, list), reply
    return reply


def fields(reply: Reply) -> dict[str, Reply]:
    assert isinstance(reply, dict), reply
    return {strings(name)[0]: value for name, value in reply.items()}


# Both functions return paths and values in turn. A metatable has the path of its owner with "<meta>". A table inside itself
# is not entered again, but one with two paths is listed under both.
WALK = """
local function walk(path, value, found, entered)
    local kind = type(value)
    local is_constant = kind == 'string' or kind == 'number' or kind == 'boolean'
    found[#found + 1] = path
    found[#found + 1] = is_constant and kind .. ' ' .. tostring(value) or kind
    if kind ~= 'table' or entered[value] then return found end
    entered[value] = true
    for name, inner in pairs(value) do walk(path .. '.' .. tostring(name), inner, found, entered) end
    if getmetatable(value) then walk(path .. '<meta>', getmetatable(value), found, entered) end
    entered[value] = nil
    return found
end
local function everything()
    return walk('string_value<meta>', getmetatable(''), walk('_G', _G, {}, {}), {})
end
"""

# Places in an entry of COMMAND.
CATEGORIES_AT, KEY_SPECS_AT, SUBCOMMANDS_AT = 6, 8, 9
ACCESS_FLAGS = ("RO", "RW", "OW", "RM", "access", "update", "insert", "delete")

PASSWORD = "secret"
PASSWORD_HASH = hashlib.sha256(PASSWORD.encode()).hexdigest()
# No command lists the rules, so each is tried.
RULES = f"""on off reset nopass resetpass >other <{PASSWORD} #{PASSWORD_HASH} !{PASSWORD_HASH}
    sanitize-payload skip-sanitize-payload allkeys resetkeys ~key %R~key %W~key %RW~key allchannels resetchannels &channel
    allcommands nocommands +get -get +config|get -config|get +select|1 +@all -@all +@read -@read (+get) clearselectors
    alldbs resetdbs db=0,1""".split()

# Some fields show only for a stream with a group, a consumer and a pending entry.
STREAM_WITH_ALL_PARTS = ("XADD s 1-1 field value", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >")
REPLIES_WITH_FIELDS = {
    "XINFO STREAM": "XINFO STREAM s",
    "XINFO STREAM FULL": "XINFO STREAM s FULL",
    "XINFO GROUPS": "XINFO GROUPS s",
    "XINFO CONSUMERS": "XINFO CONSUMERS s g",
    "MEMORY STATS": "MEMORY STATS",
}
# INFO has these fields for each command that was called, or for each code of an error.
FOR_EACH_COMMAND = re.compile(r"^(cmdstat_|latency_percentiles_usec_|errorstat_).*")

IN_SCRIPTS = ("EVAL", "FCALL")
IN_LUA = (*IN_SCRIPTS, "FUNCTION LOAD")

KNOWN: tuple[Group, ...] = (
    Group(
        "Shoal gives the version of Redis 8.8 and its own name, and no version of Valkey",
        VALKEY,
        IN_LUA,
        """redis.REDIS_VERSION redis.REDIS_VERSION_NUM redis.SERVER_NAME redis.VALKEY_VERSION redis.VALKEY_VERSION_NUM
        server.REDIS_VERSION server.REDIS_VERSION_NUM server.SERVER_NAME server.VALKEY_VERSION server.VALKEY_VERSION_NUM""",
    ),
    Group("Shoal does not call itself Valkey", VALKEY, ("INFO",), "server_name valkey_release_stage valkey_version"),
    Group("Shoal has the text of Redis", VALKEY, IN_SCRIPTS, "cmsgpack._COPYRIGHT"),
    Group("Shoal has this internal function under the name that Redis gives it", VALKEY, ("EVAL",), "__server__err__handler"),
    Group("A missing name gives the same error, but Shoal hides what raises it", BOTH, IN_SCRIPTS, "_G<meta>.__index"),
    Group("The same for the table redis of a library", BOTH, ("FUNCTION LOAD",), "redis<meta> redis<meta>.__index"),
    Group("The same for the table server of a library", VALKEY, ("FUNCTION LOAD",), "server<meta> server<meta>.__index"),
    Group(
        "Redis gives these no category, and says that each reads and writes its key. Shoal tells readers from writers",
        REDIS,
        ("categories", "key flags"),
        "VADD VCARD VDIM VEMB VGETATTR VINFO VISMEMBER VLINKS VRANDMEMBER VRANGE VREM VSETATTR VSIM",
    ),
    Group("The peers disagree, and Shoal follows Redis", VALKEY, ("key flags",), "HGETEX HSETEX"),
    Group(
        "Only nodes send this command, and those of Shoal have their own words",
        REDIS,
        ("options",),
        """CLUSTER|SYNCSLOTS:ACK CLUSTER|SYNCSLOTS:CONF CLUSTER|SYNCSLOTS:FAIL CLUSTER|SYNCSLOTS:RDBCHANNEL
        CLUSTER|SYNCSLOTS:SNAPSHOT-EOF CLUSTER|SYNCSLOTS:STREAM-EOF CLUSTER|SYNCSLOTS:SYNC""",
    ),
    Group(
        "Shoal shows these only for a stream that has producers",
        REDIS,
        ("XINFO STREAM", "XINFO STREAM FULL"),
        "idmp-duration idmp-maxsize iids-added iids-duplicates iids-tracked pids-tracked",
    ),
    Group("Shoal shows this only where entries were released", REDIS, ("XINFO STREAM FULL",), "groups.nacked-count"),
    Group(
        "Shoal shows these only if TLS is on",
        VALKEY,
        ("INFO",),
        """tls_ca_cert_expires_in_seconds tls_ca_cert_serial tls_client_cert_expires_in_seconds tls_client_cert_serial
        tls_server_cert_expires_in_seconds tls_server_cert_serial""",
    ),
    Group("Shoal has the field of Redis, subexpiry", VALKEY, ("INFO",), "db0.keys_with_volatile_items"),
    Group(
        "Lua is built in, and Shoal has no other engine for scripts",
        VALKEY,
        ("INFO",),
        """engine_0 engine_0.abi_version engine_0.memory_overhead engine_0.module engine_0.name engine_0.used_memory
        engines_count engines_total_memory_overhead engines_total_used_memory""",
    ),
    Group(
        "Figures of the allocator, hash tables and I/O threads of the peers",
        BOTH,
        ("INFO",),
        """allocator_muzzy io_threaded_total_prefetch_batches io_threaded_total_prefetch_entries
        mem_overhead_db_hashtable_rehashing""",
    ),
    Group(
        "Figures of the allocator and hash tables of the peers",
        BOTH,
        ("MEMORY STATS",),
        "allocator.muzzy db.dict.rehashing.count overhead.db.hashtable.lut overhead.db.hashtable.rehashing",
    ),
    Group(
        "Figures of the event loop and buffers of Redis",
        REDIS,
        ("INFO",),
        """avg_pipeline_length avg_pipeline_length_cnt avg_pipeline_length_sum eventloop_cycles_with_clients_processing
        mem_clients_normal_shared mem_clients_normal_unshared mem_cluster_slot_migration_input_buffer
        mem_cluster_slot_migration_input_buffer_peak mem_cluster_slot_migration_output_buffer mem_replica_full_sync_buffer
        total_client_processing_events""",
    ),
    Group(
        "Figures of the event loop and buffers of Redis",
        REDIS,
        ("CLIENT INFO",),
        "avg-pipeline-len-cnt avg-pipeline-len-sum omem-shared omem-unshared read-events",
    ),
    Group(
        "Figures of the buffers of Redis",
        REDIS,
        ("MEMORY STATS",),
        "clients.normal.shared clients.normal.unshared replica.fullsync.buffer",
    ),
    Group(
        "Figures of the threads, expiry cycle, replication and slot migration of Valkey",
        VALKEY,
        ("INFO",),
        """clients_hz expired_keys_with_volatile_items_stale_perc io_threaded_accept_processed io_threaded_freed_objects
        io_threaded_poll_processed mem_cluster_slot_export mem_cluster_slot_import mem_replicas_repl_buffer
        replicas_waiting_psync slot_migration_fork_in_progress total_net_cluster_slot_export_bytes
        total_net_cluster_slot_import_bytes used_active_time_main_thread""",
    ),
    Group(
        "Figures of the buffers of Valkey",
        VALKEY,
        ("MEMORY STATS",),
        "cluster.slot_export cluster.slot_import replicas.repl.buffer",
    ),
    Group("BY and GET have no key spec, but need the right to read all keys", BOTH, ("key flags",), "SORT SORT_RO"),
    Group("The empty token is shown as two quotation marks", BOTH, ("options",), "MIGRATE:"),
    Group(
        "Shoal takes these filters, but COMMAND DOCS does not show them",
        VALKEY,
        ("options",),
        """CLIENT|KILL:DB CLIENT|KILL:FLAGS CLIENT|KILL:IDLE CLIENT|KILL:IP CLIENT|KILL:LIB-NAME CLIENT|KILL:LIB-VER
        CLIENT|KILL:NAME CLIENT|KILL:NOT-ADDR CLIENT|KILL:NOT-DB CLIENT|KILL:NOT-FLAGS CLIENT|KILL:NOT-ID CLIENT|KILL:NOT-IP
        CLIENT|KILL:NOT-LADDR CLIENT|KILL:NOT-LIB-NAME CLIENT|KILL:NOT-LIB-VER CLIENT|KILL:NOT-NAME CLIENT|KILL:NOT-TYPE
        CLIENT|KILL:NOT-USER CLIENT|KILL:PRIMARY
        CLIENT|LIST:ADDR CLIENT|LIST:DB CLIENT|LIST:FLAGS CLIENT|LIST:IDLE CLIENT|LIST:IP CLIENT|LIST:LADDR CLIENT|LIST:LIB-NAME
        CLIENT|LIST:LIB-VER CLIENT|LIST:MAXAGE CLIENT|LIST:NAME CLIENT|LIST:NO CLIENT|LIST:NOT-ADDR CLIENT|LIST:NOT-DB
        CLIENT|LIST:NOT-FLAGS CLIENT|LIST:NOT-ID CLIENT|LIST:NOT-IP CLIENT|LIST:NOT-LADDR CLIENT|LIST:NOT-LIB-NAME
        CLIENT|LIST:NOT-LIB-VER CLIENT|LIST:NOT-NAME CLIENT|LIST:NOT-TYPE CLIENT|LIST:NOT-USER CLIENT|LIST:SKIPME
        CLIENT|LIST:USER CLIENT|LIST:YES""",
    ),
    Group(
        "Shoal refuses these filters",
        VALKEY,
        ("options",),
        "CLIENT|KILL:CAPA CLIENT|KILL:NOT-CAPA CLIENT|LIST:CAPA CLIENT|LIST:NOT-CAPA",
    ),
    Group(
        "Slow calls are not counted for each command",
        REDIS,
        ("INFO",),
        "cmdstat_*.slowlog_count cmdstat_*.slowlog_time_ms_max cmdstat_*.slowlog_time_ms_sum",
    ),
    Group("What CLIENT CAPA has set is not shown", VALKEY, ("CLIENT INFO",), "capa"),
    Group("The worker of a client is not shown", REDIS, ("CLIENT INFO",), "io-thread"),
    Group("Only INFO has the memory of the interpreters", REDIS, ("MEMORY STATS",), "script.VMs"),
    Group("Every user may ask for it, as in earlier releases", VALKEY, ("categories",), "CLUSTER|GETSLOTMIGRATIONS"),
    Group("Shown only where not all databases are allowed", VALKEY, ("ACL GETUSER",), "databases selectors.databases"),
)

if __name__ == "__main__":
    main()
