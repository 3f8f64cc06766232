#!/usr/bin/env python3
"""shoal-cli stands in for redis-cli 8.8: each mode prints the same, and ends with the same status.

Both tools run against the same servers. Not compared are the wording of errors and of lines that begin with `#`, figures that
change from run to run, and the order of the types in a summary, which is random in redis-cli. The check also covers what only
shoal-cli promises: whole files, the options for the connection in its tools, and the keys at its prompt.

usage: cli_modes.py
"""

import os
import pty
import re
import select
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from harness import BINARIES, PATIENCE_S, SERVER, Cluster, Error, Server, check, encode, free_port, peers, wait
from harness.ports import HOST
from harness.resp import Word

OURS = os.path.join(BINARIES, "shoal-cli")
BINARY_KEY = b'a\xff\x01\n "b\\'
CORE_KEYS: list[list[Word]] = [
    ["SET", BINARY_KEY, "the longest string"],
    ["SET", "", ""],
    ["RPUSH", "list", 1, 2, 3],
    ["SADD", "set", "a"],
    ["HSET", "hash", "a", 1],
    ["ZADD", "zset", 1, "a"],
    ["XADD", "stream", "*", "a", 1],
]
CORE_KEYS += [["SET", f"key:{number}", "x" * (number % 7)] for number in range(200)]
MODULE_KEYS: list[list[Word]] = [
    ["JSON.SET", "json", "$", '{"a":1}'],
    ["TS.ADD", "series", 1, 1],
    ["GRAPH.QUERY", "graph", "CREATE (:A)"],
    ["BF.ADD", "bloom", "a"],
    ["CMS.INITBYDIM", "sketch", 10, 2],
    ["VADD", "vectors", "VALUES", 2, 1, 1, "a"],
]
WALKS = ("--scan", "--bigkeys", "--memkeys")
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"


@dataclass(frozen=True)
class Run:
    status: int
    output: bytes
    errors: bytes


def run(tool: str, *words: Word, given: bytes = b"") -> Run:
    command = [tool, *(word if isinstance(word, bytes) else str(word) for word in words)]
    done = subprocess.run(command, input=given, capture_output=True, timeout=PATIENCE_S, check=False)
    return Run(done.returncode, done.stdout, done.stderr)


def comparable(output: bytes) -> list[bytes]:
    """The lines without the text of comments. Each paragraph of a summary of types is sorted."""
    head, *paragraphs = re.sub(rb"(?m)^#.*$", b"#", output).split(b"\n\n")
    lines = [head]
    for paragraph in paragraphs:
        is_of_types = re.match(rb"\n?(Biggest|\d+ \S+ with)", paragraph)
        lines += [*(sorted(paragraph.split(b"\n")) if is_of_types else [paragraph]), b""]
    return lines


def shape(output: bytes) -> list[bytes]:
    """The text without its figures."""
    return [re.sub(rb"\d+", b"0", output)]


@dataclass(frozen=True)
class Pair:
    """Both tools, with the options that lead them to one server."""

    theirs: str
    options: Sequence[Word]

    def adding(self, *options: Word) -> Pair:
        return Pair(self.theirs, [*self.options, *options])

    def ours(self, *words: Word, given: bytes = b"") -> Run:
        return run(OURS, *self.options, *words, given=given)

    def same(self, *words: Word, status: int = 0, given: bytes = b"", view: Callable[[bytes], list[bytes]] = comparable) -> Run:
        """Checks that both print the same and end with `status`. Returns the run of shoal-cli."""
        theirs, ours = run(self.theirs, *self.options, *words, given=given), self.ours(*words, given=given)
        is_same = view(ours.output) == view(theirs.output) and ours.status == theirs.status == status
        check(is_same, f"{[*self.options, *words]}:\nredis-cli {theirs}\nshoal-cli {ours}")
        check(status == 0 or ours.errors, f"{words} fails without a word")
        return ours


def main() -> None:
    for name in ("REDISCLI_AUTH", "REDISCLI_HISTFILE"):
        os.environ.pop(name, None)
    theirs = peers.conda_server("redis-server=8.8", "redis-cli")
    if not theirs:
        return
    with tempfile.TemporaryDirectory(prefix="shoal-cli-") as name:
        folder = Path(name)
        check_server(theirs, folder)
        with Server(Path(theirs).with_name("redis-server").as_posix(), "--repl-diskless-sync-delay", 0) as redis:
            fill(redis.port, CORE_KEYS)
            check_rdb(Pair(theirs, ["-p", redis.port]), redis, folder)
        check_broken_transfers(folder)
        check_tls(theirs, folder)
        check_cluster(theirs, folder)
    print("ok: shoal-cli does what redis-cli does")


