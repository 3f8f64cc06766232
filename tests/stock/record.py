#!/usr/bin/env python3
"""Records what Redis Stack answers to random queries, for the test `recorded_queries_agree` in node/search/tests/recorded.rs.

usage: record.py FOLDER [SEED] [QUERIES]     (seed 1, and 5000 queries for each of two data sets, by default)

FOLDER gets two files with one JSON object on each line:

data.jsonl      {"data": N, "name": ..., "load": [[FT.CREATE as one string], [HSET or JSON.SET, ...], ...]}
answers.jsonl   {"data": N, "cmd": [...], "reply": ...}, or "error": true in the place of the reply

Replies are those of RESP2. Bytes that are no UTF-8 are written as {"hex": ...}.
"""

import argparse
import json
import random
import struct
from pathlib import Path

from harness import Error, Server, check, peers

DOCUMENTS = 30
WORDS = ["apple", "apples", "banana", "cherry", "city", "cold", "dog", "dogs", "drive", "forest", "lamp", "lemon", "music",
         "ocean", "peach", "quick", "quiet", "river", "run", "running", "table", "window"]
COLOURS = ["red", "green", "blue", "black", "white"]
FIELDS = {
    "title": "TEXT",
    "body": "TEXT",
    "colour": "TAG",
    "price": "NUMERIC",
    "stock": "NUMERIC",
    "v": "VECTOR FLAT 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2",
}
# More than there are documents: without SORTBY each server may return other documents first.
ALL = ["LIMIT", 0, 2 * DOCUMENTS]


