"""Commands on time series whose arguments are likely to meet, and are wrong now and then."""

import random
from typing import Any

from harness.resp import Word

Command = list[Word]

REDUCERS = ["avg", "sum", "min", "max", "range", "count", "var.p", "var.s"]
DEVIATIONS = ["std.p", "std.s"]
ROUNDING = {"avg", "twa", "var.p", "var.s", *DEVIATIONS}
POLICIES = ["BLOCK", "first", "last", "last", "MIN", "max", "sum"]
PLAIN, SOURCES, DESTINATIONS = ["a", "b", "c"], ["s1", "s2"], ["d1", "d2", "d3"]
KEYS = PLAIN + SOURCES + DESTINATIONS
# In bytes. No chunk of an episode outgrows it.
CHUNK_SIZE_MAX = 8192


class Draw:
    """One episode, which begins with an empty server. It keeps clear of what `series.LEFT_OUT` names."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.unit = self.one(1, 1, 1000)
        self.start = self.now = self.one(1, 100, 1_700_000_000) * self.unit
        self.times: dict[str, list[int]] = {key: [] for key in SOURCES}
        self.is_loaded = False
        self.has_retention = self.one(False, True)
        self.retention = {key: self.one(0, 60, 300) * self.unit if key in PLAIN and self.has_retention else 0 for key in KEYS}
        # Only episodes whose values have exact sums and squares draw deviations, so they draw them twice as often.
        self.is_exact = self.one(False, True)
        self.reducers = REDUCERS + DEVIATIONS * 2 if self.is_exact else REDUCERS
        self.aggregators = [*self.reducers, "first", "last", "twa"]

    def one(self, *among: Any) -> Any:
        return self.random.choice(among)

    def maybe(self, *words: Word, chance: float = 0.3) -> Command:
        return list(words) if self.random.random() < chance else []

    def usually(self, word: Word) -> Word:
        return word if self.random.random() < 0.985 else self.one("-1", "x", "1.5", "")

    def past(self) -> int:
        return self.random.randint(self.start, self.now + 5) // self.unit * self.unit

    def next_time(self) -> int:
        self.now += self.one(1, 1, 2, 5, 10, 40) * self.unit
        return self.now

    def value(self) -> Word:
        r = self.random
        if self.is_exact:
            return self.one(r.randint(-3, 9), r.randint(0, 6400) / 64, r.randint(-64, 64) / 64, self.one(0.5, "1e3"))
        return self.one(r.randint(-3, 9), r.randint(0, 9999) / 100, r.uniform(-1, 1), self.one(0.5, 1e-7, 0.00012, "1e3"))

    def written(self, source: str) -> int:
        """The time of a sample whose bucket every rule has written."""
        return max(time for time in self.times[source] if time + 200 * self.unit <= self.times[source][-1])

    def sample(self, key: str) -> Command:
        if key in SOURCES and self.random.random() < 0.2:
            return [key, self.one(min(self.past(), self.written(key)), self.one(*self.times[key][-3:])), self.value()]
        if key in SOURCES:
            self.times[key].append(self.next_time())
            return [key, self.now, self.value()]
        time = self.past() if self.random.random() < 0.2 else self.next_time()
        return [key, self.usually(time), self.usually(self.value())]

    def options(self, key: str, chunk_sizes: tuple[int, ...] = (48, 128, 4096)) -> Command:
        labels = [word for name in "xyz" for word in self.maybe(name, self.usually(self.one(1, 2, "two words")), chance=0.7)]
        return [
            *self.maybe("RETENTION", self.usually(self.retention.get(key, 0)), chance=0.6),
            *self.maybe("ENCODING", self.usually(self.one("compressed", "UNCOMPRESSED"))),
            *self.maybe("CHUNK_SIZE", self.usually(self.one(*chunk_sizes))),
            *self.maybe("DUPLICATE_POLICY", self.usually(self.one(*POLICIES)), chance=0.7),
            *self.maybe("LABELS", *labels, chance=0.9),
            *self.maybe("IGNORE", self.usually(9 * self.unit), self.usually(3), chance=0 if key in SOURCES else 0.2),
        ]

    def buckets(self, aggregator: str) -> Command:
        return ["AGGREGATION", self.usually(aggregator), self.usually(self.one(3, 10, 25, 200) * self.unit)]

    def query(self, is_reverse: bool) -> Command:
        ends = sorted([self.past(), self.past()])
        aggregator = self.one(*self.reducers, "twa") if is_reverse else self.one(*self.aggregators)
        aggregation = [*self.buckets(aggregator), *self.maybe("BUCKETTIMESTAMP", self.usually(self.one("-", "+", "~", "mid")))]
        align = self.maybe("ALIGN", self.usually(self.one("start", "+", 7, self.past())))
        count = self.maybe("COUNT", self.usually(self.one(1, 3, 20)))
        if self.random.random() < 0.25 and not self.has_retention:
            return ["-", "+", *count, *([] if aggregator == "twa" else align), *aggregation, "EMPTY"]
        words = [self.usually(self.one("-", ends[0])), self.usually(self.one("+", ends[1])), *count]
        is_aggregated = self.random.random() < 0.6
        if not (is_aggregated and aggregator == "twa"):
            by_time = self.maybe("FILTER_BY_TS", *(self.past() for _ in range(30)), chance=0.1)
            words += self.maybe("LATEST", chance=0 if is_reverse and (is_aggregated or by_time) else 0.3) + by_time
            words += self.maybe("FILTER_BY_VALUE", self.usually(0), self.usually(50), chance=0.2)
        return words + (align + aggregation if is_aggregated else [])

    def conditions(self) -> Command:
        first = self.usually(self.one("x=1", "y=2", "z=two words", "x=(1,2)"))
        return [first, *self.maybe(self.one("y!=1", "z=", "z!=", "y!=(1,2)", "y=1", "y=(1"), chance=0.5)]

    def shown(self) -> Command:
        return self.one([], ["WITHLABELS"], ["SELECTED_LABELS", "y", "none"])

    def beginning(self) -> list[Command]:
        """Rules, whose sources have their first samples."""
        commands: list[Command] = [["FLUSHALL"], ["SET", "string", 1]]
        commands += [["TS.CREATE", key, *self.options(key)] for key in SOURCES + DESTINATIONS]
        for key in DESTINATIONS + DESTINATIONS[:1]:
            buckets = self.buckets(self.one(*self.aggregators))
            commands.append(["TS.CREATERULE", self.one(*SOURCES), key, *buckets, *self.maybe(7)])
        self.now += 500 * self.unit
        self.times = {key: [self.start, self.now - 250 * self.unit, self.now] for key in SOURCES}
        return commands + [["TS.ADD", key, time, 1] for key in SOURCES for time in self.times[key]]

    def deletion(self, key: str, *ends: Word) -> list[Command]:
        """TS.DEL may leave one sample in a chunk that has grown. The chunks stay as they are, but none counts as oversized."""
        keys = [key, *DESTINATIONS] if key in SOURCES else [key]
        resizes: list[Command] = [["TS.ALTER", name, "CHUNK_SIZE", CHUNK_SIZE_MAX] for name in keys]
        return [*resizes, ["TS.DEL", key, *ends]]

    def write(self) -> list[Command]:
        key, other = self.one(*(PLAIN + SOURCES) * 5, "string"), self.one(*KEYS)
        match self.random.randrange(20):
            case 0:
                create = ["TS.CREATE", key, *self.options(key)]
                return [self.one(create, ["TS.ALTER", key, *self.options(key, (CHUNK_SIZE_MAX,))])]
            case 1 | 2:
                time = self.one(self.now, self.next_time(), min(self.past(), self.now))
                return [[self.one("TS.INCRBY", "TS.DECRBY"), key, self.value(), "TIMESTAMP", time]]
            case 3 if key in SOURCES:
                self.times[key] = [time for time in self.times[key] if time >= self.written(key)]
                return self.deletion(key, *sorted(min(self.past(), self.times[key][0] - 1) for _ in range(2)))
            case 3 if not self.retention.get(key):
                return self.deletion(key, self.usually(self.past()), self.one("+", self.past()))
            case 4:
                rename: list[Command] = [["RENAME", other, "new"], ["TS.INFO", key], ["RENAME", "new", other]]
                label = [["TS.ALTER", other, "LABELS", "x", 1]] if self.is_loaded else []
                copy = [*label, ["COPY", other, "copy", "REPLACE"]]
                return self.one(rename, [["DEL", other]], [["TS.DELETERULE", key, other]], copy)
            case 5 | 6 | 7:
                return [
                    ["TS.MADD", *(word for _ in range(self.one(1, 3, 9, 60)) for word in self.sample(self.one(key, key, "a")))]
                ]
        return [["TS.ADD", *self.sample(key), *self.maybe("ON_DUPLICATE", self.one(*POLICIES)), *self.options(key)]]

    def read(self) -> Command:
        key, is_reverse = self.one(*KEYS * 3, "string", "copy"), self.one(False, True)
        name = "REVRANGE" if is_reverse else "RANGE"
        match self.random.randrange(10):
            case 0:
                return ["TS.INFO", key]
            case 1:
                return ["TS.GET", key, *self.maybe(self.usually("LATEST"), chance=0.5)]
            case 2:
                return ["TS.MGET", *self.maybe("LATEST"), *self.shown(), "FILTER", *self.conditions()]
            case 3:
                return ["TS.QUERYINDEX", *self.conditions()]
            case 4 | 5:
                query = self.query(is_reverse)
                reducers = self.reducers if ROUNDING.isdisjoint(query) else REDUCERS
                reducer = self.one(*(name for name in reducers if name != "count" or "EMPTY" not in query))
                groups = self.maybe("GROUPBY", self.one(*"xyz"), "REDUCE", self.usually(reducer), chance=0.5)
                return [f"TS.M{name}", *query, *self.shown(), "FILTER", *self.conditions(), *groups]
        return [f"TS.{name}", key, *self.query(is_reverse)]

    def steps(self, count: int) -> list[Command]:
        return [command for _ in range(count) for command in (self.write() if self.one(False, True) else [self.read()])]
