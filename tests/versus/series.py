#!/usr/bin/env python3
"""Time series beside those of Redis Stack: processor time, memory, growth, and for how long others wait beside a large query.

usage: series.py [ROUNDS]
"""

import collections
import contextlib
import itertools
import os
import random
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator

import servers as s
from large import GROWTH_AT_MOST, encoded, others, processor, send
from table import Table, medians, per_round_ratio

from harness import check, peers
from harness.resp import Word

Commands = Iterable[list[Word]]

SERIES, LONG, START_MS, STEP_MS = 100_000, 20_000, 1_700_000_000_000, 10_000
FORMS: dict[str, tuple[Callable[[float], Word], float]] = {
    "two decimals": (lambda value: round(value, 2), 1.7),
    "integers": (round, 0.9),
    "full precision": (float, 7.1),
}


def percentages() -> Iterator[float]:
    """Each differs from the one before by about 1, as the load of a processor may."""
    draw, value = random.Random(1), 50.0
    while True:
        value = 100 - abs(100 - abs(value + draw.gauss(0, 1)))
        yield value


VALUES = percentages()


def sample(key: str, step: float, form: str = "two decimals") -> list[Word]:
    return [key, START_MS + int(step * STEP_MS), FORMS[form][0](next(VALUES))]


def filled(key: str, count: int, form: str = "two decimals") -> Commands:
    for first in range(0, count, 100):
        yield ["TS.MADD", *(word for step in range(first, min(first + 100, count)) for word in sample(key, step, form))]


def small_series() -> Commands:
    for i in range(SERIES):
        yield ["TS.CREATE", f"ts:{i}", "LABELS", "host", f"h{i // 10}", "metric", f"m{i % 10}", "zone", f"z{i // 10 % 30}"]
        yield from filled(f"ts:{i}", 10)


def long_series() -> Commands:
    for key in ("long", "longer", "late", "ruled", *(f"hot:{i}" for i in range(100))):
        yield ["TS.CREATE", key, "DUPLICATE_POLICY", "LAST"]
    for name in ("avg", "min", "max", "sum"):
        yield ["TS.CREATE", name]
        yield ["TS.CREATERULE", "ruled", name, "AGGREGATION", name, 60_000]
    for key in ("long", "longer", "late", "ruled"):
        yield from filled(key, 10 * LONG if key == "longer" else LONG)


def zones(count: int) -> str:
    return f"zone=({','.join(f'z{i}' for i in range(count))})"


def grouped(*conditions: str) -> list[Word]:
    return ["TS.MRANGE", "-", "+", "AGGREGATION", "avg", 60_000, "FILTER", *conditions, "GROUPBY", "zone", "REDUCE", "max"]


def rows(turn: int) -> dict[str, tuple[Commands, float | None]]:
    """Commands, and the most that they may cost beside the peer's."""
    draw, first = random.Random(turn), 4000 * turn
    hours: list[Word] = ["-", "+", "AGGREGATION", "avg", 3_600_000]
    hot = [[sample(f"hot:{i}", first + step) for i in range(100)] for step in range(4000)]
    return {
        "TS.ADD, 100 series": ([["TS.ADD", *one] for step in hot[:2000] for one in step], 0.5),
        "TS.ADD, 100,000 series": ([["TS.ADD", *sample(f"ts:{i}", 10 + turn)] for i in draw.sample(range(SERIES), SERIES)], 0.5),
        "TS.MADD of 100 keys": ([["TS.MADD", *itertools.chain(*step)] for step in hot[2000:]], 0.5),
        "late sample": ([["TS.ADD", *sample("late", draw.randrange(LONG) - 0.5)] for _ in range(2000)], 0.2),
        "late sample, four rules": ([["TS.ADD", *sample("ruled", draw.randrange(LONG) - 0.5)] for _ in range(2000)], 0.2),
        "TS.RANGE of 20,000": ([["TS.RANGE", "long", "-", "+"]] * 30, 0.5),
        "the same in hours": ([["TS.RANGE", "long", *hours]] * 300, 0.4),
        "200,000 in hours": ([["TS.RANGE", "longer", *hours]] * 50, 0.4),
        "360 in minutes": (
            [["TS.RANGE", "long", START_MS + (LONG - 360) * STEP_MS, "+", "AGGREGATION", "avg", 60_000]] * 3000,
            0.45,
        ),
        "TS.QUERYINDEX, 10 found": ([["TS.QUERYINDEX", f"host=h{draw.randrange(SERIES // 10)}"] for _ in range(3000)], 0.25),
        "TS.QUERYINDEX, 3,300 found": ([["TS.QUERYINDEX", f"metric=m{i % 10}", zones(10)] for i in range(20)], 0.25),
        "TS.MRANGE of 1,000, grouped": ([grouped(f"metric=m{i}", zones(3)) for i in range(10)], 0.35),
        "TS.MRANGE of 10,000, grouped": ([grouped(f"metric=m{i}") for i in range(10)], 0.35),
    }


