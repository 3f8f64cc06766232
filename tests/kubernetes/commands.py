"""Runs the programs of the check, and waits for what they bring about."""

import subprocess
import time
from collections.abc import Callable
from typing import Any

from harness import Failure, wait

type Object = dict[str, Any]

COMMAND_S = 900
# Choice: a look costs a start of kubectl, and pods need the cores.
POLL_S = 1


class Refusal(RuntimeError):
    """A program has ended with an error. The text has all its output."""


def run(*words: object, stdin: str = "") -> str:
    """The standard output of a command. Raises `Refusal` if it fails."""
    command = [str(word) for word in words]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=COMMAND_S, check=False)
    if done.returncode:
        raise Refusal(f"{' '.join(command)[:300]}: {done.stdout}{done.stderr}")
    return done.stdout


def refused(reason: str, action: Callable[[], object]) -> None:
    """Fails unless the action is refused with these words."""
    try:
        action()
    except Refusal as refusal:
        if reason not in str(refusal):
            raise Failure(f"refused, but not with '{reason}': {refusal}") from None
    else:
        raise Failure(f"accepted, where '{reason}' was expected")


def until[T](what: str, is_done: Callable[[], T | None], patience_s: float = 240) -> T:
    """As `harness.wait`, at the pace of Kubernetes."""

    def after_a_pause() -> T | None:
        time.sleep(POLL_S)
        return is_done()

    return wait(what, after_a_pause, patience_s)
