"""The program behind .ci/run, .ci/long and .ci/hunt. docs/testing.md describes them."""

import argparse
import os
import random
import re
import signal
import sys
import time
from collections.abc import Iterator

from last_long import LastLong
from process import ROOT, Result
from schedule import run_all
from table import Step, Table

# .ci/run names the steps of .ci/long that have not passed for more commits than this.
COMMITS_MAX = 150
# Steps take up to a few thousand seeds in a row, and some programs multiply them.
SEEDS = 10**9
# The summary repeats so much of a failed step's output.
CAUSE_LINES, CAUSE_WIDTH = 16, 300


def arguments(script: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=f".ci/{script}")
    parser.add_argument("--list", action="store_true", help="print the steps")
    # Many steps of .ci/run mostly wait for servers.
    jobs = len(os.sched_getaffinity(0)) + (1 if script == "run" else 0)
    parser.add_argument("--jobs", type=int, default=jobs, help=f"steps at a time; {jobs} on this machine")
    if script == "long":
        parser.add_argument("--oldest", type=float, metavar="MINUTES", help="the steps that passed longest ago, for this time")
    if script == "hunt":
        parser.add_argument("--seed", type=int, help="run each step once with this seed")
        parser.add_argument("minutes", type=float, nargs="?", help="no step starts after this time; builds do not count")
    parser.add_argument("steps", nargs="*", metavar="STEP", help="only these steps")
    options = parser.parse_args(sys.argv[2:])
    if script == "hunt" and options.minutes is None and not options.list:
        parser.error("MINUTES is needed")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    return options


def long(table: Table, steps: list[Step], options: argparse.Namespace) -> Iterator[Result]:
    last = LastLong(ROOT)
    if options.oldest is not None:
        steps = last.oldest(steps, options.oldest, options.jobs)
    commit = last.clean_commit()
    if not commit:
        print("The tree has changes that are not committed, so .ci/last-long stays as it is.")
    for result in run_all(table.with_needs(steps), "long", lambda: table.seed, options.jobs):
        if commit and not result.failure and "long" in result.step.counts:
            last.record(result.step.name, commit, result.seconds)
        yield result


def hunt(table: Table, steps: list[Step], options: argparse.Namespace) -> Iterator[Result]:
    needed = [step for step in table.with_needs(steps) if step not in steps]
    prepared = list(run_all(needed, "hunt", lambda: table.seed, options.jobs))
    yield from prepared
    has_failed = any(result.failure for result in prepared)
    ends = time.monotonic() + options.minutes * 60

    def seed() -> int:
        return random.randint(1, SEEDS) if options.seed is None else int(options.seed)

    def may_start() -> bool:
        return not has_failed and time.monotonic() < ends

    while may_start():
        # So that short hunts do not all try the same steps. One that has a build of its own comes last.
        steps = sorted(steps, key=lambda step: (step.alone, random.random()))
        for result in run_all(steps, "hunt", seed, options.jobs, may_start, frozenset(step.name for step in needed)):
            has_failed |= bool(result.failure)
            yield result
        if options.seed is not None:
            return


def cause_of(result: Result) -> str:
    """The messages of failed Rust tests, or else the end of the output. Readers of a long log often see only its end."""
    panics = re.findall(r"^thread .* panicked at .*(?:\n.+){1,3}", result.output, re.MULTILINE)
    lines = "\n".join(panics or [result.output]).splitlines()
    return "\n".join(line[:CAUSE_WIDTH] for line in lines[-CAUSE_LINES:])


def report(script: str, results: list[Result], seconds: float) -> None:
    print(f"\n=== .ci/{script} took {seconds:.0f} s\n{'step':<20} {'seconds':>8} {'processor':>10}")
    for result in results:
        verdict = f"  FAILED: {result.failure}" if result.failure else ""
        print(f"{result.step.name:<20} {result.seconds:>8.0f} {result.processor_seconds:>10.0f}{verdict}")
    failed = [result for result in results if result.failure]
    for result in failed:
        if script in result.step.counts and result.seconds:
            words = f"--seed {result.seed} 1 " if script == "hunt" else ""
            print(f"\n{cause_of(result)}\nTo repeat it: .ci/{script} {words}{result.step.name}")
    print(f"steps: {len(results) - len(failed)} passed, {len(failed)} failed")


def name_stale_steps(table: Table) -> None:
    last = LastLong(ROOT)
    if stale := [step.name for step in table.of("long") if last.age(step) > COMMITS_MAX]:
        print(f"\nNot known to have passed within {COMMITS_MAX} commits: .ci/long {' '.join(stale)}")


def main() -> int:
    script, began = sys.argv[1], time.monotonic()
    options, table = arguments(script), Table.read(ROOT / ".ci/steps.toml")
    steps = table.of(script)
    if unknown := set(options.steps) - {step.name for step in steps}:
        print(f".ci/{script} has no step {min(unknown)}. Its steps: {' '.join(step.name for step in steps)}", file=sys.stderr)
        return 2
    steps = [step for step in steps if step.name in options.steps or not options.steps]
    if options.list:
        print("\n".join(f"{step.name:<20} {step.about}" for step in steps))
        return 0
    # So that the steps end too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if script == "run":
        running = run_all(table.with_needs(steps), script, lambda: table.seed, options.jobs)
    else:
        running = long(table, steps, options) if script == "long" else hunt(table, steps, options)
    results = []
    for result in running:
        results.append(result)
        verdict = f"FAILED, {result.failure}" if result.failure else "passed"
        print(f"\n=== {result.step.name}: {verdict} ({result.seconds:.0f} s, seed {result.seed})\n{result.output}", flush=True)
    if script == "run":
        name_stale_steps(table)
    report(script, results, time.monotonic() - began)
    return int(any(result.failure for result in results))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