def memory(started: list[s.Server], table: Table) -> None:
    def grown(commands: Commands, count: int, measure: Callable[[s.Server], int]) -> dict[str, float]:
        sent, each = encoded(None, commands), {}
        for server in started:
            before = measure(server)
            send(server, sent)
            each[server.name] = (measure(server) - before) / count
        return each

    for form, (_, at_most) in FORMS.items():
        for server in started:
            server.call("TS.CREATE", form)
        each = grown(filled(form, 200_000, form), 200_000, lambda server, key=form: int(server.call("MEMORY", "USAGE", key)))
        table.absolute(f"bytes of a sample, {form}", each, at_most, 2)
    table.absolute(
        "resident bytes of a series, 3 labels, 10 samples", grown(small_series(), SERIES, s.Server.settled_rss), 400, 0
    )


def loading(started: list[s.Server], table: Table) -> None:
    """Both load the peer's file with ten million samples."""
    ours, theirs = started
    payload = theirs.client().call("DUMP", "longer")
    ours.call("FLUSHALL")
    send(theirs, encoded(None, [["FLUSHALL"], *(["RESTORE", f"copy:{i}", 0, payload] for i in range(50))]))
    shutil.copy(theirs.file(), ours.dir)
    each = {}
    for server in started:
        server.kill()
        server.start()
        each[server.name] = server.cpu_ns() / (500 * LONG)
    table.ratio("loading a sample from the peer's file, ns", each, 1)


def main() -> None:
    rounds, found, peer = int(sys.argv[1]) if sys.argv[1:] else 3, s.found(needs_load=False), peers.stack_series_command()
    check(peer, "Redis Stack could not be fetched")
    results: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    table = Table("Time series", [s.OURS, "stack"], "us of processor time for a command")
    with contextlib.ExitStack() as stack:
        os.environ["LD_LIBRARY_PATH"] = str(peers.STACK)
        module = ["--loadmodule", f"{peers.STACK}/redistimeseries.so"]
        started = [
            s.Server(s.OURS, found[s.OURS], cpus=None),
            s.Server("stack", f"{peers.STACK}/redis-server", module, cpus=None),
        ]
        long = encoded(None, long_series())
        for server in started:
            stack.callback(server.stop)
            send(server, long)
        memory(started, table)
        for turn in range(rounds):
            for label, (commands, _) in (planned := rows(turn)).items():
                sent = encoded(None, commands)
                for server in started:
                    with processor(server, results[label][server.name]):
                        send(server, sent)
                    results[label][server.name][-1] *= 1000 / len(list(commands))
            for server in started:
                with others(server, ["SET", "small", 1], results["waits"][server.name]):
                    send(server, encoded(None, [grouped("metric=m1")] * 30))
        for label, (_, at_most) in planned.items():
            table.ratio(label, medians(results[label]), at_most, per_round_ratio(results[label]))
        for what, few, many in (("samples", "the same in hours", "200,000 in hours"), ("series", *list(planned)[-2:])):
            growth = {name: us / medians(results[few])[name] for name, us in medians(results[many]).items()}
            table.absolute(f"cost of ten times the {what}", growth, GROWTH_AT_MOST)
        table.absolute("SET p99.9 beside TS.MRANGE of 10,000, ms", medians(results["waits"]), 5)
        loading(started, table)
    table.show()


if __name__ == "__main__":
    main()
