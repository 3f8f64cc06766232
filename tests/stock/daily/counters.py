"""A client increments counters in turn. A counter only grows, so its value tells how old a cached or restored copy is."""

import itertools
import time
from dataclasses import dataclass

from harness import TextClient

from .deployment import Deployment
from .diary import Diary, clock

KEYS = [f"counter:{number}" for number in range(100)]
PAUSE_S = 0.05


@dataclass(frozen=True)
class Increment:
    value: int
    sent: float
    acknowledged: float


class Counters:
    """`history` has the acknowledged increments of each key. One that has failed is not repeated."""

    def __init__(self, deployment: Deployment, diary: Diary) -> None:
        self.deployment, self.diary = deployment, diary
        self.history = {key: [Increment(0, 0, 0)] for key in KEYS}
        self._failures: dict[float, str] = {}
        self._keys = itertools.cycle(KEYS)
        self._client: TextClient | None = None
        diary.repeat(self._increment, PAUSE_S)

    def _increment(self) -> None:
        key, sent = next(self._keys), time.time()
        try:
            self._client = self._client or TextClient(self.deployment.port, tls=self.deployment.tls)
            value = int(str(self._client.call("INCR", key)))
        except (OSError, RuntimeError) as error:
            self._failures[sent] = str(error)
            if self._client:
                self._client.close()
            self._client = None
            return
        self._expect_at_least(key, value - 1)
        self.history[key].append(Increment(value, sent, time.time()))

    def _expect_at_least(self, key: str, value: int) -> None:
        last = self.history[key][-1]
        fault = f"{key} is {value}, but {last.value} was acknowledged at {clock(last.acknowledged)}"
        self.diary.expect("counters", value >= last.value, fault)

    def judge(self) -> None:
        with TextClient(self.deployment.port, tls=self.deployment.tls) as client:
            for key, value in read_all(client).items():
                self._expect_at_least(key, value)
        count = sum(len(own) - 1 for own in self.history.values())
        self.diary.say(f"counters: {count} increments acknowledged, {len(self._failures)} not")
        self.diary.expect_service("increments", self._failures)


def read_all(client: TextClient) -> dict[str, int]:
    return {key: int(str(client.call("GET", key) or 0)) for key in KEYS}
