"""What happened when, which judges have found faults, and the threads that run all day.

Times are those of the wall clock, as in the backup and in the logs of the nodes.
"""

import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime

# Further faults of a judge are only counted.
PRINTED_MAX = 10
# A request that was sent so long before a disturbance may still meet it.
IN_FLIGHT_S = 1


@dataclass
class Disturbance:
    """From the moment at which a node stops until the cluster is whole again."""

    began: float
    ended: float
    may_break_backup: bool


class Diary:
    def __init__(self) -> None:
        self.faults: Counter[str] = Counter()
        self.disturbances: list[Disturbance] = []
        self._is_over = threading.Event()
        self._threads: list[threading.Thread] = []

    def say(self, text: str) -> None:
        print(f"{clock(time.time())} {text}\n", end="", flush=True)

    def expect(self, judge: str, condition: object, fault: str) -> None:
        """The day goes on after a fault, so that each judge has its say."""
        if not condition:
            self.faults[judge] += 1
            if self.faults[judge] <= PRINTED_MAX:
                self.say(f"FAULT of {judge}: {fault}")

    @contextmanager
    def disturbance(self, text: str, may_break_backup: bool = False) -> Iterator[None]:
        self.say(text)
        began = time.time()
        yield
        self.disturbances.append(Disturbance(began, time.time(), may_break_backup))

    def expect_service(self, what: str, failures: Mapping[float, str]) -> None:
        """`failures` has what went wrong with requests, by the time at which they were sent."""
        calm = [at for at in failures if not any(it.began - IN_FLIGHT_S <= at <= it.ended for it in self.disturbances)]
        first = "; ".join(f"{clock(at)} {failures[at]}" for at in calm[:PRINTED_MAX])
        self.expect("service", not calm, f"{len(calm)} {what} have failed in a whole cluster: {first}")

    def repeat(self, step: Callable[[], object], pause_s: float) -> None:
        """Runs `step` in a thread of its own until `stop`."""

        def run() -> None:
            try:
                while not self._is_over.wait(pause_s):
                    step()
            except BaseException:
                self.expect("script", False, traceback.format_exc())

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def stop(self) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join()


def clock(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).strftime("%H:%M:%S.%f")[:-3]
