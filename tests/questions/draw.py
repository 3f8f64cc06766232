"""Random choices, and the words, tags and numbers that documents and questions share."""

import random
from collections.abc import Sequence
from typing import TypeVar

T = TypeVar("T")

WORDS = (
    *("oak", "elm", "red", "bike", "bikes", "biking", "run", "runs", "running", "runner", "walnut", "wall", "walls", "tide"),
    *("Harbour", "harbor", "city", "cities", "john", "jon", "Stephen", "steven", "christopher", "kristof", "kinder", "kind"),
    *("café", "straße", "2024", "40", "b52", "snake_case", "x", "wi\\-fi"),
)
STOP_WORDS = ("the", "and", "of")
TAGS = ("red", "Red", "blue", "green", "dark blue", "new york", "ACME", "a-b", "me@x.org", "42", "4.5", "café", "redwood", "true")
NUMBERS = (0, 1, 2, 3, 5, 7, 10, 30, 42, 100, -1, -12, 0.5, 2.25, -3.75, 19.99, 1e6, 1684900000, 1234567.891)
PLACES = ((13.4, 52.5), (13.41, 52.52), (2.35, 48.85), (-0.12, 51.5), (-74.0, 40.7), (151.2, -33.87), (0.0, 0.0))


class Draw(random.Random):
    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def one(self, *choices: T) -> T:
        return self.choice(choices)

    def some(self, choices: Sequence[T], least: int, most: int) -> list[T]:
        return self.sample(choices, min(len(choices), self.randint(least, most)))

    def maybe(self, probability: float, *words: T) -> list[T]:
        return list(words) if self.chance(probability) else []

    def shape(self, shift: float = 0) -> str:
        """A point, a triangle or a rectangle. Shapes with different shifts never just touch."""
        x, y, size = self.randint(1, 12) + shift, self.randint(1, 12) + shift * 0.4, self.one(1, 3, 9)
        corners = [(x, y), (x, y + size), *self.maybe(0.7, (x + size, y + size)), (x + size, y), (x, y)]
        return f"POINT({x} {y})" if self.chance(0.2) else f"POLYGON(({', '.join(f'{a} {b}' for a, b in corners)}))"
