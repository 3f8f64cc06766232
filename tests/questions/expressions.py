"""Draws expressions for APPLY and FILTER. Most operands have the type that their function expects."""

from draw import NUMBERS, Draw

MATH = ("log", "log2", "exp", "sqrt", "abs", "ceil", "floor")
CALENDAR = ("day", "hour", "minute", "month", "dayofweek", "dayofmonth", "dayofyear", "year", "monthofyear")
TIME_PARTS = (*"aAbBcCdDeFgGhHIjklmMpPrRsStTuUVwWxXyYzZ%", "-d", "-m", "_H", "^b")
TIMES = (
    ("2023-05-24", "%Y-%m-%d"),
    ("2020-09-13T12:26:40Z", "%FT%TZ"),
    ("Sun, 13 Sep 2020 01:02:03", "%a, %d %b %Y %T"),
    ("05/24/23 3:07 PM", "%D %I:%M %p"),
    ("2023 144", "%Y %j"),
    ("2023-05-24 10:00 +0000", "%F %R %z"),
    ("Wed May 24 03:46:40 2023", "%c"),
    ("soon", "%Y"),
)


class Expressions:
    """`names` has the type of each property: number, text, place or list."""

    def __init__(self, draw: Draw, names: dict[str, str], traits: set[str]) -> None:
        self.draw, self.names, self.traits = draw, names, traits

    def _property(self, kind: str, otherwise: str) -> str:
        is_any = self.draw.chance(0.02) and kind != "place"
        names = [name for name, of in self.names.items() if of == kind or (is_any and of != "list")]
        if not names or self.draw.chance(0.2):
            return otherwise
        name = self.draw.choice(names)
        if (self.names[name], kind) in (("text", "number"), ("number", "text")):
            self.traits.add("text as number")
        return "@" + name

    def number(self, depth: int) -> str:
        draw, below = self.draw, self.draw.randrange(max(depth, 1))
        match draw.randrange(10) if depth else None:
            case 0 | 1 | 2:
                operands = [self.number(below) for _ in range(draw.one(1, 1, 2))]
                text = self.number(below) + "".join(f" {draw.choice('+-*/')} {operand}" for operand in operands)
                return f"({text})"
            case 3:
                # A remainder by zero ends the peer.
                return f"(({self.number(below)}) {draw.one('^ 2', '^ 0.5', '^ -1', '% 2', '% 7', '% 2.5')})"
            case 4 | 5:
                return f"{draw.choice(MATH)}({self.number(below)})"
            case 6:
                # The peer has no dates before 1970.
                return f"{draw.choice(CALENDAR)}(abs({self.number(0)}))"
            case 7:
                return draw.one(f"strlen({self.text(below)})", f"({self.condition(below)})", f"to_number({self.number(0)})")
            case 8:
                return f"geodistance({self._property('place', '2.35,48.85')}, {draw.one(repr('13.4,52.5'), '-74, 40.7')})"
            case 9:
                return f"parsetime{draw.choice(TIMES)!r}"
        return self._property("number", str(draw.choice(NUMBERS)))

    def text(self, depth: int) -> str:
        draw, below = self.draw, self.draw.randrange(max(depth, 1))
        match draw.randrange(5) if depth else None:
            case 0:
                return f"{draw.one('upper', 'lower')}({self.text(below)})"
            case 1:
                return f"substr({self.text(below)}, {draw.one(0, 0, 1, 3, -2, 50)}, {draw.one(0, 1, 3, -1, -2, 50)})"
            case 2:
                return f"format('%s: %s%%', {self.text(below)}, {self.number(below)})"
            case 3:
                form = " ".join("%" + part for part in draw.some(TIME_PARTS, 1, 2))
                return f"timefmt({self.number(0)}{draw.one('', f', {form!r}', f', {form!r}')})"
            case 4:
                return f"to_str({draw.one(self.number, self.text)(0)})"
        return self._property("text", draw.one("'red'", '"Red"', "'e'", "''", "'42'", "'oak elm'"))

    def condition(self, depth: int) -> str:
        draw, below = self.draw, self.draw.randrange(max(depth, 1))
        operator = draw.one("==", "!=", "<", "<=", ">", ">=")
        match draw.randrange(8 if depth else 5):
            case 0 | 1:
                return f"{self.number(below)} {operator} {self.number(0)}"
            case 2:
                return f"{self.text(below)} {operator} {self.text(0)}"
            case 3:
                return f"{draw.one('startswith', 'contains')}({self.text(below)}, {self.text(0)})"
            case 4 if self.names:
                return f"exists(@{draw.choice([*self.names])})"
            case 4 | 5:
                return f"!({self.condition(below)})"
        return f"({self.condition(below)} {draw.one('&&', '||')} {self.condition(below)})"

    def values(self) -> str:
        if self.draw.chance(0.15):
            return "matched_terms()"
        return f"split({', '.join([self.text(0), *map(repr, self.draw.one([], [], [' '], [';,', ' r']))])})"
