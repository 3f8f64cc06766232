"""Reads the server's command table, and builds an ordinary call of a command with any choice of its options."""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from samples import SAMPLES

from harness import Server

# A command of these groups is called only if it has a key. The others are about the server, and some connect to other servers.
SERVER_GROUPS = ("server", "cluster", "connection", "pubsub", "transactions")
# These arguments say how often the next repeatable one follows.
COUNTS = ("numkeys", "numfields", "numids", "num-vertices", "numproperties")


@dataclass(frozen=True, eq=False)
class Argument:
    """As in COMMAND DOCS. Only a block and a oneof have parts."""

    name: str
    type: str
    token: str
    flags: list[str]
    parts: list[Argument]


# An optional argument or one alternative of a oneof, behind the arguments that contain it.
type Option = tuple[Argument, ...]


@dataclass(frozen=True)
class Command:
    name: str
    group: str
    flags: list[str]
    arguments: list[Argument]


@dataclass(frozen=True)
class Word:
    text: str
    type: str
    # None in a call that is written out.
    argument: Argument | None = None


@dataclass(frozen=True)
class Repeat:
    """The words from `start` to `end` may repeat. Each time the word at `count_at` grows by `step`."""

    start: int
    end: int
    count_at: int | None
    step: int


@dataclass
class Call:
    words: list[Word] = field(default_factory=list)
    repeats: list[Repeat] = field(default_factory=list)
    used: set[Argument] = field(default_factory=set)

    def texts(self) -> list[str]:
        return [word.text for word in self.words]


def read_table(server: Server) -> list[Command]:
    """The commands and subcommands that work on keys, indexes or scripts, by name."""
    with server.connect() as client:
        client.call("HELLO", 3)
        infos: Any = client.call("COMMAND")
        docs: Any = client.call("COMMAND", "DOCS")
    flags = {entry[0].lower(): entry[2] for info in infos for entry in info[9] or [info]}
    leaves = {name.lower(): leaf for top, doc in docs.items() for name, leaf in (doc.get("subcommands") or {top: doc}).items()}
    commands = [Command(name, doc["group"], flags[name], _arguments(doc)) for name, doc in sorted(leaves.items())]
    return [command for command in commands if command.group not in SERVER_GROUPS or _has_key(command.arguments)]


def _arguments(doc: Any) -> list[Argument]:
    parts = doc.get("arguments", [])
    return [
        Argument(part["name"], part["type"], part.get("token", ""), part.get("flags", []), _arguments(part)) for part in parts
    ]


def _has_key(arguments: list[Argument]) -> bool:
    return any(argument.type == "key" or _has_key(argument.parts) for argument in arguments)


def options_of(arguments: list[Argument], outer: Option = ()) -> Iterator[Option]:
    for argument in arguments:
        if "optional" in argument.flags or (outer and outer[-1].type == "oneof"):
            yield (*outer, argument)
        yield from options_of(argument.parts, (*outer, argument))


def call_of(command: Command, chosen: Option) -> Call:
    """The call with the required and the chosen arguments. A oneof takes its first alternative unless another is chosen."""
    call = Call([Word(text, "token") for text in command.name.upper().split("|")])
    counts: list[int] = []

    def add(argument: Argument) -> None:
        call.used.add(argument)
        start = len(call.words)
        if argument.token:
            call.words.append(Word(argument.token, "token"))
            start += "multiple_token" not in argument.flags
        count_at = counts.pop() if counts and "multiple" in argument.flags else None
        if argument.type == "oneof":
            add(next((part for part in chosen if part in argument.parts), argument.parts[0]))
        elif argument.type == "block":
            add_all(argument.parts)
        elif argument.type != "pure-token":
            counts.extend([len(call.words)] * (argument.name in COUNTS))
            call.words += [Word(text, argument.type, argument) for text in _sample(command, chosen, argument)]
        if "multiple" in argument.flags:
            call.repeats.append(Repeat(start, len(call.words), count_at, 1))

    def add_all(arguments: list[Argument]) -> None:
        for argument in arguments:
            if "optional" not in argument.flags or argument in chosen:
                add(argument)

    add_all(command.arguments)
    return call


def _sample(command: Command, chosen: Option, argument: Argument) -> list[str]:
    scopes = [*(part.token for part in chosen if part.token), command.name, command.group]
    names = [*(f"{scope} {argument.name}" for scope in scopes), argument.name, argument.type]
    return shlex.split(next(SAMPLES[name] for name in names if name in SAMPLES))


def written_call(line: str) -> Call:
    """A call from a line. Words between `<` and `>` may repeat, and a `#` before a number says that it counts them."""
    call, start, count_at = Call(), 0, None
    for text in shlex.split(line):
        if text == "<":
            start = len(call.words)
        elif text == ">":
            call.repeats.append(Repeat(start, len(call.words), count_at, len(call.words) - start))
            count_at = None
        elif text.startswith("#"):
            count_at = len(call.words)
            call.words.append(Word(text[1:], "integer"))
        else:
            call.words.append(Word(text, "token" if text.isupper() else "integer" if text.isdigit() else "string"))
    return call
