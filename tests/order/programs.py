"""Draws short programs for two or three connections."""

import random
from dataclasses import dataclass

Command = tuple[str, ...]


@dataclass(frozen=True)
class Step:
    """Commands that are sent together. Only the last one has an effect that other clients can see."""

    commands: tuple[Command, ...]
    # The keys that it may create or delete.
    writes: str = ""

    def has(self, *words: str) -> bool:
        return any(word in command for command in self.commands for word in words)

    def __str__(self) -> str:
        return "; ".join(" ".join(command[:8]) + (" ..." if command[8:] else "") for command in self.commands)


@dataclass(frozen=True)
class Program:
    """For each connection what prepares it, and its steps. FIRST in a command stands for the id of the first connection."""

    modes: list[Step]
    steps: list[list[Step]]

    def step(self, step_id: tuple[int, int]) -> Step:
        return self.steps[step_id[0]][step_id[1]]

    def has(self, *words: str) -> bool:
        return any(step.has(*words) for steps in self.steps for step in steps)


def step(text: str, writes: str = "") -> Step:
    return Step(tuple(tuple(command.split()) for command in text.split(";")), writes)


def script(text: str, keys: str, writes: str = "") -> Step:
    """PAUSE in the text takes long enough to move the script from its worker to another thread."""
    text = text.replace("PAUSE", "for i = 1, 100000 do end").replace("call(", "redis.call(")
    return Step((("EVAL", text, str(len(keys)), *keys),), writes)


def transaction(inner: Step) -> Step:
    return Step((("MULTI",), *inner.commands, ("EXEC",)), inner.writes)


# More arguments than a command may have on its worker.
PADDING = " none" * 2100
INCR_BOTH = script("call('INCR', KEYS[1]) PAUSE return call('INCR', KEYS[2])", "ab", "ab")

# By the way in which Shoal runs them. The key e has expired, and is still there.
WAYS = {
    "fast path": [
        *(step(text) for text in ("GET a", "GET b", "MGET a b c")),
        *(step(f"INCR {key}", key) for key in "abce"),
        step("GET e", "e"),
        step("MSET a 5 b 5 c 5", "abc"),
        step("DEL a b", "ab"),
        step("RENAME a b", "ab"),
        step("PEXPIRE a 0", "a"),
    ],
    "worker": [
        step("PUBLISH news 1"),
        step("DBSIZE"),
        step("WATCH a"),
        step("CLIENT CACHING YES; GET a"),
        step("CLIENT CACHING NO; GET a"),
        transaction(step("INCR a; INCR b", "ab")),
        transaction(step("GET a; INCR c; PUBLISH news 2", "c")),
        script("call('GET', KEYS[1]) return call('INCR', KEYS[1])", "a", "a"),
    ],
    "side thread": [
        step("KEYS [abc]"),
        step("EXISTS a b" + PADDING),
        step("DEL a c" + PADDING, "ac"),
    ],
    "script that moves": [
        INCR_BOTH,
        script("local value = call('GET', KEYS[1]) PAUSE return value", "a"),
        script("call('PUBLISH', 'news', 3) PAUSE call('INCR', KEYS[1]) call('PUBLISH', 'news', 4)", "a", "a"),
        script("call('PUBLISH', 'news', 5) PAUSE return call('INCR', 'b')", "", "b"),
        script("call('INCR', KEYS[1]) PAUSE return call('INCR', 'c')", "a", "ac"),
    ],
    "global lock": [
        step("FLUSHDB", "abce"),
        transaction(INCR_BOTH),
        transaction(step("DBSIZE")),
        script("call('INCR', 'c') PAUSE return call('DBSIZE')", "", "c"),
    ],
    "connection": [
        *(step(text) for text in ("SUBSCRIBE news", "UNSUBSCRIBE news", "PUNSUBSCRIBE __keyspace*", "RESET", "PING")),
        *(step(text) for text in ("SELECT 1", "CLIENT TRACKING ON", "CLIENT TRACKING OFF", "HELLO 2", "HELLO 3")),
        transaction(step("UNSUBSCRIBE news")),
    ],
}
MODES = [
    "PING",
    "WATCH a b",
    "SUBSCRIBE news",
    "PSUBSCRIBE __keyspace*",
    "HELLO 3; SUBSCRIBE news",
    "HELLO 3; SUBSCRIBE news; PSUBSCRIBE __keyspace*",
    "HELLO 3; CLIENT TRACKING ON; MGET a b",
    "HELLO 3; CLIENT TRACKING ON; MGET a b; SUBSCRIBE news",
    "HELLO 3; CLIENT TRACKING ON NOLOOP; MGET a b",
    "HELLO 3; CLIENT TRACKING ON BCAST",
    "HELLO 3; CLIENT TRACKING ON BCAST PREFIX a NOLOOP",
    "HELLO 3; CLIENT TRACKING ON OPTIN; CLIENT CACHING YES; GET b",
    "HELLO 3; CLIENT TRACKING ON OPTOUT; GET b",
]
WITH_REDIRECT = [step("SUBSCRIBE __redis__:invalidate"), step("CLIENT TRACKING ON REDIRECT FIRST; MGET a b")]
PUSHES = [step("RPUSH l x", "l"), script("call('RPUSH', KEYS[1], 'x') PAUSE call('INCR', KEYS[2])", "la", "la")]


def draw(seed: int) -> Program:
    dice = random.Random(seed)
    lengths = dice.choice([(3, 3), (3, 3), (4, 2), (2, 2, 2), (3, 2, 1)])
    kind = dice.choices(["plain", "redirect", "blocking"], [6, 1, 1])[0]
    while True:
        modes = [step(dice.choice(MODES)) for _ in lengths]
        steps = [[dice.choice(WAYS[way]) for way in dice.choices([*WAYS], [4, 3, 1, 3, 1, 3], k=length)] for length in lengths]
        program = Program(modes, steps)
        if kind == "redirect":
            modes[:2] = WITH_REDIRECT
            steps[0][1] = step("UNSUBSCRIBE __redis__:invalidate")
            # Only its subscription makes it the target. Its other replies have no order with another connection's cache.
            if any(one.has("HELLO", "SUBSCRIBE") for one in steps[0]):
                continue
        if kind != "blocking":
            return program
        steps[0][dice.randrange(lengths[0])] = step("BLPOP l 0", "l")
        steps[1][dice.randrange(lengths[1])] = dice.choice(PUSHES)
        # Each order must end the wait.
        if all(mode.has("HELLO") for mode in modes[:2]) and not program.has("FLUSHDB", "SELECT", "HELLO", "RESET"):
            return program


def draw_on_keys(seed: int) -> Program:
    """Longer pipelines of short commands, for routers. One connection mostly writes, and the other mostly reads."""
    dice = random.Random(seed)
    reads = [step(text) for text in ("GET a", "GET b", "GET c", "MGET a b c", "MGET c a", "EXISTS a b c")]
    writes = [*(step(f"INCR {key}", key) for key in "abcabc"), step("MSET a 5 b 5 c 5", "abc"), step("DEL a c", "ac")]
    return Program([step("PING")] * 2, [dice.choices(4 * writes + reads, k=4), dice.choices(4 * reads + writes, k=4)])
