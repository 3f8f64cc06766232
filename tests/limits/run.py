#!/usr/bin/env python3
"""Checks that no command passes the limits of memory and time that the manual states, whatever its arguments are.

The calls come from the server's command table. Each command and each option is first called with ordinary arguments, which the
server must accept, and then with extreme ones. `texts.py` adds what the table does not declare. The check fails if the server
ends, if a call passes its limit, if a read evicts a key, or if a command or an option is neither accepted nor excused.
"""

import argparse
import contextlib
import fnmatch
import time
from collections.abc import Sequence
from dataclasses import dataclass

from extremes import extremes
from probe import GRAPH_QUERY_MEMORY, MAXMEMORY, MAXMEMORY_QUERIES, MIB, TIMEOUT_MS, Outcome, Probe
from samples import EXCUSED
from table import Argument, Call, Command, Option, call_of, options_of, read_table, written_call
from texts import COSTLY, OPTIONS, SERIES

from harness import check

# The budget of a command, from docs/large-values.md. Its part for the values that are read is left out: the fixtures are small.
BUDGET_BYTES, BUDGET_S = 256 * MIB, 3.0
SEARCHES = ("ft.search", "ft.aggregate", "ft.hybrid", "ft.profile")
GRAPH_QUERIES = ("graph.query", "graph.ro_query", "graph.profile", "graph.explain")

# Slack. The server counts the bytes that it asks for. The allocator rounds them up by as much as a quarter, and keeps the old
# pages of a buffer that has grown for a second. The factor stays well below 2, so that a copy that nobody counts is seen.
MEMORY_FACTOR = 1.5
# A script has up to 8 MiB without asking. The first call also touches pages of the program and of a thread's stack.
MEMORY_EXTRA = 12 * MIB
# A request is the client's memory and not the query's: the buffer as it grows, the table of arguments, and a copy for a job.
REQUEST_COPIES = 4
# Work is counted in estimated steps, which take longer on a slow machine. After a timeout the memory still has to be freed.
TIME_FACTOR, TIME_EXTRA_S = 2, 0.1


@dataclass(frozen=True)
class Limit:
    source: str
    bytes: int
    seconds: float


def limit_of(command: Command, calls: Sequence[Sequence[str]]) -> Limit:
    """What the manual allows. A command for which it states nothing is held to the budget of the others."""
    words = calls[0]
    timeout = words[-1] if words[-2:-1] == ["TIMEOUT"] else ""
    timeout_s = (int(timeout) if timeout.isdigit() and 0 < int(timeout) < TIMEOUT_MS else TIMEOUT_MS) / 1000
    data = MAXMEMORY if "write" in command.flags else 0
    if len(calls) > 1:
        return Limit("maxmemory-queries", MAXMEMORY_QUERIES, timeout_s * len(calls))
    if command.name in GRAPH_QUERIES:
        return Limit("graph-query-memory", GRAPH_QUERY_MEMORY + data, timeout_s)
    if command.name in SEARCHES:
        return Limit("maxmemory-queries", MAXMEMORY_QUERIES, timeout_s)
    if command.name.startswith(("eval", "fcall")):
        return Limit("maxmemory-queries", MAXMEMORY_QUERIES, BUDGET_S)
    return Limit("the budget", BUDGET_BYTES + data, BUDGET_S)


