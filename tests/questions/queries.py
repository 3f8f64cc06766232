"""Draws the text of a query in one of the dialects, with its parameters."""

import re

from draw import NUMBERS, PLACES, STOP_WORDS, TAGS, WORDS, Draw
from indexes import Index

from harness.resp import Word

# Each means the same words whether stems count as words or not. The peer counts them, and Shoal does not.
PATTERNS = {
    "prefix": ("b*", "bi*", "bike*", "ru*", "Runn*", "wal*", "har*", "caf*", "20*", "st*", "zz*"),
    "suffix": ("*k", "*nut", "*ing", "*NER", "*our", "*kes", "*ak", "*52"),
    "infix": ("*e*", "*arb*", "*aln*", "*ikin*", "*ist*", "*02*"),
    "fuzzy": ("%bake%", "%walnot%", "%%walnot%%", "%Runing%", "%cafe%", "%harbor%", "%%%christofer%%%"),
    "wildcard": ("w'w*t'", "w'?ak'", "w'bik*'", "w'ru??ing'", "w'har*r'", "w'red'"),
}
TAG_PATTERNS = ("r*", "re*", "Re*", "bl*", "AC*", "caf*", "*ue", "*ME", "*wood", "*ed*", "*ee*")


class Query:
    """`traits` names what it uses. `distance` is the name under which it yields the distance of a vector."""

    def __init__(self, draw: Draw, index: Index, depth: int) -> None:
        self.draw, self.index = draw, index
        self.dialect = draw.one(1, 1, 2, 2, 2, 3, 3, 4)
        self.parameters: list[Word] = []
        self.has_bar = False
        self.tags: list[str] = []
        self.words: list[str] = []
        self.traits: set[str] = set()
        self.distance: str | None = None
        self.text = "*" if depth < 0 else self._part(depth, is_text=False)
        if self.dialect > 1 and draw.chance(0.08):
            self.text = self._nearest() if draw.chance(0.7) else self._within()

    def options(self) -> list[Word]:
        parameters: list[Word] = ["PARAMS", len(self.parameters), *self.parameters] if self.parameters else []
        # The peer does not stem the words in the filter of KNN.
        return [*parameters, *["VERBATIM"] * ("nearest" in self.traits), "DIALECT", self.dialect]

    def uses_vectors(self) -> bool:
        return not self.traits.isdisjoint(("nearest", "within"))

    def _named(self, value: Word) -> str:
        name = f"p{len(self.parameters) // 2}"
        self.parameters += [name, value]
        return "$" + name

    def _value(self, value: Word) -> str:
        """The value itself, or now and then a parameter."""
        return self._named(value) if self.dialect > 1 and self.draw.chance(0.12) else str(value)

    def _kind(self, *kinds: str) -> str:
        kind = self.draw.choice(kinds)
        self.traits.add(kind)
        return kind

    def _part(self, depth: int, is_text: bool) -> str:
        draw = self.draw
        if depth == 0:
            return self._words() if is_text or draw.chance(0.6) else self._filter()

        def inner(is_text: bool = is_text) -> str:
            below = draw.randrange(depth)
            text = self._part(below, is_text)
            # See `_alternatives`.
            is_chain = self.dialect > 1 and below and "|" in text and (text.count("|") > 1 or self.has_bar)
            self.has_bar |= "|" in text
            return f"({text})" if is_chain or draw.chance(0.7 if below else 0.05) else text

        match self._kind("and", "and", "and", "or", "or", "not", "optional", "attributes", *(() if is_text else ("field",) * 2)):
            case "and":
                return " ".join([inner(), *(self._apart(inner()) for _ in range(draw.one(1, 1, 2)))])
            case "or":
                return self._alternatives([inner() for _ in range(draw.one(2, 2, 3))])
            case "not":
                return "-" + inner()
            case "optional":
                return f"{inner()} ~{inner()}"
            case "field":
                return f"@{draw.one('t1', 't2', 't1|t2')}:{inner(True)}"
        return f"({self._part(depth - 1, is_text)})=>{{{self._attributes()}}}"

    def _alternatives(self, parts: list[str]) -> str:
        """The peer refuses `|` behind tags or a parameter, and before a field that follows two alternatives of words."""
        unclear = r"(}|\$p\d+)$" + r"|\|" * (self.dialect > 1)
        parts = [f"({part})" if re.search(unclear, part) else part for part in parts]
        if self.dialect > 1 and len(parts) > 2 and "@" in parts[2]:
            parts[:2] = [f"({parts[0]}|{parts[1]})"]
        return self.draw.one("|", " | ").join(parts)

    def _apart(self, text: str) -> str:
        """From dialect 2 on the peer joins a number, a pattern or a parameter to the part before it, against its manual."""
        return f"({text})" if self.dialect > 1 and re.match(r"-?\d|[$%*]|w'|\w+\*|ismissing", text) else text

    def _attributes(self) -> str:
        values = {"weight": ("2", "0.5"), "slop": ("0", "1", "3"), "inorder": ("true", "false"), "phonetic": ("true", "false")}
        names = sorted({self._kind("weight", "weight", "slop", *values) for _ in range(self.draw.one(1, 2))})
        return "; ".join(f"${name}: {self._value(self.draw.choice(values[name]))}" for name in names)

    def _word(self) -> str:
        self.words.append(self.draw.choice(WORDS + WORDS[:6] * 3))
        return self.words[-1]

    def _words(self) -> str:
        draw = self.draw
        match self._kind(*("word",) * 14, "phrase", "phrase", "pattern", "pattern", "pattern", "stop word", "odd word"):
            case "word":
                return self._value(self._word())
            case "phrase":
                return '"' + " ".join(draw.some(WORDS[: draw.one(6, -1)], 1, 2)) + '"'
            case "pattern":
                return self._pattern(draw.choice(PATTERNS[draw.choice(["prefix", *PATTERNS][: 6 if self.dialect > 1 else 5])]))
            case "stop word":
                return draw.choice(STOP_WORDS)
        return draw.one("OAK", "absent", "-12", "oak,elm", "oak-elm", *(('""', "''") if self.dialect > 1 else ()))

    def _pattern(self, pattern: str) -> str:
        self.traits.add("pattern")
        letters = pattern[2:-1] if pattern.startswith("w'") else pattern.strip("*%")
        return pattern.replace(letters, self._value(letters))

    def _filter(self) -> str:
        draw = self.draw
        later = ("comparison", "missing", "shape") if self.dialect > 1 else ()
        match self._kind(*("tags",) * 4, *("range",) * 3, "circle", *later):
            case "tags":
                return (
                    f"@{draw.one('g1', 'g2')}:{{{draw.one('|', ' | ').join(self._tag() for _ in range(draw.one(1, 1, 2, 3)))}}}"
                )
            case "range":
                low, high = sorted(draw.choices(NUMBERS, k=2), reverse=draw.chance(0.03))
                ends = [self._bound(low, "-inf"), self._bound(high, draw.one("+inf", "inf"))]
                return f"@{draw.one('n1', 'n2')}:[{self._value(low) if later and draw.chance(0.1) else ' '.join(ends)}]"
            case "comparison":
                return (
                    f"@{draw.one('n1', 'n2')}{draw.one('==', '!=', '<', '<=', ' > ', '>=')}{self._value(draw.choice(NUMBERS))} "
                )
            case "circle":
                circle: list[Word] = [*draw.choice(PLACES), draw.one(5, 400, 1000), draw.one("m", "km", "KM", "mi", "ft")]
                return f"@at:[{' '.join(map(self._value, circle))}]"
            case "shape":
                return f"@sh:[{draw.one('WITHIN', 'CONTAINS', 'intersects', 'DISJOINT')} {self._named(draw.shape(0.4))}]"
        names = [one.name for one in self.index.fields.values() if one.has("INDEXMISSING")]
        return f"ismissing(@{draw.choice([*names * 3, 'n1'])})"

    def _bound(self, number: float, endless: str) -> str:
        return self._value(endless) if self.draw.chance(0.2) else self.draw.one("", "", "(") + self._value(number)

    def _tag(self) -> str:
        draw = self.draw
        tag = draw.choice(TAGS)
        if draw.chance(0.15):
            return self._pattern(draw.choice(TAG_PATTERNS + ("w'?ed'", "w'r*d'", "w'AC*'") * (self.dialect > 1)))
        self.tags.append(tag.lower())
        if self.dialect > 1 and draw.chance(0.3):
            return self._named(tag) if draw.chance(0.5) else draw.one(f'"{tag}"', f'"{tag}"', '""', "''")
        return self._value(re.sub(draw.one("[-@. ]", "[-@.]"), lambda found: "\\" + found[0], tag))

    def _nearest(self) -> str:
        draw = self.draw
        self.traits.add("nearest")
        head = f"KNN {self._value(draw.one(0, 1, 3, 5, 20))} @ve {self._named(self.index.blob())}"
        head += "".join(draw.maybe(0.1, draw.one(" EF_RUNTIME 60", " HYBRID_POLICY ADHOC_BF", " BATCH_SIZE 30")))
        tail = draw.one("]", " AS far]", "]=>{$yield_distance_as: far}")
        self.distance = "far" if "far" in tail else "__ve_score"
        return f"{self.text if self.text == '*' else f'({self.text})'}=>[{head}{tail}"

    def _within(self) -> str:
        self.traits.add("within")
        text = f"@ve:[VECTOR_RANGE {self._value(self.draw.one(0.3, 1.1, 20.1))} {self._named(self.index.blob())}]"
        if self.draw.chance(0.6):
            text, self.distance = text + "=>{$yield_distance_as: far}", "far"
        return text if self.text == "*" else f"({self.text}){self.draw.one(' ', ' ', '|')}{text}"
