#!/usr/bin/env python3
"""Checks that concurrent clients see only what one Redis server could have shown them.

Redis runs a drawn program in every order of its steps. Shoal then runs it on all connections at once, many times.
One order must explain each outcome: replies, pushed messages with their places, last values, and the order in real time.
"""

import argparse
import itertools
import random
from contextlib import ExitStack

from compare import explains
from programs import Program, draw
from runs import Outcome, Target, run_at_once, run_in_order

from harness import SERVER, Server

COMMON = ["--notify-keyspace-events", "KA", "--enable-debug-command", "yes"]
# Each connection has a worker; all share one; replies wait for the append-only file.
SETUPS = ["--workers 4 --workers-active 4", "--workers 1", "--workers 2 --workers-active 2 --appendonly yes"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("redis", help="the path of redis-server 8")
    parser.add_argument("--server", default=str(SERVER), help="the path of shoal-server")
    parser.add_argument("--seed", type=int, default=1, help="of the first program")
    parser.add_argument("--programs", type=int, default=100)
    parser.add_argument("--runs", type=int, default=10, help="of each program with each setup")
    options = parser.parse_args()

    failed = 0
    with ExitStack() as stack:
        redis = stack.enter_context(Server(options.redis, *COMMON))
        servers = {setup: stack.enter_context(Server(options.server, *COMMON, *setup.split())) for setup in SETUPS}
        for server in (redis, *servers.values()):
            server.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        for seed in range(options.seed, options.seed + options.programs):
            failed += not holds(seed, options.runs, redis, servers)
    print(f"{failed} of {options.programs} programs had an outcome that no order at Redis explains")
    raise SystemExit(failed > 0)


def outcomes_at(redis: Server, program: Program) -> list[Outcome]:
    orders = set(itertools.permutations(number for number, steps in enumerate(program.steps) for _ in steps))
    with redis.client() as judge:
        return [outcome for order in sorted(orders) if (outcome := run_in_order(redis.port, judge, program, order))]


def holds(seed: int, runs: int, redis: Server, servers: dict[str, Server]) -> bool:
    program, dice = draw(seed), random.Random(seed)
    allowed = outcomes_at(redis, program)
    for setup, server in servers.items():
        with server.client() as judge:
            for _ in range(runs):
                seen = run_at_once(Target([server.port]), judge, program, dice)
                if not any(explains(program, outcome, seen) for outcome in allowed):
                    print(f"--seed {seed} --programs 1 fails with {setup}")
                    show(program, seen)
                    return False
    return True


def show(program: Program, outcome: Outcome) -> None:
    for number, steps in enumerate(program.steps):
        print(f"  connection {number}: {program.modes[number]}")
        for index in range(len(steps) + 1):
            for push in outcome.pushes[number]:
                if push.position == index:
                    print(f"      {'invalidation' if push.is_invalidation else 'message'} {push.text}")
            if index < len(steps):
                after = sorted(early for early, late in outcome.precedes if late == (number, index) and early[0] != number)
                print(f"    {steps[index]} -> {outcome.replies[number, index]}" + (f", sent after {after}" if after else ""))
    print(f"  values: {outcome.values}", flush=True)


if __name__ == "__main__":
    main()