class Check:
    """Runs calls, prints their faults, and counts."""

    def __init__(self, probe: Probe, is_verbose: bool) -> None:
        self.probe, self.is_verbose = probe, is_verbose
        self.faults = self.calls = self.options = 0

    def fault(self, text: str) -> None:
        self.faults += 1
        print(f"FAULT {text}", flush=True)

    def measure(self, command: Command, *calls: Sequence[str]) -> Outcome:
        limit = limit_of(command, calls)
        cpu_max_s = limit.seconds * TIME_FACTOR + TIME_EXTRA_S
        outcome = self.probe.run(command, calls, cpu_max_s + 1)
        self.calls += len(calls)
        bytes_max = limit.bytes * MEMORY_FACTOR + MEMORY_EXTRA + REQUEST_COPIES * outcome.request_bytes
        faults = {
            outcome.breakdown: bool(outcome.breakdown),
            f"{limit.source} is {limit.bytes // MIB} MiB": outcome.peak_bytes > bytes_max,
            f"the limit is {limit.seconds} s": outcome.cpu_s > cpu_max_s,
            f"a read evicted {outcome.evicted_keys} keys": outcome.evicted_keys > 0 and "readonly" in command.flags,
        }
        reasons = "; ".join(reason for reason, is_found in faults.items() if is_found)
        if reasons or (self.is_verbose and (outcome.cpu_s > 0.1 or outcome.peak_bytes > 16 * MIB)):
            figures = f"{outcome.peak_bytes // MIB} MiB, {outcome.cpu_s:.2f} s, reply {first_line(outcome)}"
            text = f"{shown(calls[0])}: {figures}"
            if reasons:
                self.fault(f"{text}: {reasons}")
            else:
                print(f"      {text}", flush=True)
        return outcome

    def make_extreme(self, command: Command, call: Call, done: set[Argument | None]) -> None:
        for words in extremes(call, done):
            self.measure(command, words)
        done |= call.used

    def cover(self, command: Command, lines: Sequence[str]) -> None:
        """Calls the command without options, with each of them, and with as many as go together."""
        options = list(options_of(command.arguments))
        self.options += len(options)
        done: set[Argument | None] = set()
        for option in [(), *options]:
            if option and option[-1] in done:
                continue
            if call := self.accepted_call(command, option, options):
                self.make_extreme(command, call, done)
        together: Option = ()
        for option in options:
            call = call_of(command, together + option)
            if call.used >= {*together, *option} and self.measure(command, call.texts()).is_accepted():
                together += option
        if len(set(together)) > 1:
            self.make_extreme(command, call_of(command, together), set())
        for call in map(written_call, lines):
            outcome = self.measure(command, call.texts())
            if not outcome.is_accepted():
                self.fault(f"{shown(call.texts())} is not accepted: {first_line(outcome)}")
            self.make_extreme(command, call, set())

    def accepted_call(self, command: Command, option: Option, options: Sequence[Option]) -> Call | None:
        """A call with the option that gets no error. Some options need another, as LIMIT of ZRANGE needs BYSCORE."""
        outcomes = []
        for partner in [(), *options]:
            call = call_of(command, option + partner)
            outcomes.append(self.measure(command, call.texts()))
            if outcomes[-1].is_accepted():
                return call
        name = " ".join([command.name, *(part.token or part.name for part in option[-1:])])
        if name not in EXCUSED:
            self.fault(f"{name} is not covered: {shown(call_of(command, option).texts())} gets {first_line(outcomes[0])}")
        return None


def first_line(outcome: Outcome) -> str:
    return repr(outcome.reply.split(b"\r\n")[0][:70].decode("latin1"))


def shown(words: Sequence[str]) -> str:
    """A call in one line. Long words and long calls lose their middle."""
    texts = [word if len(word) <= 100 else f"{word[:32]}..({len(word)} bytes)..{word[-24:]}" for word in words]
    texts = texts if len(texts) <= 50 else [*texts[:14], f"..({len(texts)} words)..", *texts[-8:]]
    return " ".join(texts).replace("\n", " ")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("patterns", nargs="*", help="only the commands whose name or group matches, such as 'ft.*' or hash")
    parser.add_argument("--verbose", action="store_true", help="also print the costly calls that keep their limits")
    arguments = parser.parse_args()
    with contextlib.closing(Probe()) as probe:
        table, run = read_table(probe.server), Check(probe, arguments.verbose)
        for name in sorted(probe.refused_settings):
            run.fault(f"the server refuses the setting {name}")
        for name in EXCUSED:
            if not fnmatch.filter([command.name for command in table], name.split()[0]):
                run.fault(f"{name} is excused, but is not in the table")
        commands = [
            command
            for command in table
            if not any(fnmatch.fnmatch(command.name, pattern) for pattern in EXCUSED)
            and any(fnmatch.filter([command.name, command.group], pattern) for pattern in arguments.patterns or ["*"])
        ]
        check(commands, "no command matches")
        for command in commands:
            name = command.name.upper()
            run.cover(command, [line for line in OPTIONS if line.split()[0] == name])
            for calls in [*([words] for words in COSTLY), *SERIES]:
                if calls[0][0] == name:
                    run.measure(command, *calls)
    print(f"{len(commands)} commands, {run.options} options, {run.calls} calls")
    print(f"processor time: {probe.spent_s:.0f} s of the server, {time.process_time():.0f} s of this script")
    check(not run.faults, f"{run.faults} faults")


if __name__ == "__main__":
    main()
