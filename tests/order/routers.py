#!/usr/bin/env python3
"""The check of run.py, with each connection at the router of another node.

Replies, values and their order in real time are judged as at one server. Pushed messages may come later, as docs/router.md says.
"""

import argparse
import random
from contextlib import ExitStack

from clusters import SETUPS, Routers, Setup
from compare import changes_of_tracking, concurrent, positions, reply_fits
from programs import Program, draw, draw_on_keys
from run import COMMON, outcomes_at, show
from runs import PING, Outcome, Push, StepId, Target, run_at_once

from harness import Client, Server, check
from harness.resp import Reply

SUBSCRIBING = ("SUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE", "RESET", "HELLO")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("redis", help="the path of redis-server 8")
    parser.add_argument("--seed", type=int, default=1, help="of the first program")
    parser.add_argument("--programs", type=int, default=40)
    parser.add_argument("--runs", type=int, default=5, help="of each program with each setup, at least")
    parser.add_argument("--setup", action="append", choices=SETUPS)
    parser.add_argument("--consistency", default="strict", help="with per-shard the check must fail")
    options = parser.parse_args()

    programs = {seed: (draw if seed % 3 else draw_on_keys)(seed) for seed in range(options.seed, options.seed + options.programs)}
    with Server(options.redis, *COMMON) as redis:
        redis.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        allowed = {seed: outcomes_at(redis, program) for seed, program in programs.items()}
    failed = 0
    for name in options.setup or SETUPS:
        seeds = [seed for seed, program in programs.items() if not is_refused(program, SETUPS[name])]
        check(bool(seeds), f"no program runs with {name}")
        with ExitStack() as stack:
            routers = Routers(stack, SETUPS[name], [*COMMON, "--router-consistency", options.consistency])
            for seed in seeds:
                if seen := unexplained(routers, programs[seed], allowed[seed], random.Random(seed), options.runs):
                    print(f"--seed {seed} --programs 1 --setup '{name}' fails")
                    show(programs[seed], seen)
                    failed += 1
        print(f"{name}: {len(seeds)} programs", flush=True)
    print(f"{failed} had an outcome that no order at Redis explains")
    raise SystemExit(failed > 0)


def is_refused(program: Program, setup: Setup) -> bool:
    """Whether docs/router.md lists a refusal for one of its steps, or lets its EXEC answer nil."""
    for mode, steps in zip(program.modes, program.steps, strict=True):
        own = Program([], [steps])
        is_watching = (mode.has("WATCH") or own.has("WATCH")) and own.has("EXEC")
        if is_watching and (setup.change or own.has("HELLO", "SELECT", "UNSUBSCRIBE")):
            return True
        if setup.shards > 1 and any(key in str(step) for step in steps for key in ("'b'", "'c'")):
            return True
    return False


def unexplained(routers: Routers, program: Program, allowed: list[Outcome], dice: random.Random, runs: int) -> Outcome | None:
    with routers.changing() as has_changed, Client(dice.choice(routers.ports)) as judge:
        while runs > 0 or not has_changed():
            ports, runs = dice.sample(routers.ports, k=3), runs - 1
            if program.modes[1].has("REDIRECT"):
                ports[1] = ports[0]
            seen = run_at_once(Target(ports, routers.settle), judge, program, dice)
            if not any(explains(routers.setup, program, outcome, seen) for outcome in allowed):
                return seen
    return None


def explains(setup: Setup, program: Program, redis: Outcome, shoal: Outcome) -> bool:
    def fits(step: StepId, replies: list[Reply]) -> bool:
        return reply_fits(program, shoal, step, replies) or differs_in_count(setup, program, shoal, step, replies)

    return (
        shoal.precedes <= redis.precedes
        and shoal.values == redis.values
        and all(fits(step, replies) for step, replies in redis.replies.items())
        and all(invalidations_fit(setup, program, shoal, number, pushes) for number, pushes in enumerate(redis.pushes))
        and all(messages_fit(setup, program, shoal, number, pushes) for number, pushes in enumerate(redis.pushes))
    )


def differs_in_count(setup: Setup, program: Program, shoal: Outcome, step: StepId, expected: list[Reply]) -> bool:
    """PUBLISH counts each node at another moment. At the plain port and in a transaction it counts one node."""
    if not program.step(step).has("PUBLISH"):
        return False
    match shoal.replies[step][-1], expected[-1]:
        case [*ours, int()], [*theirs, int()]:
            return ours == theirs
        case int(), int():
            return setup.is_plain or any(program.step(other).has(*SUBSCRIBING) for other in concurrent(shoal, step))
    return False


def invalidations_fit(setup: Setup, program: Program, shoal: Outcome, number: int, expected: list[Push]) -> bool:
    """Each comes behind the reply that it outdates. More may come."""
    steps = program.steps[number]
    if setup.change:
        # A key is invalidated when it gets another primary. Only a read caches it again.
        steps = [step if "GET" in str(step) or step.has("EXISTS") else PING for step in steps]
    for theirs in expected:
        is_own_with_noloop = theirs.cause[0] == number and program.modes[number].has("NOLOOP")
        if not theirs.is_invalidation or is_own_with_noloop or changes_of_tracking(program, number, theirs):
            continue
        first = positions(steps, shoal, number, Push(theirs.text, True, theirs.position)).start
        texts = theirs.text, theirs.text[0] + "all"
        if not any(ours.text in texts and ours.position >= first for ours in shoal.pushes[number]):
            return False
    return True


def messages_fit(setup: Setup, program: Program, shoal: Outcome, number: int, expected: list[Push]) -> bool:
    """A steady subscriber gets each once, and not before its cause. A key's events keep their order while its owner stays."""
    if any(step.has(*SUBSCRIBING) for step in program.steps[number]):
        return True

    def by_key(pushes: list[Push]) -> list[Push]:
        def key(push: Push) -> str:
            return push.text.rpartition(",")[0] if "__keyspace" in push.text and not setup.change else push.text

        return sorted((push for push in pushes if not push.is_invalidation), key=key)

    ours, theirs = by_key(shoal.pushes[number]), by_key(expected)
    if len(ours) != len(theirs):
        return False
    return all(a.text == b.text and a.position >= b.position for a, b in zip(ours, theirs, strict=True))


if __name__ == "__main__":
    main()
