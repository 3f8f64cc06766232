"""Draws an index over hashes or JSON, and its documents."""

import json
import struct
from dataclasses import dataclass, field

from draw import NUMBERS, PLACES, STOP_WORDS, TAGS, WORDS, Draw

from harness.resp import Word

DOCUMENTS = 14
DIMENSIONS = 3
# Each document has another `id`, so sorting by it leaves no ties.
KINDS = {"t1": "TEXT", "t2": "TEXT", "g1": "TAG", "g2": "TAG", "n1": "NUMERIC", "n2": "NUMERIC", "id": "NUMERIC"}
KINDS |= {"at": "GEO", "sh": "GEOSHAPE", "ve": "VECTOR"}
# Each holds or not for any document. Where a filter fails, the peer indexes a key that is written, and not one that was there.
FILTERS = ["@id>20", "@id%2==0", "startswith(@__key,'d:0')", "exists(@n1)", "exists(@g2)", "!exists(@g1)||@g1!='42'"]


@dataclass
class Field:
    name: str
    kind: str
    # Its name in the documents, and in FT.CREATE.
    member: str
    path: str
    is_array: bool
    has_gaps: bool
    options: list[Word] = field(default_factory=list)

    def has(self, option: str) -> bool:
        return option in self.options

    def words(self) -> list[Word]:
        return [self.path, *(("AS", self.name) if self.path != self.name else ()), self.kind, *self.options]


