#!/usr/bin/env python3
"""Shoal describes its commands in its own words.

The summaries of COMMAND DOCS and the descriptions in HELP replies are compared with those of Redis 8.8, Valkey 9.1 and the
modules of Redis Stack. A text fails if a peer has the same words, whatever their case and punctuation, or seven of them in a
row. Complexities and notes of history fail only if they are the same: anybody writes "where N is the number of".

The peers are asked each time, so none of their texts is kept here.

usage: own_words.py
"""

import itertools
import re
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass

from harness import SERVER, Client, Error, Server, check, peers
from harness.resp import Reply

RUN_WORDS = 7
PACKAGES = ("redis-server=8.8", "valkey-server=9.1")
MODULES = ("rejson.so", "redisearch.so", "redisbloom.so", "redistimeseries.so")
# DEBUG HELP needs the first. CLUSTER HELP needs the second, and the Lua debugger is asked without it.
MODES = (("--enable-debug-command", "yes"), ("--cluster-enabled", "yes"))
# Modules do not declare these as subcommands.
UNDECLARED_HELPS = ("JSON.DEBUG HELP", "FT.CONFIG HELP *")
# What is left of a line without its syntax: after an indent, a dash or a gap. A line that begins with a star names an option.
DESCRIPTION = re.compile(r"(?:^ +| - |  +)([^ *-].*)")

Words = tuple[str, ...]


@dataclass(frozen=True, order=True)
class Text:
    place: str
    wording: str
    may_share_run: bool = False

    def words(self) -> Words:
        return tuple(re.findall(r"[a-z0-9]+", self.wording.lower()))

    def runs(self) -> list[Words]:
        words = self.words()
        return [words[at : at + RUN_WORDS] for at in range(len(words) - RUN_WORDS + 1)]


def main() -> None:
    theirs = dict(texts_of_peers())
    ours = texts_of(SERVER)
    for server, texts in {"Shoal": ours, **theirs}.items():
        for kind in ("summary", "HELP"):
            check(any(kind in text.place for text in texts), f"{server} has given no {kind}")
    taken = dict(sorted(pair for peer, texts in theirs.items() for pair in shared(ours, peer, texts)))
    for text, why in taken.items():
        print(f"{text.place}: {text.wording!r} {why}")
    check(not taken, f"{len(taken)} of {len(ours)} texts are not in Shoal's own words")
    print(f"ok: {len(ours)} texts differ from those of {', '.join(theirs) or 'no peer'}")


def shared(ours: set[Text], peer: str, theirs: set[Text]) -> Iterator[tuple[Text, str]]:
    """Each of our texts that the peer has too, with the reason."""
    wholes = {text.words() for text in theirs}
    runs = {run for text in theirs for run in text.runs()}
    for text in ours:
        if text.words() in wholes:
            yield text, f"is also in {peer}"
        elif not text.may_share_run and (run := next((run for run in text.runs() if run in runs), None)):
            yield text, f"shares {' '.join(run)!r} with {peer}"


def texts_of_peers() -> Iterator[tuple[str, set[Text]]]:
    for package in PACKAGES:
        if program := peers.conda_server(package):
            # Only a Sentinel knows the commands of Sentinel, and it needs a file that it may write.
            with tempfile.NamedTemporaryFile(suffix=".conf") as file, Server(program, file.name, "--sentinel") as sentinel:
                yield package, texts_of(program) | set(texts_at(sentinel))
    if peers.stack_command():
        loads = [word for module in MODULES for word in ("--loadmodule", f"{peers.STACK}/{module}")]
        with Server("env", f"LD_LIBRARY_PATH={peers.STACK}", f"{peers.STACK}/redis-server", *loads) as stack:
            yield "Redis Stack", set(texts_at(stack))


def texts_of(program: str) -> set[Text]:
    with Server(program, *MODES[0]) as single, Server(program, *MODES[1]) as node:
        return {*texts_at(single), *texts_at(node), *debugger_help(single)}


def texts_at(server: Server) -> Iterator[Text]:
    with server.client(protocol=3) as client:
        docs = dict(commands(client.call("COMMAND", "DOCS")))
    for name, doc in docs.items():
        yield from documented(name, doc)
    # Redis does not declare the subcommands of DEBUG.
    helps = {"DEBUG HELP", *UNDECLARED_HELPS, *(name for name in docs if name.endswith(" HELP"))}
    with server.client() as client:
        for command in helps:
            yield from help_texts(client, command)


def commands(docs: Reply) -> Iterator[tuple[str, dict[Reply, Reply]]]:
    """Commands and subcommands, each with its name as it is typed."""
    assert isinstance(docs, dict), docs
    for name, doc in docs.items():
        assert isinstance(doc, dict), doc
        yield strings(name)[0].upper().replace("|", " "), doc
        yield from commands(doc.get(b"subcommands", {}))


def documented(name: str, doc: dict[Reply, Reply]) -> Iterator[Text]:
    for summary in strings(doc.get(b"summary")):
        if summary:
            yield Text(f"summary of {name}", summary)
    for field in ("complexity", "history"):
        for note in strings(doc.get(field.encode())):
            # A formula or a version alone has no wording.
            if re.search(r"[a-z]{4}", note):
                yield Text(f"{field} of {name}", note, may_share_run=True)


def help_texts(client: Client, command: str) -> Iterator[Text]:
    reply = client.call(*command.split())
    if isinstance(reply, Error):
        # The server lacks the command, or this mode does.
        return
    lines = strings(reply)
    yield from descriptions(command, lines)
    # FT.CONFIG HELP has a field in place of a line.
    yield from (Text(command, text) for field, text in itertools.pairwise(lines) if field == "Description" and text)


def debugger_help(server: Server) -> Iterator[Text]:
    with server.client() as client:
        client.call("SCRIPT", "DEBUG", "SYNC")
        client.call("EVAL", "return 1", 0)
        lines = strings(client.call("help"))
    check(len(lines) > 1, f"the debugger gives no help: {lines}")
    return descriptions("help of the Lua debugger", lines)


def descriptions(place: str, lines: list[str]) -> Iterator[Text]:
    """What a help says beside its syntax. A description that goes on in indented lines is one text."""
    parts: list[str] = []
    for line in [*lines, ""]:
        found = DESCRIPTION.search(line)
        if parts and not (found and line.startswith(" ")):
            yield Text(place, " ".join(parts))
            parts = []
        if found:
            parts.append(found[1])


def strings(reply: Reply) -> list[str]:
    """The strings of a reply, however deep in arrays they are."""
    if isinstance(reply, list):
        return [string for item in reply for string in strings(item)]
    return [reply.decode(errors="replace")] if isinstance(reply, bytes) else []


if __name__ == "__main__":
    main()
