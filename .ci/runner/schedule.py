"""Runs steps side by side, each when those that it needs have passed."""

import signal
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait

from process import Process, Result
from table import Step


def next_step(waiting: list[Step], running: list[Step], passed: set[str], jobs: int) -> Step | None:
    """The first step that can start. None overtakes a step that waits to run alone."""
    if len(running) >= jobs or any(step.alone for step in running):
        return None
    step = next((step for step in waiting if passed.issuperset(step.needs)), None)
    return None if step and step.alone and running else step


def run_all(
    steps: list[Step],
    script: str,
    seed: Callable[[], int],
    jobs: int,
    may_start: Callable[[], bool] = lambda: True,
    passed_before: frozenset[str] = frozenset(),
) -> Iterator[Result]:
    """The result of each step as it ends. A step fails without running if one that it needs has failed."""
    waiting, passed, failed = list(steps), set(passed_before), set[str]()
    running: dict[Future[Result], Process] = {}
    with ThreadPoolExecutor(jobs) as pool:
        try:
            while True:
                while may_start() and (step := next_step(waiting, [one.step for one in running.values()], passed, jobs)):
                    waiting.remove(step)
                    process = Process(step, script, seed())
                    running[pool.submit(process.wait)] = process
                if not running:
                    return
                for future in wait(running, return_when=FIRST_COMPLETED).done:
                    del running[future]
                    result = future.result()
                    (failed if result.failure else passed).add(result.step.name)
                    yield result
                for blocked in list(waiting):
                    if lacking := failed.intersection(blocked.needs):
                        waiting.remove(blocked)
                        failed.add(blocked.name)
                        yield Result(blocked, 0, f"not run, since {min(lacking)} has failed")
        finally:
            for process in running.values():
                process.send(signal.SIGTERM)