def check_server(theirs: str, folder: Path) -> None:
    path = str(folder / "socket")
    with Server(SERVER, "--workers", 1, "--unixsocket", path, "--repl-diskless-sync-delay", 0) as server:
        pair = Pair(theirs, ["-p", server.port])
        for mode in (*WALKS, "--hotkeys", "--pipe"):
            pair.same(mode)
        fill(server.port, CORE_KEYS + MODULE_KEYS)
        check_walks(pair)
        check_hot_keys(pair, server)
        check_rdb(pair, server, folder)
        check_pipe(pair)
        check_watching(pair)
        check_streams(pair, server)
        check_socket(Pair(theirs, ["-s", path]))
        check_prompt(server, folder)
        check_logins(pair, server, folder)
    for mode in (*WALKS, "--pipe", "--stat", "--latency"):
        Pair(theirs, ["-s", str(folder / "nobody")]).same(mode, status=1)


def fill(port: int, commands: Sequence[Sequence[Word]]) -> None:
    done = run(OURS, "-p", port, "--pipe", given=b"".join(map(encode, commands)))
    check(done.status == 0, f"the keys are not stored: {done}")


def check_walks(pair: Pair) -> None:
    check(BINARY_KEY + b"\n" in pair.same("--scan").output, "--scan lacks the binary key")
    check(rb'"a\xff\x01\n \"b\\"' in pair.same("--scan", "--no-raw").output, "--scan does not quote")
    check(pair.same("--scan", "--pattern", "key:1?", "--count", 50, "-i", 0.001).output.count(b"\n") == 10, "--pattern")
    check(pair.same("--scan", "--quoted-pattern", r'"a\xff\x01*"').output == BINARY_KEY + b"\n", "--quoted-pattern")
    pair.same("--scan", "--pattern", b"a\xff*", "--csv")
    pair.same("--scan", "--quoted-pattern", '"open', status=1)
    pair.same("--scan", "--count", 0, status=1)
    pair.same("-n", 1, "--pipe", given=encode(["SET", b"a\0b", 1]))
    pair.same("-n", 1, "--scan", "--no-raw")
    # redis-cli cuts the name at the zero byte, and so names another key.
    check(pair.ours("-n", 1, "--scan").output == b"a\0b\n", "--scan cuts a name")
    check(b"1 ReJSON-RLs with 0 ? (" in pair.same("--bigkeys").output, "--bigkeys lacks the document")
    pair.same("--bigkeys", "--pattern", "key:*", "--count", 1, "-i", 0.001, "-3")
    check(b'Biggest ReJSON-RL found "json"' in pair.same("--memkeys").output, "--memkeys lacks the document")
    pair.same("--memkeys-samples", 2)


