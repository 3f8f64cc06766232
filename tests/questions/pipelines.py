"""Draws the steps of FT.AGGREGATE in any order. Rows are cut off only where their order is defined."""

from expressions import Expressions
from indexes import DOCUMENTS
from queries import Query

from harness.resp import Word

TYPES = {"TEXT": "text", "TAG": "text", "NUMERIC": "number", "GEO": "place"}


class Pipeline:
    def __init__(self, query: Query, is_ordered: bool) -> None:
        """`is_ordered`: documents come in a defined order."""
        draw, index = query.draw, query.index
        self.draw, self.index, self.traits, self.is_ordered = draw, index, query.traits, is_ordered
        self.words: list[Word] = []
        self.fields = {one.name: TYPES[one.kind] for one in index.fields.values() if one.kind in TYPES}
        # The properties that steps can read, and those that tell any two rows apart.
        self.names = {name: kind for name, kind in self.fields.items() if index.fields[name].has("SORTABLE")}
        self.unique = ["id"]
        self.given = [query.distance] if query.distance else []
        self.has_groups = False
        if draw.chance(0.7):
            self._load()
        for _ in range(draw.one(0, 1, 1, 1, 2, 2, 3, 5)):
            draw.one(*(self._apply, self._group) * 3, *(self._filter, self._sort) * 2, self._limit, self._load)()

    def _new_name(self) -> str:
        return f"v{len(self.words)}"

    def _readable(self, *kinds: str) -> list[str]:
        """GROUPBY, REDUCE and SORTBY also read fields that were not loaded."""
        names = self.names if self.has_groups or (self.names and self.draw.chance(0.7)) else self.fields | self.names
        return [name for name, kind in names.items() if kind in kinds]

    def _load(self) -> None:
        draw = self.draw
        if self.has_groups and draw.chance(0.9):
            return
        if draw.chance(0.1):
            self.words += ["LOAD", "*"]
            return
        loaded: list[str] = []
        for name in draw.some([*self.fields, "__key", "note"], 1, 3):
            path = self.index.fields[name].path if name in self.fields and draw.chance(0.15) else "@" + name
            alias = f"{self._new_name()}{name}" if path[0] != "@" or draw.chance(0.1) else name
            loaded += [path] if alias == name else [path, "AS", alias]
            self.names[alias] = self.fields.get(name, "text")
        self.words += ["LOAD", len(loaded), *loaded]

    def _apply(self) -> None:
        draw, of = self.draw, Expressions(self.draw, self.names, self.traits)
        kind, depth = draw.one("number", "number", "text", "text", "list"), draw.one(0, 1, 1, 1, 2)
        text = of.number(depth) if kind == "number" else of.text(depth) if kind == "text" else of.values()
        known = [name for name in self.names if name not in self.unique]
        name = draw.choice(known) if known and draw.chance(0.1) else self._new_name()
        self.words += ["APPLY", text, "AS", name]
        self.names[name] = kind

    def _filter(self) -> None:
        self.words += ["FILTER", Expressions(self.draw, self.names, self.traits).condition(self.draw.one(0, 0, 1, 2))]

    def _sort(self) -> None:
        draw = self.draw
        names = draw.some(self._readable("number", "text") + ([] if self.has_groups else self.given), 0, 2)
        names += [name for name in self.unique if name not in names]
        if by := [word for name in names for word in ("@" + name, *draw.maybe(0.7, draw.one("ASC", "DESC")))]:
            self.words += ["SORTBY", len(by), *by, *draw.maybe(0.3, "MAX", draw.one("1", "4", "50"))]
            self.is_ordered = True

    def _limit(self) -> None:
        if self.is_ordered:
            self.words += ["LIMIT", self.draw.one(0, 0, 0, 2, 20), self.draw.one(1, 3, 12, 50)]

    def _group(self) -> None:
        by = self.draw.some(self._readable("number", "text", "list"), self.draw.one(0, 1, 1), 2)
        self.words += ["GROUPBY", len(by), *("@" + name for name in by)]
        names = {name: (self.fields | self.names)[name].replace("list", "text") for name in by}
        for _ in range(self.draw.one(0, 1, 1, 2) if by else 1):
            name, (function, arguments, kind) = self._new_name(), self._reducer()
            self.words += ["REDUCE", function, len(arguments), *arguments]
            if self.draw.chance(0.9):
                self.words += ["AS", name]
                names[name] = kind
        self.names, self.unique, self.has_groups, self.is_ordered = names, by, True, False

    def _reducer(self) -> tuple[str, list[Word], str]:
        """The function, its arguments, and the type of its result."""
        draw = self.draw
        numbers, names = self._readable("number"), self._readable("number", "text", "list")
        if not names or draw.chance(0.15):
            return "COUNT", [], "number"
        name = draw.choice(names)
        kind = (self.fields | self.names)[name]
        if numbers and draw.chance(0.55):
            function = draw.one("SUM", "MIN", "MAX", "AVG", "STDDEV", "QUANTILE")
            share = [draw.one(0, 0.25, 0.5, 0.9, 1)] if function == "QUANTILE" else []
            if kind == "text" and draw.chance(0.1):
                self.traits.add("text as number")
                numbers = [name]
            return function, ["@" + draw.choice(numbers), *share], "number"
        match draw.randrange(6):
            case 0 if self.is_ordered:
                return "FIRST_VALUE", ["@" + name], kind
            case 1 if len(self.unique) == 1:
                return "FIRST_VALUE", ["@" + name, "BY", "@" + self.unique[0], *draw.maybe(0.7, draw.one("ASC", "DESC"))], kind
            case 2 if kind != "list":
                return "RANDOM_SAMPLE", ["@" + name, DOCUMENTS * 70], "list"
            case 3 | 4 if kind != "list":
                return draw.one("COUNT_DISTINCT", "COUNT_DISTINCTISH"), ["@" + name], "number"
        return "TOLIST", ["@" + name], "list"
