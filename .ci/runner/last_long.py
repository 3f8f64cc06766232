"""The file .ci/last-long: for each step of .ci/long the commit at which it last passed, and its seconds."""

import math
import subprocess
from dataclasses import dataclass
from pathlib import Path

from table import Step

HEAD = "# Written by .ci/long: each step, the commit at which it last passed, and its seconds.\n"
# What a step that has never passed is expected to take.
UNKNOWN_S = 300


@dataclass(frozen=True)
class Pass:
    commit: str
    seconds: int


class LastLong:
    def __init__(self, root: Path) -> None:
        self.root, self.path = root, root / ".ci/last-long"
        self.passes = self.read()

    def read(self) -> dict[str, Pass]:
        text = self.path.read_text() if self.path.exists() else ""
        rows = (line.split() for line in text.splitlines() if line.strip() and not line.startswith("#"))
        return {name: Pass(commit, int(seconds)) for name, commit, seconds in rows}

    def git(self, *words: str) -> str | None:
        done = subprocess.run(["git", *words], cwd=self.root, capture_output=True, text=True, check=False)
        return done.stdout.strip() if done.returncode == 0 else None

    def clean_commit(self) -> str | None:
        """The commit that is checked out. None if the tree has other changes than this file's."""
        changes = self.git("status", "--porcelain", "--", ".", ":!.ci/last-long")
        return self.git("rev-parse", "--short=8", "HEAD") if changes == "" else None

    def record(self, name: str, commit: str, seconds: float) -> None:
        # Another run may have written meanwhile.
        self.passes = self.read() | {name: Pass(commit, math.ceil(seconds))}
        rows = (f"{name:<20} {last.commit} {last.seconds:>5}\n" for name, last in sorted(self.passes.items()))
        self.path.write_text(HEAD + "".join(rows))

    def age(self, step: Step) -> float:
        """Commits since the step passed. Infinite if it never has, or if this clone lacks the commit."""
        last = self.passes.get(step.name)
        count = self.git("rev-list", "--count", f"{last.commit}..HEAD") if last else None
        return int(count) if count else math.inf

    def oldest(self, steps: list[Step], minutes: float, jobs: int) -> list[Step]:
        """The steps that have not passed for the longest time, as many as fit. The oldest is always among them."""
        chosen: list[Step] = []
        left_s = minutes * 60
        for step in sorted(steps, key=self.age, reverse=True):
            seconds = self.passes[step.name].seconds if step.name in self.passes else UNKNOWN_S
            share_s = seconds if step.alone else seconds / jobs
            if not chosen or share_s <= left_s:
                chosen.append(step)
                left_s -= share_s
        return [step for step in steps if step in chosen]
