"""What `run.py` needs to know of a library's test suite."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

# Most suites look for their server here.
PORT = 6379
# A whole suite takes a few minutes on a busy machine.
RUN_S = 900

# The tests that ran, by name. The value is None for a test that passed, and else says why it failed.
Results = dict[str, str | None]


@dataclass(frozen=True)
class Suite:
    """`fetch` fills an empty folder and may use the network. It returns the place of the tests.

    `run` takes that place and the names of tests, or None for all, and runs them against `port`.
    """

    version: str
    programs: tuple[str, ...]
    fetch: Callable[[str], str]
    run: Callable[[str, Collection[str] | None], Results]
    # A little below the number of tests that run. Fewer mean that the suite has stopped early or skips too much.
    tests_min: int
    # The set-ups that the suite runs against. `run.py` describes them.
    ways: tuple[str, ...] = ("server", "router")
    port: int = PORT
    # Of each server, beside those for all suites.
    options: tuple[str, ...] = ()
