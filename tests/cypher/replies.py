#!/usr/bin/env python3
"""Sends the lines of replies/*.txt to Shoal and FalkorDB, and compares the bytes of the replies: verbose and compact, in RESP2
and RESP3, at a single server and through a router. Times are left out, and floats are cut to FalkorDB's 15 digits.

A line is a query for the key `g`, or `>` and a command. In `RETURN a ; b` each expression is a query of its own.
An indented line behind it is an accepted difference: Shoal's verbose answer, which FalkorDB must not give.

usage: replies.py [NAME...]
"""

import io
import pathlib
import re
import shlex
import sys
from collections.abc import Iterator
from typing import Any

from harness import SERVER, Cluster, Error, Server, check, peers
from harness.client import Connection
from harness.graph import wait_for_indexes
from harness.resp import as_text, read_reply

FILES = sorted(pathlib.Path(__file__).with_name("replies").glob("*.txt"))


class Exact(Connection[bytes]):
    """Returns replies undecoded."""

    def read(self) -> bytes:
        line = self._stream.readline()
        check(line, "the server has gone")
        if line[:1] in b"*%":
            return line + b"".join(self.read() for _ in range(int(line[1:]) * (2 if line[:1] == b"%" else 1)))
        return line + self._stream.read(int(line[1:]) + 2) if re.match(rb"\$\d", line) else line


def cases(file: pathlib.Path) -> Iterator[tuple[list[str], str]]:
    for line, accepted in re.findall(r"^([^#\s].*)(?:\n +(.*))?", file.read_text(), re.M):
        if line.startswith(">"):
            yield shlex.split(line[1:]), accepted
            continue
        head, word, expressions = line.rpartition("RETURN ")
        for expression in expressions.split(" ; "):
            yield ["GRAPH.QUERY", "g", head + word + expression], accepted


def comparable(reply: bytes) -> bytes:
    reply = re.sub(rb"\$\d+\r\n(.*xecution time: )\d+\.\d{6}", rb"\1", reply)
    reply = re.sub(rb"Cached execution: [01]", b"Cached", reply)
    return re.sub(rb"\$\d+\r\n(-?\d+\.\d+(e[-+]\d+)?|-?\d+)(?=\r\n)", lambda number: b"$" + shortened(number[1]), reply)


def shortened(number: bytes) -> bytes:
    return b"%.15g" % float(number) if b"." in number and len(number) > 16 else number


def shown(raw: bytes) -> str:
    """An error, the rows of a query or else its counts, or the reply to another command."""
    reply: Any = read_reply(io.BytesIO(raw))
    if isinstance(reply, Error):
        return "-" + reply.decode()
    if b"Cached execution" in raw:
        reply = reply[1] if len(reply) == 3 else reply[0][:-2]
    return ascii(as_text(reply))


def compare(file: pathlib.Path, ports: list[int], protocol: int, is_compact: bool, faults: dict[str, str]) -> int:
    """Returns the number of commands."""
    with Exact(ports[0]) as us, Exact(ports[1]) as them:
        for client in (us, them):
            client.calls([["HELLO", protocol], ["FLUSHALL"]])
        for words, accepted in (found := [*cases(file)]):
            has_flag = is_compact and not accepted and words[0].endswith("QUERY") and len(words) > 2
            ours, theirs = (client.call(*words, *["--compact"] * has_flag) for client in (us, them))
            is_same = comparable(ours) == comparable(theirs)
            if (is_same or shown(ours) != accepted) if accepted else not is_same:
                both = [repr(raw) if shown(ours) == shown(theirs) else shown(raw) for raw in (ours, theirs)]
                faults.setdefault(
                    f"{file.name}: {' '.join(words)}", "\n    Shoal:    {:.900}\n    FalkorDB: {:.900}".format(*both)
                )
            if re.search(b"Indices|PENDING", theirs):
                wait_for_indexes(ports[1])
        return len(found)


def main() -> None:
    falkor, files = peers.falkor_command(), [file for file in FILES if file.stem in (sys.argv[1:] or [file.stem])]
    if not falkor:
        return
    faults: dict[str, str] = {}
    with Server(SERVER) as ours, Server(*falkor, "CMD_INFO", "no") as theirs, Cluster(3) as cluster:
        cluster.create(0)
        far, near = map(cluster.open_router, cluster.nodes[:2])
        count = 0
        for file in files:
            # The key is at the second node. A setting would reach it from another node only a moment later.
            router = near if "GRAPH.CONFIG SET" in file.read_text() else far
            ways = [(ours.port, protocol, is_compact) for protocol in (2, 3) for is_compact in (False, True)]
            for port, protocol, is_compact in (*ways, (router, 2, True), (router, 3, False)):
                count += compare(file, [port, theirs.port], protocol, is_compact, faults)
    for case, replies in faults.items():
        print(case + replies)
    check(count and not faults, f"{len(faults)} commands have other replies")
    print(f"{count} replies are those of FalkorDB, or differ as listed")


if __name__ == "__main__":
    main()