class Draw:
    """Documents, and queries whose answers do not depend on the order of equal rows."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def documents(self):
        """No two have the same price, so that SORTBY has one right order."""
        r = self.random
        return [{"title": self.words(4), "body": self.words(9), "colour": r.choice(COLOURS), "price": price,
                 "stock": r.randrange(5), "v": self.vector()} for price in r.sample(range(100), DOCUMENTS)]

    def words(self, at_most):
        return " ".join(self.random.choices(WORDS, k=self.random.randint(1, at_most)))

    def vector(self):
        """Sums of squares of such numbers are exact in 32 bits."""
        return [self.random.randrange(-256, 256) / 8 for _ in range(3)]

    def term(self, is_negated):
        """These queries are not drawn, because Redis Stack 7.4 answers them otherwise than Shoal:

        - `"dog dog"` finds a single "dog" there.
        - `*dog` finds "dogs" there, by its stem.
        - `@title:dog cit*` looks for `cit*` in the title alone there. So a term with a field stands in parentheses.
        - `-(@title:dog)` may miss a document there that has "dog" in another field.
        """
        r = self.random
        word, other = r.sample(WORDS, 2)
        suffix = r.choice([long for long in WORDS if len(long) > 3])[-3:]
        in_field = word if is_negated else f"(@{r.choice(['title', 'body'])}:{word})"
        text = r.choice([word, word, in_field, f"{word[:3]}*", f"*{suffix}", f"%{word[:-1]}x%", f'"{word} {other}"'])
        return text if r.random() < 0.7 else self.filter()

    def filter(self):
        r = self.random
        colours, low = " | ".join(r.sample(COLOURS, r.randint(1, 2))), r.randrange(100)
        return r.choice([f"@colour:{{{colours}}}", f"@price:[{low} {low + r.randrange(50)}]", f"@price:[({low} +inf]",
                         f"@stock:[-inf {r.randrange(5)}]"])

    def query(self, depth=2, is_negated=False):
        if depth == 0 or self.random.random() < 0.3:
            return self.term(is_negated)
        form = self.random.choice(["({} {})", "({} | {})", "({} -({}))"])
        return form.format(self.query(depth - 1, is_negated), self.query(depth - 1, is_negated or "-" in form))

    def expression(self):
        r = self.random
        left, right = (r.choice(["@price", "@stock", str(r.randint(1, 9))]) for _ in range(2))
        arithmetic = f"{left} {r.choice(['+', '-', '*', '<', '>=', '==', '!='])} {right}"
        return r.choice([arithmetic, arithmetic, f"sqrt({left})", f"floor({left} / 7)", "upper(@colour)", "strlen(@colour)"])

    def command(self):
        r = self.random
        search, aggregate = ["FT.SEARCH", "index", self.query()], ["FT.AGGREGATE", "index", self.query()]
        loaded = [*aggregate, "LOAD", 4, "@__key", "@colour", "@price", "@stock"]
        order, near = r.choice(["ASC", "DESC"]), struct.pack("<3f", *self.vector())
        # The filter has no words: before KNN Redis Stack 7.4 does not look for their stems.
        nearest = f"({self.filter()})=>[KNN {DOCUMENTS} @v $near AS distance]"
        reducer = r.choice([["COUNT", 0], *([name, 1, "@price"] for name in ("SUM", "MIN", "MAX", "AVG", "COUNT_DISTINCT"))])
        return [*r.choice([
            [*search, *ALL],
            [*search, "RETURN", 2, "colour", "price", *ALL],
            [*search, "RETURN", 1, "price", "SORTBY", "price", order, "LIMIT", r.randrange(3), r.randint(1, 9)],
            ["FT.SEARCH", "index", nearest, "RETURN", 1, "distance", *ALL, "PARAMS", 2, "near", near],
            [*loaded, "APPLY", self.expression(), "AS", "result"],
            [*loaded, "FILTER", f"@price > {r.randrange(100)}", "SORTBY", 2, "@price", order, "MAX", r.randint(1, 9)],
            [*loaded, "GROUPBY", 1, r.choice(["@colour", "@stock"]), "REDUCE", *reducer, "AS", "result"],
        ]), "DIALECT", 2]


def load_commands(kind, documents):
    """The commands that make the index and write the documents, as hashes or as JSON."""
    schema = " ".join(f"$.{name} AS {name} {how}" if kind == "JSON" else f"{name} {how}" for name, how in FIELDS.items())
    commands = [[f"FT.CREATE index ON {kind} PREFIX 1 doc: SCHEMA {schema}"]]
    for number, document in enumerate(documents):
        if kind == "JSON":
            commands.append(["JSON.SET", f"doc:{number}", "$", json.dumps(document)])
        else:
            fields = {**document, "v": struct.pack("<3f", *document["v"])}
            commands.append(["HSET", f"doc:{number}", *(word for pair in fields.items() for word in pair)])
    return commands


def record(stack, load, commands):
    """Yields what a fresh Redis Stack answers to each command."""
    with Server(*stack) as server, server.client() as client:
        for words in (load[0][0].split(), *load[1:]):
            check(not isinstance(reply := client.call(*words), Error), f"{words}: {reply}")
        for command in commands:
            reply = client.call(*command)
            yield {"cmd": command, "error": True} if isinstance(reply, Error) else {"cmd": command, "reply": reply}


def text_or_hex(data):
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"hex": data.hex()}


def write_lines(path, objects):
    path.write_text("".join(json.dumps(one, default=text_or_hex, separators=(",", ":")) + "\n" for one in objects))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("seed", type=int, nargs="?", default=1)
    parser.add_argument("queries", type=int, nargs="?", default=5000)
    options = parser.parse_args()
    stack = peers.stack_command()
    if not stack:
        return
    draw, data, answers = Draw(options.seed), [], []
    for number, kind in enumerate(["HASH", "JSON"]):
        load = load_commands(kind, draw.documents())
        data.append({"data": number, "name": f"{kind}, seed {options.seed}", "load": load})
        commands = [draw.command() for _ in range(options.queries)]
        answers += [{"data": number, **answer} for answer in record(stack, load, commands)]
    options.folder.mkdir(parents=True, exist_ok=True)
    write_lines(options.folder / "data.jsonl", data)
    write_lines(options.folder / "answers.jsonl", answers)
    errors = sum("error" in answer for answer in answers)
    print(f"{len(answers)} answers are recorded in {options.folder}; {errors} of them are errors")


if __name__ == "__main__":
    main()