def check_hot_keys(pair: Pair, server: Server) -> None:
    pair.same("--hotkeys", status=1)
    server.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", 0, "lfu-decay-time", 0)
    fill(server.port, [["GET", f"key:{number}"] for number in range(30) for _ in range(number // 2)])
    check(pair.same("--hotkeys").output.count(b"hot key found") == 16, "--hotkeys lacks keys")


def check_pipe(pair: Pair) -> None:
    pair.same("--pipe", given=b"SET inline 1\r\nPING\nGET inline")
    failed = pair.same("--pipe", given=b"PING\r\nINCR list\r\nPING\r\n", status=1)
    check(failed.errors.startswith(b"WRONGTYPE") and failed.output.endswith(b"errors: 1, replies: 3\n"), f"{failed}")
    pair.same("--pipe", "--pipe-timeout", 1, given=b"BLPOP nothing 0\r\n", status=1)
    check(pair.ours("--pipe", given=b"QUIT\r\nPING\r\n").status == 1, "--pipe misses a closed connection")
    check_large_pipe(pair)


def check_large_pipe(pair: Pair) -> None:
    """Commands and replies are each more than the buffers of the sockets hold."""
    done = pair.same("--pipe", given=encode(["ECHO", "x" * 20_000]) * 1500)
    check(done.output.endswith(b"errors: 0, replies: 1500\n"), f"{done}")


def check_rdb(pair: Pair, server: Server, folder: Path) -> None:
    """In both forms of the transfer. A file is good if the server's own program loads it."""
    server.call("FUNCTION", "LOAD", LIBRARY)
    file, keys = folder / "copy.rdb", server.call("DBSIZE")

    def check_file(count: object) -> None:
        check(file.read_bytes()[-9] == 0xFF, "the file does not end with its checksum")
        with Server(server.command[0], file=str(file)) as copy:
            check(copy.call("DBSIZE") == count and copy.call("FCALL", "one", 0) == 1, "the file lacks keys or functions")

    for is_diskless in ("yes", "no"):
        server.call("CONFIG", "SET", "repl-diskless-sync", is_diskless)
        theirs = run(pair.theirs, *pair.options, "--rdb", str(file))
        file.chmod(0o600)
        ours = pair.ours("--rdb", str(file))
        check(ours.status == theirs.status == 0 and shape(theirs.errors)[0].endswith(shape(ours.errors)[0]), f"{theirs} {ours}")
        check(file.stat().st_mode & 0o777 == 0o600, "the file has lost its mode")
        check_file(keys)
        file.write_bytes(pair.ours("--rdb", "-").output)
        check_file(keys)
    pair.same("--functions-rdb", str(file))
    check_file(0)
    pair.same("--rdb", str(folder / "missing" / "copy.rdb"), status=1)


def check_broken_transfers(folder: Path) -> None:
    """A server that ends in the middle leaves the old file as it was, and no other."""
    file = folder / "broken" / "copy.rdb"
    file.parent.mkdir()
    file.write_bytes(b"old")
    for head in (b"$1000\r\n", b"$EOF:" + b"m" * 40 + b"\r\n"):
        with socket.create_server((HOST, 0)) as listener, ThreadPoolExecutor() as pool:
            listener.settimeout(PATIENCE_S)
            tool = pool.submit(run, OURS, "-p", listener.getsockname()[1], "--rdb", str(file))
            with listener.accept()[0] as connection:
                while b"REPLCONF" in connection.recv(1000):
                    connection.sendall(b"+OK\r\n")
                connection.sendall(b"\n" + head + b"REDIS0011" + b"x" * 100)
            check(tool.result().status == 1 and b"writing" in tool.result().errors, f"half a transfer: {tool.result()}")
        check(list(file.parent.iterdir()) == [file] and file.read_bytes() == b"old", "half a transfer has left something")


class Terminal:
    """A tool that runs on a terminal of its own."""

    def __init__(self, *words: Word, history: str = os.devnull) -> None:
        self._master, slave = pty.openpty()
        environment = {**os.environ, "TERM": "xterm", "SHOALCLI_HISTFILE": history}
        command = ["setsid", "--ctty", *map(str, words)]
        self.process = subprocess.Popen(command, stdin=slave, stdout=slave, stderr=slave, env=environment)
        os.close(slave)
        self._unread = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._master)

    def expect(self, pattern: bytes, typed: bytes = b"") -> bytes:
        """Types, and waits for a regular expression. Returns what was printed up to its end."""
        os.write(self._master, typed)
        while not (found := re.search(pattern, self._unread, re.DOTALL)):
            check(select.select([self._master], [], [], PATIENCE_S)[0], f"{pattern!r} is not in {self._unread!r}")
            self._unread += os.read(self._master, 65536)
        printed, self._unread = self._unread[: found.end()], self._unread[found.end() :]
        return printed

    def leave(self, typed: bytes) -> int:
        os.write(self._master, typed)
        return self.process.wait(PATIENCE_S)


def check_watching(pair: Pair) -> None:
    for style in ("--raw", "--csv", "--json"):
        pair.same("--latency", style, "-i", 0.03, view=shape)

    def last_line(output: bytes) -> list[bytes]:
        return shape(re.split(rb"\x1b\[2K|\n(?=\d)", output)[-1])

    def columns(output: bytes) -> list[bytes]:
        """The heads, and where each figure begins."""
        *heads, line, _ = output.split(b"\r\n")
        return [*heads, str([found.start() for found in re.finditer(rb"(?<!\S)[^ (]", line)]).encode()]

    endless: list[tuple[list[Word], bytes, Callable[[bytes], list[bytes]]]] = [
        (["--latency"], rb"samples\)", shape),
        (["--latency-history", "-i", 0.03], rb"range\r\n", last_line),
        (["--latency-history", "--csv", "-i", 0.03], rb"range\r\n", last_line),
        (["--stat", "-i", 0.01], rb"\(\+0\)[^\n]*\n", columns),
    ]
    for words, end, view in endless:
        with Terminal(pair.theirs, *pair.options, *words) as theirs, Terminal(OURS, *pair.options, *words) as ours:
            wanted, found = theirs.expect(end), ours.expect(end)
            check(view(wanted) == view(found), f"{words}:\nredis-cli {wanted!r}\nshoal-cli {found!r}")
    with Terminal(OURS, *pair.options, "--bigkeys", "--count", 1, "-i", PATIENCE_S * 2) as slow:
        slow.expect(rb"found so far")
        slow.process.send_signal(signal.SIGINT)
        slow.expect(rb"summary.*%\] Sampled")
        check(slow.process.wait(PATIENCE_S) == 130, "an interrupted walk ends with 0")


def check_streams(pair: Pair, server: Server) -> None:
    """A subscription and MONITOR on the command line go on printing."""
    for number, options in enumerate((["--raw"], ["--raw", "-3"])):
        with Terminal(OURS, *pair.options, *options, "SUBSCRIBE", number) as tool:
            tool.expect(rb"subscribe\r\n\d\r\n1")
            check(server.call("PUBLISH", number, "hello") == 1, "the subscription has ended")
            tool.expect(rb"message\r\n\d\r\nhello")
    with Terminal(OURS, *pair.options, "MONITOR") as tool:
        tool.expect(rb"OK")
        server.call("GET", "watched")
        tool.expect(rb"GET.*watched")


def check_socket(pair: Pair) -> None:
    for mode in WALKS:
        pair.same(mode)
    pair.same("-t", 2.5, "PING")
    pair.same("-t", 0.01, "BLPOP", "nothing", 0.05)
    pair.same(given=b"3 PING\n")
    check_large_pipe(pair)


def check_prompt(server: Server, folder: Path) -> None:
    prompt, history = rb"\n[^\n]*:\d+> ", folder / "history"
    with Terminal(OURS, "-p", server.port, history=str(history)) as tool:
        tool.expect(rb"\d> ")
        tool.expect(rb"(PONG\r\n){2}.*\d> ", b"2 ping\r")
        tool.expect(rb"\(integer\) 3" + b"\r" + prompt, b"lle\tlist\r")
        tool.expect(rb"(PONG\r\n){2}.*\d> ", b"\x12ping\r")
        tool.expect(rb"\x1b\[H.*\d> ", b"\x0c")
        tool.expect(prompt, b"dropped\x03")
        tool.expect(rb"Reading messages", b"subscribe news\r")
        check(b"subscribe news" in history.read_bytes(), "the history is not saved at once")
        tool.expect(prompt, b"\x03")
        wait("the subscription to end", lambda: server.call("PUBLISH", "news", "x") == 0)
        tool.expect(rb"nothing 0", b"blpop nothing 0\r")
        wait("the client to block", lambda: server.info("blocked_clients") == "1")
        tool.expect(rb"\^C.*\d> ", b"\x03")
        tool.expect(rb"a host and a port.*\d> ", f"connect {HOST} none\r".encode())
        tool.expect(rb"PONG.*\d> ", b"ping\r")
        check(tool.leave(b"\x03") == 0, "Ctrl-C on an empty line")
    for keys in (b"\x04", b"quit\r", b"exit\r"):
        with Terminal(OURS, "-p", server.port) as tool:
            tool.expect(rb"\d> ")
            check(tool.leave(keys) == 0, f"{keys!r} does not leave")


def check_logins(pair: Pair, server: Server, folder: Path) -> None:
    walker = ("+scan", "+dbsize", "+type", "+readonly")
    with server.client() as client:
        for command in (
            ["ACL", "SETUSER", "some", "on", ">word", "~key:*", "+@all"],
            ["ACL", "SETUSER", "walker", "on", ">word", "~*", *walker],
            ["ACL", "SETUSER", "backup", "on", ">word", "~*", "+sync"],
            ["CONFIG", "SET", "requirepass", "secret"],
        ):
            check(not isinstance(client.call(*command), Error), f"{command} is refused")
    file = str(folder / "refused.rdb")
    for mode in WALKS:
        pair.same(mode, status=1)
        pair.same("-a", "wrong", mode, status=1)
        pair.same("-a", "secret", mode)
    pair.same("--rdb", file, status=1)
    pair.same("-a", "secret", "--pipe", given=b"PING\r\n")
    some, limited = (pair.adding("--user", name, "--pass", "word") for name in ("some", "walker"))
    some.same("--bigkeys", "--pattern", "key:*")
    some.same("--bigkeys", "--pattern", "list", status=1)
    some.same("--pipe", given=b"GET key:1\r\nGET list\r\n", status=1)
    limited.same("--scan")
    for words in (["--stat"], ["--hotkeys"], ["--rdb", file]):
        limited.same(*words, status=1)
    check(not list(folder.glob("refused*")), "a refused transfer has left a file")
    pair.same("--user", "backup", "--pass", "word", "--rdb", file)
    # redis-cli ends with 0 in both cases.
    check(limited.ours("--bigkeys").status == 1, "sizes that are refused count as 0")
    check(limited.ours("--latency").status == 1, "a refused PING counts as a sample")


def check_tls(theirs: str, folder: Path) -> None:
    key, certificate, port = str(folder / "key.pem"), str(folder / "certificate.pem"), free_port()
    request = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost"]
    check(run("openssl", *request, "-keyout", key, "-out", certificate).status == 0, "openssl makes no certificate")
    files = ["--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate]
    with Server(SERVER, "--workers", 1, "--tls-port", port, *files):
        pair = Pair(theirs, ["-p", port, "--tls", "--cacert", certificate, "--cert", certificate, "--key", key])
        check_large_pipe(pair)
        done = run(OURS, "--tls", "region", "-p", port, "create", "eu", *pair.options[3:])
        check(done.status == 0, f"the options of TLS behind a tool: {done}")


def check_cluster(theirs: str, folder: Path) -> None:
    with Cluster(3, ["--unixsocket", "socket"]) as cluster:
        first, second, _ = cluster.nodes
        created = run(OURS, "cluster", "create", *(f"{HOST}:{node.port}" for node in cluster.nodes), "--yes")
        check(created.status == 0, f"cluster create: {created}")
        router = cluster.open_router(first)
        pair = Pair(theirs, ["-p", router])
        wait("the router to serve", lambda: pair.ours("DBSIZE").status == 0)
        fill(router, CORE_KEYS + MODULE_KEYS)
        check(pair.same("--scan", "--no-raw").output.count(b"\n") == len(CORE_KEYS + MODULE_KEYS), "--scan lacks shards")
        pair.same("--pipe", given=b"MSET a 1 b 2 c 3\r\nMGET a b c\r\n")
        pair.same("--latency", "-i", 0.03, view=shape)
        pair.same("--rdb", str(folder / "router.rdb"), status=1)
        for mode in ("--bigkeys", "--memkeys"):
            Pair(theirs, ["-p", second.port]).same(mode)
            pair.same(mode)
        for node in cluster.nodes:
            node.call("ACL", "SETUSER", "admin", "on", ">word", "~*", "&*", "+@all")
        check_tools(first)


def check_tools(node: Server) -> None:
    """The options for the connection have the same effect in each place."""
    address, login = f"{HOST}:{node.port}", f"--user admin -a word -p {node.port}"
    for line in (
        f"{login} cluster check",
        f"cluster {login} check",
        f"cluster check -h {HOST} -t 5 {login}",
        f"-a wrong cluster check {address} --user admin --pass word",
        f"cluster info -u redis://admin:word@{address}",
        f"cluster check -s {node.dir}/socket",
        f"cluster call {login} PING",
        f"cluster plan rebalance {login}",
        "cluster create -h",
    ):
        done = run(OURS, *line.split())
        check(done.status == 0 and done.output, f"{line}: {done}")
    for tool in ("cluster check", "region status", f"graph import {address}"):
        done = run(OURS, *f"{tool} -p {node.port} --user admin -a wrong".split())
        check(done.status == 3 and b"WRONGPASS" in done.errors, f"{tool} with a wrong password: {done}")


if __name__ == "__main__":
    main()
