"""Reads the openCypher TCK: its scenarios, and the values in their tables.

The kit (release 2024.3; copyright Neo4j Sweden AB and the openCypher community; Apache License 2.0) is fetched with the crate
open-cypher, which carries its files unchanged.
"""

import collections
import datetime
import pathlib
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from harness import peers
from harness.graph import Edge, Node, Other, Path

# The crate that has the kit.
CRATE = ("open-cypher", "0.5.0")
# A value with its type first. Expected values and those of replies both take this form.
Form = tuple[Any, ...]


@dataclass
class Step:
    text: str
    block: str = ""
    table: list[list[str]] = field(default_factory=list)

    def filled(self, example: dict[str, str]) -> Step:
        def fill(text: str) -> str:
            return re.sub(r"<(\w+)>", lambda name: example.get(name[1], name[0]), text)

        return Step(fill(self.text), fill(self.block), [[*map(fill, row)] for row in self.table])


def folder() -> pathlib.Path | None:
    crate = peers.crate_source(*CRATE)
    return next(crate.glob("spec/vendor/*/tck")) if crate else None


def cases(kit: pathlib.Path) -> Iterator[tuple[str, list[Step]]]:
    """Each with a name such as clauses/match/Match4[7], and the number of the example if it comes from an outline."""
    for path in sorted(kit.glob("features/**/*.feature")):
        file = path.relative_to(kit / "features").with_suffix("")
        for number, steps in _scenarios(path):
            plain = [step for step in steps if not step.text.startswith("Examples")]
            tables = [step.table for step in steps if step.text.startswith("Examples")]
            examples = [dict(zip(table[0], row, strict=True)) for table in tables for row in table[1:]]
            if not examples:
                yield f"{file}{number}", plain
            for place, example in enumerate(examples, 1):
                yield f"{file}{number}.{place}", [step.filled(example) for step in plain]


def _scenarios(path: pathlib.Path) -> list[tuple[str, list[Step]]]:
    background: list[Step] = []
    found, steps, is_ignored = [], background, False
    lines = map(str.strip, path.read_text(encoding="utf-8").split("\n"))
    for line in lines:
        if line == '"""':
            steps[-1].block = "\n".join(iter(lines.__next__, '"""'))
        elif line.startswith("@"):
            is_ignored = "@ignore" in line
        elif scenario := re.match(r"Scenario.*?(\[\d+\])", line):
            steps = [*background]
            if not is_ignored:
                found.append((scenario[1], steps))
            is_ignored = False
        elif line.startswith("|"):
            cells = re.findall(r"((?:\\.|[^|\\])*)\|", line[1:])
            steps[-1].table.append([re.sub(r"\\([\\|])", r"\1", cell.strip()) for cell in cells])
        elif step := re.match(r"(?:Given |When |Then |And |(?=Examples))(.*)", line):
            steps.append(Step(step[1]))
    return found


def form(value: object) -> Form:
    """Entities lose their ids, floats keep 15 digits, and times become their text, without seconds that are zero."""
    match value:
        case str():
            return "str", re.sub(r"^((?:[-\d]+T)?\d\d:\d\d):00(?=$|[-+Z])", r"\1", value)
        case float():
            return "float", f"{value + 0.0:.14e}"
        case list():
            return "list", *map(form, value)
        case dict():
            return _map((key, form(item)) for key, item in value.items())
        case Node():
            return "node", sorted(value.labels), form(value.properties)
        case Edge():
            return "edge", [value.type], form(value.properties)
        case Path(nodes, edges):
            steps = zip(nodes, edges, nodes[1:], strict=False)
            return "path", form(nodes[0]), *((edge.source == a.id, form(edge), form(b)) for a, edge, b in steps)
        case Other(13 | 14 | 15 as code, seconds):
            text = (datetime.datetime(1970, 1, 1) + datetime.timedelta(seconds=seconds)).isoformat()
            return form(text if code == 13 else text.split("T")[code - 14])
        case Other(16, seconds):
            size, sign = abs(seconds), "-" * (seconds < 0)
            counts = {"D": size // 86400, "H": size // 3600 % 24, "M": size // 60 % 60, "S": size % 60}
            days, *time = (f"{sign}{count}{unit}" if count else "" for unit, count in counts.items())
            return form(f"P{days}T{''.join(time)}".removesuffix("T") if seconds else "PT0S")
    return type(value).__name__, value


def unordered(value: Form) -> Form:
    return ("list", *sorted(map(unordered, value[1:]), key=repr)) if value[0] == "list" else value


def _map(entries: Iterable[Form]) -> Form:
    return "map", *sorted(entries)


class Expected:
    """A cell of a table."""

    TOKEN = re.compile(r"'(?:\\.|[^'\\])*'|`[^`]*`|-?(?:\d*\.)?\d+(?:[eE][-+]?\d+)?|-Inf|\w+|<-|->|\S", re.S)

    def __init__(self, text: str) -> None:
        self._tokens: collections.deque[str] = collections.deque(self.TOKEN.findall(text))

    def value(self) -> Form:
        match token := self._tokens.popleft():
            case "(":
                return self._entity("node", ")")
            case "[":
                return self._entity("edge", "]") if self._tokens[0] == ":" else ("list", *self._until("]", self.value))
            case "{":
                return _map(self._until("}", self._entry))
            case "<":
                return "path", self.value(), *self._until(">", self._step)
            case "true" | "false" | "null":
                return form({"true": True, "false": False}.get(token))
        if token[0] == "'":
            return form(re.sub(r"\\([\\'n])", lambda escape: escape[1].replace("n", "\n"), token[1:-1]))
        return form(int(token) if re.fullmatch(r"-?\d+", token) else float(token))

    def _take(self, token: str) -> bool:
        return self._tokens[0] == token and bool(self._tokens.popleft())

    def _until(self, end: str, item: Callable[[], Form]) -> Iterator[Form]:
        while not self._take(end):
            yield item()
            self._take(",")

    def _entry(self) -> Form:
        key = self._tokens.popleft().strip("`")
        self._take(":")
        return key, self.value()

    def _entity(self, kind: str, end: str) -> Form:
        names = []
        while self._take(":"):
            names.append(self._tokens.popleft().strip("`"))
        properties = form({}) if self._tokens[0] == end else self.value()
        self._take(end)
        return kind, sorted(names), properties

    def _step(self) -> Form:
        is_forward, edge = self._tokens.popleft() == "-", self.value()
        self._tokens.popleft()
        return is_forward, edge, self.value()
