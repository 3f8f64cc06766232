"""Runs a program: at Redis one step at a time, and at Shoal on all connections at once."""

import random
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field

from programs import Program, Step, step

from harness import Client, Error, encode, wait
from harness.resp import Reply

# The number of a connection, and that of one of its steps.
StepId = tuple[int, int]
PING = step("PING")
# In the names of keys and channels that no program uses. Their messages do not count.
FENCE = b"fence"


@dataclass(frozen=True)
class Target:
    """The port for each connection of a program, and a function that returns when no message is between two nodes."""

    ports: list[int]
    settle: Callable[[], None] = lambda: None
    # Their first messages may be late.
    has_new_primaries: bool = False


@dataclass
class Push:
    """A message, or the invalidation of one key."""

    text: str
    is_invalidation: bool
    # How many steps of its connection were answered before it.
    position: int
    # Only at Redis: the step that has caused it.
    cause: StepId = (-1, -1)


@dataclass
class Outcome:
    replies: dict[StepId, list[Reply]]
    pushes: list[list[Push]]
    values: list[Reply]
    # Pairs of a step that was answered, and one that was sent later.
    precedes: set[tuple[StepId, StepId]] = field(repr=False)


class Link(Client):
    """A connection that keeps pushed messages apart from replies."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies: list[list[Reply]] = []
        self.pushes: list[Push] = []

    def send(self, *steps: Step) -> None:
        self._socket.sendall(b"".join(encode(command) for one in steps for command in one.commands))

    def receive(self, sent: Step) -> list[Reply]:
        return [self._reply(command[0]) for command in sent.commands]

    def ask(self, asked: Step) -> None:
        self.send(asked)
        self.receive(asked)

    def _reply(self, name: str) -> Reply:
        while True:
            frame = self._stream.peek(1)[:1].decode()
            match self.read():
                case [b"invalidate", keys] | [b"message", b"__redis__:invalidate", keys]:
                    for key in keys if isinstance(keys, list) else [b"all"]:
                        assert isinstance(key, bytes)
                        if FENCE not in key:
                            self.pushes.append(Push(frame + key.decode(), True, len(self.replies)))
                case [b"message" | b"pmessage", *rest]:
                    if FENCE.decode() not in str(rest):
                        self.pushes.append(Push(f"{frame}{rest}", False, len(self.replies)))
                # Other checks compare the texts of errors, and HELLO names the server.
                case Error() as error:
                    return error.split()[0]
                case reply:
                    return None if name == "HELLO" else reply


@contextmanager
def prepared(target: Target, judge: Client, program: Program) -> Iterator[list[Link]]:
    judge.calls(step("FLUSHALL; MSET a 0 b 0 c 0").commands)
    if program.has("e"):
        judge.call("SET", "e", 7, "PX", 1)
        while judge.call("KEYS", "e"):
            pass
    target.settle()
    with ExitStack() as stack:
        links = [stack.enter_context(Link(target.ports[number % len(target.ports)])) for number in range(len(program.modes))]
        first = str(links[0].call("CLIENT", "ID"))
        for link, mode in zip(links, program.modes, strict=True):
            link.ask(step(str(mode).replace("FIRST", first)))
        yield links
        # PUBLISH of the next run must not count them.
        for link in links:
            link.ask(step("RESET"))


def outcome_of(judge: Client, links: list[Link], precedes: set[tuple[StepId, StepId]]) -> Outcome:
    for link in links:
        link.ask(PING)
    replies = {(number, index): reply for number, link in enumerate(links) for index, reply in enumerate(link.replies)}
    values = judge.calls(step("SELECT 1; MGET a b c; SELECT 0; MGET a b c; LLEN l").commands)
    return Outcome(replies, [[*link.pushes] for link in links], values, precedes)


def run_in_order(port: int, judge: Client, program: Program, order: tuple[int, ...]) -> Outcome | None:
    """`order` has the connection of each step. None: one of them is blocked when it has its turn."""

    def is_any_blocked() -> bool:
        return "blocked_clients:1" in str(judge.call("INFO", "clients"))

    done: list[StepId] = []
    blocked: tuple[Link, Step] | None = None
    with prepared(Target([port]), judge, program) as links:
        for number in order:
            link, known = links[number], [len(other.pushes) for other in links]
            if blocked and link is blocked[0]:
                judge.call("RPUSH", "l", "x")
                link.receive(blocked[1])
                return None
            done.append((number, len(link.replies)))
            current = program.steps[number][len(link.replies)]
            blocks = current.has("BLPOP") and judge.call("LLEN", "l") == 0
            link.send(current)
            if blocks:
                wait("BLPOP to block", is_any_blocked)
                blocked = link, current
            else:
                link.replies.append(link.receive(current))
            if blocked and not is_any_blocked():
                served = blocked[0]
                served.replies.append(served.receive(blocked[1]))
                blocked = None
            for other, count in zip(links, known, strict=True):
                if not blocked or other is not blocked[0]:
                    other.ask(PING)
                for push in other.pushes[count:]:
                    push.cause = done[-1]
        return outcome_of(judge, links, {(early, late) for at, late in enumerate(done) for early in done[:at]})


def run_at_once(target: Target, judge: Client, program: Program, dice: random.Random) -> Outcome:
    """Sends drawn parts of the connections' steps, with pauses. Now and then it waits for a connection's replies."""
    sent, precedes = [0 for _ in program.steps], set[tuple[StepId, StepId]]()
    with prepared(target, judge, program) as links:

        def receive(number: int, may_block: bool) -> None:
            link = links[number]
            for awaited in program.steps[number][len(link.replies) : sent[number]]:
                if awaited.has("BLPOP") and not may_block:
                    return
                link.replies.append(link.receive(awaited))

        while left := [number for number, steps in enumerate(program.steps) if sent[number] < len(steps)]:
            number = dice.choice(left)
            end = dice.randint(sent[number] + 1, len(program.steps[number]))
            answered = [(other, index) for other, link in enumerate(links) for index in range(len(link.replies))]
            precedes |= {(early, (number, index)) for early in answered for index in range(sent[number], end)}
            links[number].send(*program.steps[number][sent[number] : end])
            sent[number] = end
            for _ in range(dice.choice([0, 0, 3000, 30000])):
                pass
            if dice.random() < 0.25:
                receive(dice.randrange(len(links)), False)
        for number in range(len(links)):
            receive(number, True)
        if target.has_new_primaries:
            target.settle()
        return outcome_of(judge, links, precedes)
