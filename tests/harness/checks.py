"""How a check fails, and how it waits for a condition."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

PATIENCE_S = 60
POLL_S = 0.005


class Failure(SystemExit):
    """A check has failed. Unless it is caught, the script prints the reason without a traceback and ends with status 1."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.code = f"FAILED: {reason}"


def check(condition: object, what: str) -> None:
    """Raises `Failure` unless the condition is true."""
    if not condition:
        raise Failure(what)


def wait(what: str, is_done: Callable[[], T | None], patience_s: float = PATIENCE_S, poll_s: float = POLL_S) -> T:
    """Polls until `is_done` returns a true value, and returns that value. Raises `Failure` after `patience_s`.

    A refused connection (`OSError`) and an error reply (`RuntimeError`) mean "not yet".
    """
    deadline = time.monotonic() + patience_s
    last: Exception | None = None
    while time.monotonic() < deadline:
        try:
            if result := is_done():
                return result
        except (OSError, RuntimeError) as error:
            last = error
        time.sleep(poll_s)
    raise Failure(f"waited {patience_s} s in vain for {what} (last: {last})")
