"""Reads the files in stories/, and turns a story into commands.

A line `[name] weight` begins a story. The lines before the first one run once. A command has words as in a shell:

    @name        a key of this run of the story. It is missing when the run begins. `@@` stands for `@` itself.
    $name        a drawn word: see `Run.word`. It may be part of a longer word.
    $sha:name    the digest of scripts/name.lua, and `$lua:name` its text
    ... words    the words, once for each element of the run. `$i` counts them from 1, and `$size` is their number.
    ... | words  the whole command so often
"""

import hashlib
import random
import re
import shlex
import struct
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).resolve().parent
SCRIPTS = {path.stem: path.read_text() for path in sorted(HERE.glob("scripts/*.lua"))}
DIGESTS = {name: hashlib.sha1(text.encode()).hexdigest() for name, text in SCRIPTS.items()}
# Most collections are small. The last two sizes are beyond the compact encodings.
SIZES = (2, 3, 5, 5, 8, 12, 12, 30, 30, 70, 200, 700)
VALUE_BYTES = (3, 8, 16, 16, 30, 30, 64, 100, 100, 250, 600, 1100, 4000)
SYLLABLES = ("an", "ber", "co", "dle", "en", "fish", "ga", "ing", "lo", "mar", "ne", "or", "pe", "ri", "son", "tion")
VARIABLE = re.compile(r"\$([a-z]+)(?::([a-z]+))?")
DIMENSIONS = 48

Command = list[str | bytes]


@dataclass
class Story:
    weight: int
    lines: list[list[str]] = field(default_factory=list)


@dataclass
class Book:
    setup: Story
    stories: list[Story]

    @staticmethod
    def read(name: str) -> "Book":
        stories = [Story(0)]
        for line in (HERE / "stories" / f"{name}.txt").read_text().splitlines():
            if heading := re.fullmatch(r"\[.+\] (\d+)", line):
                stories.append(Story(int(heading[1])))
            elif line and not line.startswith("#"):
                stories[-1].lines.append(shlex.split(line))
        return Book(stories[0], stories[1:])


class Run:
    """One run of a story, whose keys begin with `prefix`."""

    def __init__(self, draw: random.Random, prefix: str) -> None:
        self.draw, self.prefix, self.size, self.counter = draw, prefix, draw.choice(SIZES), 0

    def commands(self, story: Story) -> list[Command]:
        keys = dict.fromkeys(word for line in story.lines for word in line if re.fullmatch(r"@\w+", word))
        commands = [self.expand([self.draw.choice(("DEL", "UNLINK")), *keys])] if keys else []
        for line in story.lines:
            if line[:2] == ["...", "|"]:
                commands += self.repeat(line[2:])
            elif "..." in line:
                at = line.index("...")
                commands.append(self.expand(line[:at]) + [word for part in self.repeat(line[at + 1 :]) for word in part])
            else:
                commands.append(self.expand(line))
        return commands

    def repeat(self, words: list[str]) -> list[Command]:
        parts = []
        for number in range(self.size):
            self.counter = number + 1
            parts.append(self.expand(words))
        return parts

    def expand(self, words: list[str]) -> Command:
        command: Command = []
        for word in words:
            if word == "$vector":
                command.append(struct.pack(f"{DIMENSIONS}f", *(self.draw.random() - 0.5 for _ in range(DIMENSIONS))))
                continue
            text = VARIABLE.sub(lambda found: self.word(found[1], found[2]), word) if "$" in word else word
            command.append(self.prefix + text[1:] if re.fullmatch(r"@[\w:$]+", word) else text.replace("@@", "@"))
        return command

    def word(self, name: str, script: str | None) -> str:
        draw = self.draw
        match name:
            case "i":
                return str(self.counter)
            case "size":
                return str(self.size)
            case "some":
                return str(draw.randint(1, self.size))
            case "number":
                return str(draw.randrange(10 ** draw.randint(1, 7)))
            case "fraction":
                return f"{draw.uniform(1, 80):.{draw.randint(1, 6)}f}"
            case "time":
                return str(1_800_000_000_000 + draw.randrange(10**6))
            case "word":
                return "".join(draw.choices(SYLLABLES, k=draw.randint(2, 3)))
            case "words":
                return " ".join(self.word("word", None) for _ in range(draw.randint(3, 30)))
            case "id":
                return draw.randbytes(16).hex()
            case "value":
                return draw.randbytes(draw.choice(VALUE_BYTES) // 2).hex()
            case "large":
                return draw.randbytes(100).hex() * draw.choice((40, 100, 600))
            case "prefix":
                return self.prefix
            case "sha" if script:
                return DIGESTS[script]
            case "lua" if script:
                return SCRIPTS[script]
        # Parameters of queries look the same.
        return f"${name}"