class Index:
    def __init__(self, draw: Draw) -> None:
        self.draw = draw
        self.is_json = draw.chance(0.5)
        self.options = self._options()
        # The peer looks for suffixes only in the fields of text that have WITHSUFFIXTRIE, if one has it.
        self.suffixes = draw.maybe(0.15, "WITHSUFFIXTRIE")
        self.fields = {name: self._field(name, kind) for name, kind in KINDS.items()}
        self.synonyms = draw.maybe(0.15, "oak", "elm", "walnut")
        self.free_ids = draw.sample(range(99), 99)
        self.documents = {f"d:{at:02}": self._document() for at in range(DOCUMENTS)}
        self.is_changed = False

    def has(self, option: str) -> bool:
        return option in self.options

    def definition(self, name: str, fields: list[str]) -> list[Word]:
        return ["FT.CREATE", name, *self.options, "SCHEMA", *(word for one in fields for word in self.fields[one].words())]

    def commands(self) -> list[list[Word]]:
        """Those that make the index and its documents."""
        commands = [self.definition("i", [*KINDS])]
        if self.synonyms:
            commands.append(["FT.SYNUPDATE", "i", "trees", "SKIPINITIALSCAN", *self.synonyms])
        commands.append(["FT.DICTADD", "names", "Harbours", "oaks", "tile"])
        return commands + [self._write(key, document) for key, document in self.documents.items()]

    def _write(self, key: str, document: dict[str, object]) -> list[Word]:
        pairs = [word if isinstance(word, bytes) else str(word) for pair in document.items() for word in pair]
        return ["JSON.SET", key, "$", json.dumps(document)] if self.is_json else ["HSET", key, *pairs]

    def change(self) -> list[Word]:
        """Changes a document, and returns the command that does so."""
        draw, documents, self.is_changed = self.draw, self.documents, True
        key, new_key = draw.choice([*documents]), f"d:{draw.one('0', '1')}x{self.free_ids.pop()}"
        one = self.fields[draw.choice([name for name in KINDS if name != "id"])]
        match draw.one("set", "set", "set", "unset", "add", "rename", "delete"):
            case "unset" if one.has_gaps:
                documents[key].pop(one.member, None)
                # JSON.DEL of the peer changes the order of the other members.
                return self._write(key, documents[key]) if self.is_json else ["HDEL", key, one.member]
            case "add":
                documents[new_key] = self._document()
                return self._write(new_key, documents[new_key])
            # The peer does not try a filter again for the new name.
            case "rename" if not self.has("FILTER"):
                documents[new_key] = documents.pop(key)
                return ["RENAME", key, new_key]
            case "delete":
                del documents[key]
                return [*draw.one(["DEL", key], ["SET", key, "text"], ["PEXPIREAT", key, "1"])]
        documents[key][one.member] = value = [self._value(one)] if one.is_array else self._value(one)
        return ["JSON.SET", key, f"$.{one.member}", json.dumps(value)] if self.is_json else self._write(key, {one.member: value})

    def vector(self) -> list[float]:
        """Numbers that all types of vectors hold exactly."""
        return [self.draw.randint(1, 120) / self.draw.one(32, -32) for _ in range(DIMENSIONS)]

    def blob(self) -> bytes:
        vectors = self.fields["ve"]
        if vectors.has("BFLOAT16"):
            return b"".join(struct.pack("<f", number)[2:] for number in self.vector())
        letter = "d" if vectors.has("FLOAT64") else "e" if vectors.has("FLOAT16") else "f"
        return struct.pack(f"<{DIMENSIONS}{letter}", *self.vector())

    def _options(self) -> list[Word]:
        draw, root = self.draw, "$." if self.is_json else ""
        options: list[Word] = ["ON", "JSON" if self.is_json else "HASH"]
        options += draw.maybe(0.3, "PREFIX", "1", draw.one("d:", "d:0"))
        options += draw.maybe(0.1, "FILTER", draw.choice(FILTERS))
        options += draw.maybe(0.1, "LANGUAGE", draw.one("german", "french"))
        options += draw.maybe(0.1, "LANGUAGE_FIELD", root + "lang")
        options += draw.maybe(0.1, "SCORE", "0.5") + draw.maybe(0.1, "SCORE_FIELD", root + "rank")
        options += draw.maybe(0 if self.is_json else 0.1, "PAYLOAD_FIELD", "note")
        options += draw.maybe(0.15, "STOPWORDS", *draw.one(["0"], ["2", "of", "THE"]))
        return options + draw.maybe(0.2, draw.one("MAXTEXTFIELDS", "NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS"))

    def _field(self, name: str, kind: str) -> Field:
        draw = self.draw
        member = name + "_raw" if draw.chance(0.15) else name
        is_array = self.is_json and name in ("t2", "g2", "n2", "at") and draw.chance(0.6)
        path = f"$.{member}{draw.one('', '[*]') if is_array else ''}" if self.is_json else member
        options = self._options_of(kind) + draw.maybe(0.3 if kind in ("TEXT", "TAG") else 0, "INDEXEMPTY")
        options += draw.maybe(0.3, "INDEXMISSING")
        if kind not in ("VECTOR", "GEOSHAPE") and draw.chance(0.4):
            options += ["SORTABLE", *draw.maybe(0.3, "UNF"), *draw.maybe(0 if "INDEXMISSING" in options else 0.1, "NOINDEX")]
        return Field(name, kind, member, path, is_array, name != "id" and draw.chance(0.4), list(options))

    def _options_of(self, kind: str) -> list[str]:
        draw = self.draw
        match kind:
            case "TEXT":
                options = draw.maybe(0.15, "NOSTEM") + draw.maybe(0.3, "WEIGHT", draw.one("2", "5", "0.5", "2.5"))
                return options + draw.maybe(0.15, "PHONETIC", "dm:en") + self.suffixes
            case "TAG":
                options = draw.maybe(0.3, "SEPARATOR", draw.one(",", ";"))
                return options + draw.maybe(0.25, "CASESENSITIVE") + draw.maybe(0.15, "WITHSUFFIXTRIE")
            case "GEOSHAPE":
                return draw.maybe(0.8, draw.one("FLAT", "SPHERICAL"))
            case "VECTOR":
                element = draw.one("FLOAT32", "FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16")
                metric = draw.one("L2", "IP", *(() if "16" in element else ("COSINE",)))
                graph = draw.one(["FLAT", "6"], ["HNSW", "8", "EF_RUNTIME", "50"])
                return [*graph, "TYPE", element, "DIM", str(DIMENSIONS), "DISTANCE_METRIC", metric]
        return []

    def _document(self) -> dict[str, object]:
        draw = self.draw
        document: dict[str, object] = {"note": draw.one("ab", "Ac", "7")}
        if self.has("LANGUAGE_FIELD") and draw.chance(0.6):
            document["lang"] = draw.one("german", "english")
        if self.has("SCORE_FIELD") and draw.chance(0.6):
            document["rank"] = draw.one(0.25, 0.75, 1)
        for one in self.fields.values():
            if one.name == "id":
                document[one.member] = self.free_ids.pop()
            # The peer indexes a part of a document with a wrong shape, and none with an empty array in a sortable field.
            elif one.has_gaps and one.kind != "GEOSHAPE" and draw.chance(0.03):
                odd: list[object] = [None, True, 5, "odd", {"a": 1}, None if one.has("SORTABLE") else []]
                document[one.member] = draw.choice(odd if self.is_json else ["", "odd"])
            elif not (one.has_gaps and draw.chance(0.25)):
                values = [self._value(one) for _ in range(draw.randint(1, 3))]
                document[one.member] = values if one.is_array else values[0]
        return document

    def _value(self, of: Field) -> object:
        draw = self.draw
        match of.kind:
            case "TEXT" | "TAG" if draw.chance(0.06):
                return ""
            case "TEXT":
                words = draw.choices(WORDS + WORDS[:6] * 3 + STOP_WORDS, k=draw.one(1, 2, 4, 7))
                # The peer gives a short word the sound of the word before it.
                words = ["tide" if len(word) < 3 and of.has("PHONETIC") else word for word in words]
                return "".join(word + draw.one(" ", " ", " ", " ", ", ", ". ", "-") for word in words[1:]) + words[0]
            case "TAG":
                return draw.one(",", ", ", ";").join(draw.some(TAGS, 1, draw.one(1, 3)))
            case "NUMERIC":
                return draw.choice(NUMBERS)
            case "GEO":
                return draw.one(",", ",", ", ", " ").join(map(str, draw.choice(PLACES)))
            case "GEOSHAPE":
                return draw.shape()
        return self.vector() if self.is_json else self.blob()
