"""The clients of the training. An error reply fails it, so no story turns into a training of error paths unnoticed."""

import random
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass

from stories import SCRIPTS, Book, Command, Run

from harness import Client, Error, check
from harness.resp import Reply

# Runs of one client use so many sets of keys in turn.
KEY_SETS = 60
# A client writes a whole pipeline before it reads.
PIPELINE_MAX = 200


def has_error(reply: Reply) -> bool:
    return isinstance(reply, Error) or (isinstance(reply, list) and any(isinstance(item, Error) for item in reply))


def send(client: Client, commands: list[Command], depth: int = PIPELINE_MAX) -> None:
    for start in range(0, len(commands), depth):
        part = commands[start : start + depth]
        for command, reply in zip(part, client.calls(part), strict=True):
            if has_error(reply):
                check(False, f"{str(command)[:300]} got {str(reply)[:300]}")


@dataclass
class Clients:
    port: int
    # Of the full training.
    share: float
    tls: ssl.SSLContext | None = None
    # The share of runs whose keys have a hash tag.
    tagged: float = 0.2

    def connect(self) -> Client:
        return Client(self.port, tls=self.tls)

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.share))

    def tell(self, name: str, rounds: int) -> None:
        """Runs each story of a book `rounds` times its weight: a third with a lone client, and the rest with several at once."""
        book = Book.read(name)
        with self.connect() as client:
            send(client, [["SCRIPT", "LOAD", text] for text in SCRIPTS.values() if not text.startswith("#!lua name")])
            send(client, Run(random.Random(name), "").commands(book.setup))
        runs = [story for story in book.stories for _ in range(self.scaled(rounds * story.weight))]
        random.Random(name).shuffle(runs)

        def one_client(number: int, first: int, step: int) -> None:
            draw = random.Random(f"{name} {number}")
            with self.connect() as client:
                send(client, [["HELLO", "3" if number % 3 == 2 else "2"]])
                for story in runs[first::step]:
                    owner = f"{name}:{number}:{draw.randrange(KEY_SETS)}"
                    prefix = f"app:{{{owner}}}:" if draw.random() < self.tagged else f"app:{owner}:"
                    send(client, Run(draw, prefix).commands(story), draw.choice((1, 1, 1, 4, 20, PIPELINE_MAX)))

        one_client(0, 0, 3)
        with ThreadPoolExecutor(8) as threads:
            firsts = [first for first in range(12) if first % 3]
            list(threads.map(one_client, firsts, firsts, [12] * len(firsts)))

    def connect_often(self, count: int) -> None:
        """A connection for each request, as PHP has it."""
        for number in range(self.scaled(count)):
            with self.connect() as client:
                greeting: list[Command] = [["CLIENT", "SETINFO", "LIB-NAME", "training"], ["SELECT", "0"]] if number % 2 else []
                send(client, [*greeting, ["GET", f"visitor:{number}"]], 1)

    def wake_others(self, count: int) -> None:
        """Commands that another client waits for: pushes, published messages and invalidations."""
        with ExitStack() as stack:
            writer, waiter, cache, *subscribers = (stack.enter_context(self.connect()) for _ in range(9))
            send(writer, [["XGROUP", "CREATE", "{w}events", "readers", "$", "MKSTREAM"]])
            send(cache, [["HELLO", "3"], ["CLIENT", "TRACKING", "ON"]])
            for number, subscriber in enumerate(subscribers):
                send(subscriber, [["PSUBSCRIBE", "room.*"] if number % 3 == 0 else ["SUBSCRIBE", "room.1"]])
            waits = [
                ("BRPOP {w}urgent {w}jobs 0", "LPUSH {w}jobs mail"),
                ("BZPOPMIN {w}marker 0", "ZADD {w}marker 0 0"),
                ("XREADGROUP GROUP readers one NOACK BLOCK 0 STREAMS {w}events >", "XADD {w}events MAXLEN ~ 500 * kind click"),
            ]
            for number in range(self.scaled(count)):
                wait, write = waits[number % len(waits)]
                waiter.send_only([wait.split()])
                send(cache, [["GET", "{w}setting"]])
                messages = 1 if number % 8 else 12
                send(writer, [["PUBLISH", "room.1", "x" * (number % 200)]] * messages)
                send(writer, [[*write.split()], ["SET", "{w}setting", str(number)]], 1)
                for client in (waiter, cache, *subscribers * messages):
                    check(not has_error(client.read()), f"a client that waits in {wait} got an error")
