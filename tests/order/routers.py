#!/usr/bin/env python3
"""The check of run.py, with each connection at the router of another node.

Replies, values and their order in real time are judged as at one server. A pushed message must come before the reply to each
command that was sent after its cause was answered. docs/guarantees.md has the differences that are allowed.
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
            seen = run_at_once(Target(ports, routers.settle, bool(routers.setup.change)), judge, program, dice)
            if not any(explains(routers.setup, program, outcome, seen) for outcome in allowed):
                return seen
    return None


def explains(setup: Setup, program: Program, redis: Outcome, shoal: Outcome) -> bool:
    def fits(step: StepId, replies: list[Reply]) -> bool:
        return reply_fits(program, shoal, step, replies) or differs_in_count(program, shoal, step, replies)

    return (
        shoal.precedes <= redis.precedes
        and shoal.values == redis.values
        and all(fits(step, replies) for step, replies in redis.replies.items())
        and all(invalidations_fit(setup, program, shoal, number, pushes) for number, pushes in enumerate(redis.pushes))
        and all(messages_fit(setup, program, shoal, number, pushes) for number, pushes in enumerate(redis.pushes))
    )


def differs_in_count(program: Program, shoal: Outcome, step: StepId, expected: list[Reply]) -> bool:
    """PUBLISH counts each node at another moment. In a transaction it counts one node."""
    if not program.step(step).has("PUBLISH"):
        return False
    match shoal.replies[step][-1], expected[-1]:
        case [*ours, int()], [*theirs, int()]:
            return ours == theirs
        case int(), int():
            return any(program.step(other).has(*SUBSCRIBING) for other in concurrent(shoal, step))
    return False


def deadline(shoal: Outcome, number: int, push: Push) -> int:
    """The connection's first step that was sent after the cause of a push was answered. The PING at the end counts too."""
    own = [index for connection, index in shoal.replies if connection == number]
    return min((index for index in own if (push.cause, (number, index)) in shoal.precedes), default=len(own))


def invalidations_fit(setup: Setup, program: Program, shoal: Outcome, number: int, expected: list[Push]) -> bool:
    """Each comes behind the reply that it outdates. More may come."""
    steps = [PING if step.has("BLPOP") else step for step in program.steps[number]]
    if setup.change:
        # A key is invalidated when it gets another primary. Only a read caches it again.
        steps = [step if "GET" in str(step) or step.has("EXISTS") else PING for step in steps]
    for theirs in expected:
        is_own_with_noloop = theirs.cause[0] == number and program.modes[number].has("NOLOOP")
        if not theirs.is_invalidation or is_own_with_noloop or changes_of_tracking(program, number, theirs):
            continue
        first = positions(steps, shoal, number, Push(theirs.text, True, theirs.position)).start
        texts = theirs.text, theirs.text[0] + "all"
        last = len(steps) if setup.change else deadline(shoal, number, theirs)
        if not any(ours.text in texts and first <= ours.position <= last for ours in shoal.pushes[number]):
            return False
    return True


def messages_fit(setup: Setup, program: Program, shoal: Outcome, number: int, expected: list[Push]) -> bool:
    """Each comes once, between its cause and its deadline. Where two have an order, they keep it."""
    steps = program.steps[number]
    changes = [(number, index) for index, step in enumerate(steps) if step.has(*SUBSCRIBING)]
    causes = [cause for cause in shoal.replies if program.step(cause).writes or "PUBLISH" in str(program.step(cause))]
    # A message that is on its way while the subscription changes may come or not.
    if any(not {(cause, change), (change, cause)} & shoal.precedes for cause in causes for change in changes):
        return True

    def source(push: Push) -> str:
        return push.text.rpartition(",")[0] if "__keyspace" in push.text and not setup.change else push.text

    def by_source(pushes: list[Push]) -> list[tuple[int, Push]]:
        return sorted(enumerate(push for push in pushes if not push.is_invalidation), key=lambda pair: source(pair[1]))

    def earliest(push: Push) -> int:
        return push.position - (push.position > 0 and steps[push.position - 1].has("BLPOP"))

    def is_before(early: Push, late: Push) -> bool:
        return program.step(early.cause).commands[0][0] == "PUBLISH" and (early.cause, late.cause) in shoal.precedes

    ours, theirs = by_source(shoal.pushes[number]), [push for _, push in by_source(expected)]
    if len(ours) != len(theirs):
        return False
    pairs = [(arrival, seen, due) for (arrival, seen), due in zip(ours, theirs, strict=True)]
    return all(
        seen.text == due.text
        and earliest(due) <= seen.position <= (len(steps) if setup.change else deadline(shoal, number, due))
        and not any(other < arrival and is_before(due, later) for other, _, later in pairs)
        for arrival, seen, due in pairs
    )


if __name__ == "__main__":
    main()
