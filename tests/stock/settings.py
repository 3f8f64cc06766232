"""Directives and fields of INFO that came after Redis 7.0 do what they say. Some are compared with Redis 8.8.

usage: settings.py [CHECK ...]
"""

import contextlib
import grp
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile
from datetime import datetime
from pathlib import Path

from harness import PATIENCE_S, SERVER, Client, Error, Server, check, encode, free_port, wait
from harness.peers import conda_server
from harness.resp import Reply


def run(client: Client, lines: str) -> list[Reply]:
    return [client.call(*line.strip().split(" ")) for line in lines.split(";")]


def next_second(server: Server) -> str:
    """Waits until the server's present second is over, and returns that second."""
    second = server.call("TIME")[0]
    wait("the next second", lambda: server.call("TIME")[0] != second)
    return second


def a_mistake_is_undone(redis: str) -> None:
    for fsync in ("always", "everysec"):
        with (
            Server(SERVER, "--appendonly", "yes", "--aof-timestamp-enabled", "yes", "--appendfsync", fsync) as shoal,
            shoal.client() as client,
        ):
            run(client, "SET base 1; JSON.SET document $ [1]; BGREWRITEAOF")
            wait("the rewrite", lambda: shoal.info("aof_rewrite_in_progress") == "0")
            run(client, f"MULTI; SET large {'x' * 9_000_000}; SET small 1; EXEC")
            second = next_second(shoal)
            run(client, "FLUSHALL; SET later 1")
            shoal.end("SHUTDOWN")
            command = [
                Path(redis).with_name("redis-check-aof"),
                "--truncate-to-timestamp",
                second,
                "appendonlydir/appendonly.aof.manifest",
            ]
            done = subprocess.run(command, cwd=shoal.dir, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
            check(done.returncode == 0, done.stdout)
            shoal.start()
            check(sorted(shoal.call("KEYS", "*")) == ["base", "document", "large", "small"], "the keys before the mistake")


def events_are_those_of_redis(redis: str) -> None:
    lines = """SET a 1; SET a 2; INCR a; INCRBYFLOAT a 1; INCREX a; APPEND a 1; GETSET a 1; MSET a 1; SADD s x;
        SUNIONSTORE a s; SUNIONSTORE a s; ZUNIONSTORE a 1 s; SET b 1; RENAME b a; COPY s a REPLACE; PFADD p a; PFADD p b;
        HSET h a 1 bb 2 a 3; HSET h\nx a 1; HDEL h a z a; HINCRBY h n 1; HINCRBYFLOAT h n 1; HSETNX h q 1;
        HEXPIRE h 1000 FIELDS 2 n z; HPERSIST h FIELDS 2 n q; HEXPIRE h 0 FIELDS 1 q;
        HSETEX h FIELDS 1 e 1 EX 1000; HGETEX h FIELDS 2 e z PERSIST; HGETDEL h FIELDS 2 n z; HDEL h e bb"""
    heard = []
    for program in (SERVER, redis):
        with (
            Server(program, "--notify-keyspace-events", "KAocSTIV") as server,
            server.client() as client,
            server.client() as listener,
        ):
            listener.call("PSUBSCRIBE", "*")
            for line in lines.split(";"):
                run(client, line + "; PUBLISH end end")
                heard.append((line, sorted(iter(lambda: listener.read()[2:], [b"end", b"end"]))))
    for ours, theirs in zip(heard[: len(heard) // 2], heard[len(heard) // 2 :], strict=True):
        check(ours == theirs, f"{ours} and not {theirs}")


def reads_keep_no_key_from_eviction(_redis: str) -> None:
    with Server(SERVER, "--maxmemory-policy", "allkeys-lrm", "--maxmemory-samples", 64) as shoal, shoal.client() as client:
        payload = run(client, f"SET k {'x' * 1000}; DUMP k; DEL k")[1]
        for start in range(0, 2000, 100):
            numbers = range(start, start + 100)
            client.calls([("RESTORE", f"{kind}:{n}", 0, payload, "IDLETIME", 1000) for kind in ("read", "set") for n in numbers])
            client.calls([("SETRANGE", f"set:{n}", 0, "y") for n in numbers] + [("GET", f"read:{n}") for n in numbers])
        client.call("CONFIG", "SET", "maxmemory", int(shoal.info("used_memory")) - 500_000)
        wait("eviction", lambda: int(shoal.info("evicted_keys")) >= 200)
        written, read = (2000 - len(client.call("KEYS", pattern)) for pattern in ("set:*", "read:*"))
        check(3 * written < read, f"{written} keys were evicted that were written, and {read} that were only read")


def certificates_log_in(_redis: str) -> None:
    with tempfile.TemporaryDirectory() as folder:

        def issue(name: str, *options: str) -> None:
            command = (
                f"openssl req -x509 -newkey ed25519 -nodes -days 2 -subj /O=shop/CN={name} -keyout {name}.key -out {name}.crt"
            )
            subprocess.run([*command.split(), *options], cwd=folder, check=True, capture_output=True)

        def answers(name: str | None) -> list[bytes]:
            context = ssl.create_default_context(cafile=f"{folder}/ca.crt")
            context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
            if name:
                context.load_cert_chain(f"{folder}/{name}.crt", f"{folder}/{name}.key")
            with Client(port, tls=context) as client:
                return [reply.split()[0] for reply in run(client, "ACL WHOAMI; SET k 1")]

        issue("ca")
        for name in ("server", "app", "off", "stranger"):
            issue(
                name,
                "-CA",
                "ca.crt",
                "-CAkey",
                "ca.key",
                "-set_serial",
                "200",
                "-addext",
                "basicConstraints=CA:FALSE",
                "-addext",
                f"subjectAltName=DNS:app,URI:urn:other,URI:urn:{name}",
            )
        port = free_port()
        options = f"""--tls-port {port} --tls-cert-file {folder}/server.crt --tls-key-file {folder}/server.key
            --tls-ca-cert-file {folder}/ca.crt --tls-auth-clients optional --tls-auth-clients-user CN
            --user app on +acl --user off off +@all --user urn:app on +@all ~*"""
        with Server(SERVER, *options.split()) as shoal, shoal.connect() as admin:
            admin.call("CONFIG", "SET", "requirepass", "secret")
            check(answers("app") == [b"app", b"NOPERM"], "the user of the common name, with its rights")
            check(all(answers(name) == [b"NOAUTH"] * 2 for name in ("off", "stranger", None)), "no other is logged in")
            check(admin.info("acl_access_denied_tls_cert") == "2", "these are counted")
            admin.call("CONFIG", "SET", "tls-auth-clients-user", "URI")
            check(answers("app") == [b"urn:app", b"OK"] and answers("stranger") == [b"NOAUTH"] * 2, "the user of a URI")
            admin.call("CONFIG", "SET", "tls-auth-clients-user", "off")
            check(answers("app") == [b"NOAUTH"] * 2, "no login without the directive")
            check(admin.info("tls_server_cert_serial") == "C8", "the serial number")
            check(86_400 < int(admin.info("tls_ca_cert_expires_in_seconds")) <= 2 * 86_400, "the time until expiry")


def the_log_has_a_form_and_hides_keys(_redis: str) -> None:
    with Server(SERVER, "--log-format", "json", "--log-timestamp-format", "iso8601", "--hz", 1000) as shoal:

        def logged(text: str) -> str:
            shoal.call("EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", 0, text)
            return shoal.log()

        text = "the key 'Ann\\'s' is \"left out\""
        lines = [json.loads(line) for line in logged(text).splitlines()]
        check(
            text in [line["message"] for line in lines] and datetime.fromisoformat(lines[0]["timestamp"]).tzinfo, "lines of JSON"
        )
        check("hz is 500, the nearest to 1000" in shoal.log(), "a number out of range is named")
        shoal.call(
            "CONFIG", "SET", "log-format", "logfmt", "log-timestamp-format", "milliseconds", "hide-user-data-from-log", "yes"
        )
        check(
            re.search(r"""timestamp="\d{13}" level=warning message="the key '\*redacted\*' is \\"left""", logged(text)), "no key"
        )


def smaller_directives_act(redis: str) -> None:
    group = max(
        (group for group in grp.getgrall() if os.getuid() == 0 or group.gr_gid in (os.getgid(), *os.getgroups())),
        key=lambda g: g.gr_gid,
    )
    options = f"""--unixsocket socket --unixsocketgroup {group.gr_name} --slowlog-log-slower-than 0 --save ""
        --slowlog-entry-max-argc 3 --slowlog-entry-max-string-len 4 --bf-expansion-factor 0
        --primaryuser copy --primaryauth secret --repl-diskless-load flushdb"""
    with Server(SERVER, *options.split()) as shoal, shoal.client() as client:
        check(os.stat(f"{shoal.dir}/socket").st_gid == group.gr_gid, "the group of the socket")
        entry = run(client, "SADD members a b; SLOWLOG GET 1")[1][0]
        check(entry[3] == [b"SADD", b"memb... (3 more bytes)", b"... (2 more arguments)"], f"SLOWLOG has {entry}")
        check(isinstance(run(client, "BF.RESERVE f 0.001 1; BF.ADD f a; BF.ADD f b")[2], Error), "a filter does not grow")
        users = "--user copy on >secret +@all --user default on nopass ~* +ping +set"
        with Server(redis, "--repl-diskless-sync-delay", 0, *users.split()) as primary:
            primary.call("SET", "k", 1)
            shoal.call("REPLICAOF", "127.0.0.1", primary.port)
            wait("the full sync", lambda: shoal.call("KEYS", "*") == ["k"])


def files_of_newer_servers_load(_redis: str) -> None:
    with Server(SERVER) as shoal:
        shoal.kill()
        commands = [line.split() for line in ("SET a 1", "SET b 1", "TRIMSLOTS RANGES 2 0 1 3300 3300")]
        Path(shoal.dir, "appendonly.aof").write_bytes(b"".join(map(encode, commands)))
        Path(shoal.dir, "users.acl").write_text("# The shop.\nuser shop on nopass ~* alldbs +@all\n")
        shoal.start("--appendonly", "yes", "--aclfile", "users.acl")
        check(shoal.call("KEYS", "*") == ["a"] and "shop" in shoal.call("ACL", "USERS"), "the keys and the users")


def info_counts_as_redis(redis: str) -> None:
    expected = {
        "watching_clients": "2",
        "total_watched_keys": "3",
        "total_blocking_keys": "3",
        "total_blocking_keys_on_nokey": "1",
        "clients_in_timeout_table": "1",
        "expired_keys_active": "1",
        "expired_subkeys_active": "1",
        "client_output_buffer_limit_disconnections": "1",
        "db0_distrib_strings_sizes": "2=1,64K=1",
        "db0_distrib_hashes_items": "1=1",
    }
    for program in (SERVER, redis):
        with Server(program, "--client-output-buffer-limit", "normal 50000 0 0") as server, contextlib.ExitStack() as stack:
            with server.client() as client:
                run(
                    client,
                    f"SET long {'x' * 100_000}; SET k abc EX 5000; SET gone 1 PX 1; HSET h a 1 b 2; HPEXPIRE h 1 FIELDS 1 a",
                )
                run(client, "XGROUP CREATE s g 0 MKSTREAM")
            for lines in (
                b"WATCH a b\nBLPOP x y 1000\n",
                b"WATCH b c\nXREADGROUP GROUP g c BLOCK 0 STREAMS s >\n",
                b"BLPOP x 0\n",
                b"GET long\n",
            ):
                stack.enter_context(socket.create_connection(("127.0.0.1", server.port))).sendall(lines)
            for field, value in expected.items():
                wait(f"{field}:{value} of {program}", lambda field=field, value=value: server.info(field) == value)
            wait(
                "the average time to live",
                lambda: re.fullmatch(r"keys=4,expires=1,avg_ttl=[45]\d{6},subexpiry=0", server.info("db0")),
            )
            for field in (
                "eventloop_cycles",
                "eventloop_duration_sum",
                "eventloop_duration_cmd_sum",
                "instantaneous_eventloop_cycles_per_sec",
            ):
                wait(field, lambda field=field: int(server.info(field)) > 0)
            stack.close()
            wait("no watched key", lambda: server.info("total_watched_keys") == "0")


CHECKS = (
    a_mistake_is_undone,
    events_are_those_of_redis,
    reads_keep_no_key_from_eviction,
    certificates_log_in,
    the_log_has_a_form_and_hides_keys,
    smaller_directives_act,
    files_of_newer_servers_load,
    info_counts_as_redis,
)

if __name__ == "__main__" and (path := conda_server("redis-server=8.8")):
    by_name = {one.__name__: one for one in CHECKS}
    for asked in sys.argv[1:] or by_name:
        by_name[asked](path)
        print(f"ok: {asked}")
