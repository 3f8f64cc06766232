"""The table of steps, .ci/steps.toml. Its head explains the fields."""

import tomllib
from dataclasses import dataclass, field, replace
from pathlib import Path

SCRIPTS = ("run", "long", "hunt")


@dataclass(frozen=True)
class Step:
    name: str
    about: str
    command: str
    # The scripts that have the step, each with its count, or with True.
    counts: dict[str, int] = field(default_factory=dict)
    needs: list[str] = field(default_factory=list)
    sim: bool = False
    alone: bool = False
    idle: bool = False
    network: bool = False
    minutes: float = 30


@dataclass(frozen=True)
class Table:
    seed: int
    steps: dict[str, Step]

    @staticmethod
    def read(path: Path) -> Table:
        rows = tomllib.loads(path.read_text())
        seed = rows.pop("seed")
        steps = {}
        for name, row in rows.items():
            counts = {script: row.pop(script) for script in SCRIPTS if script in row}
            steps[name] = Step(name, counts=counts, **row)
        return Table(seed, steps)

    def of(self, script: str) -> list[Step]:
        steps = [step for step in self.steps.values() if script in step.counts]
        # The few seeds of .ci/run take less time than the optimised build.
        return [replace(step, needs=["simulations"]) if step.sim and script != "run" else step for step in steps]

    def with_needs(self, steps: list[Step]) -> list[Step]:
        """These steps and all that they need. Each stands behind what it needs, and otherwise in the given order."""
        ordered: dict[str, Step] = {}
        for step in steps:
            for needed in self.with_needs([self.steps[name] for name in step.needs]):
                ordered.setdefault(needed.name, needed)
            ordered.setdefault(step.name, step)
        return list(ordered.values())
