"""Whether one order at Redis explains what Shoal has shown. The numbers are those of the differences in docs/guarantees.md."""

from programs import Program, Step
from runs import Outcome, Push, StepId

from harness.resp import Reply


def explains(program: Program, redis: Outcome, shoal: Outcome) -> bool:
    return (
        shoal.precedes <= redis.precedes
        and shoal.values == redis.values
        and all(reply_fits(program, shoal, step, replies) for step, replies in redis.replies.items())
        and all(pushes_fit(program, shoal, number, pushes) for number, pushes in enumerate(redis.pushes))
    )


def concurrent(shoal: Outcome, step: StepId) -> list[StepId]:
    """The steps of other connections that may have run at the same time."""
    return [other for other in shoal.replies if other[0] != step[0] and not {(other, step), (step, other)} & shoal.precedes]


def reply_fits(program: Program, shoal: Outcome, step: StepId, expected: list[Reply]) -> bool:
    commands, seen = program.step(step).commands, shoal.replies[step]
    if seen == expected:
        return True
    others = [program.step(other) for other in concurrent(shoal, step)]
    changing = {key.encode() for other in others for key in other.writes}
    match commands[0][0], seen[-1], expected[-1]:
        # 4: keys that come or go meanwhile may count or not.
        case "KEYS", list(ours), list(theirs):
            return len({*ours}) == len(ours) and {*ours} ^ {*theirs} <= changing
        case "DBSIZE", int(ours), int(theirs):
            return abs(ours - theirs) <= len(changing)
        # 5: so may subscribers, for PUBLISH in a transaction.
        case "MULTI", [*ours, _], [*theirs, _] if commands[-2][0] == "PUBLISH":
            return ours == theirs and any(other.has("SUBSCRIBE", "UNSUBSCRIBE", "RESET") for other in others)
    return False


def pushes_fit(program: Program, shoal: Outcome, number: int, expected: list[Push]) -> bool:
    # 2: messages have one order, and the invalidations of each key have one.
    def sequence(push: Push) -> str:
        return push.text[1:] if push.is_invalidation else ""

    steps, left = program.steps[number], [*shoal.pushes[number]]
    is_noloop_broadcast = program.modes[number].has("BCAST") and program.modes[number].has("NOLOOP")
    for theirs in expected:
        # 6: NOLOOP holds for the client's scripts too.
        is_of_own_script = theirs.cause[0] == number and steps[theirs.cause[1]].has("EVAL")
        has_first_mode = not any(step.has("OFF", "RESET") for step in steps[: theirs.position])
        if is_noloop_broadcast and has_first_mode and theirs.is_invalidation and is_of_own_script:
            continue
        allowed = positions(steps, shoal, number, theirs)
        ours = next((push for push in left if sequence(push) == sequence(theirs)), None)
        if ours and ours.text == theirs.text and ours.position in allowed:
            left.remove(ours)
        elif not any(theirs.cause in concurrent(shoal, end) for end in changes_of_tracking(program, number, theirs)):
            return False
    return all(
        any(
            ours.text[1:] in program.step(other).writes
            for end in changes_of_tracking(program, number, ours)
            if end[0] != number or ours.position <= end[1]
            for other in concurrent(shoal, end)
        )
        for ours in left
    )


def next_step(steps: list[Step], shoal: Outcome, number: int, push: Push) -> Step | None:
    """The step whose reply follows another client's push at Redis, unless it was sent after that client had its reply."""
    if push.cause[0] == number or push.position == len(steps) or (push.cause, (number, push.position)) in shoal.precedes:
        return None
    return steps[push.position]


def ends(step: Step, push: Push) -> bool:
    """Whether no such push may follow the step's reply."""
    if step.has("RESET") or (step.commands == (("HELLO", "2"),) and push.text[0] == ">"):
        return True
    if push.is_invalidation:
        return step.has("OFF" if push.text[0] == ">" else "__redis__:invalidate")
    return step.has("UNSUBSCRIBE", "PUNSUBSCRIBE") and step.has("__keyspace*" if "__keyspace" in push.text else "news")


def changes_of_tracking(program: Program, number: int, push: Push) -> list[StepId]:
    """2: a write that runs beside one of these steps may or may not cause the invalidation."""
    if not push.is_invalidation:
        return []
    own: list[StepId] = []
    for index, step in enumerate(program.steps[number]):
        if ends(step, push) or step.has("HELLO") or (own and step.has("ON")):
            own.append((number, index))
    if not program.modes[1].has("REDIRECT") or number > 1:
        return own
    return own + [(1, index) for index, step in enumerate(program.steps[1]) if step.has("TRACKING", "RESET")]


def positions(steps: list[Step], shoal: Outcome, number: int, push: Push) -> range:
    if push.cause[0] == number:
        # 3: what a client causes itself comes directly behind its reply.
        return range(push.cause[1] + 1, push.cause[1] + 2)
    first = last = push.position
    following = next_step(steps, shoal, number, push)
    # 1: it may come one reply late.
    if following and not ends(following, push):
        last += 1
    # 2: an invalidation may come early, but not before a reply that it outdates.
    while push.is_invalidation and first > 0 and push.text[1:] != "all":
        if steps[first - 1].has(push.text[1:]) and shoal.replies[number, first - 1][-1] not in (b"ERR", b"EXECABORT"):
            break
        first -= 1
    return range(first, last + 1)
