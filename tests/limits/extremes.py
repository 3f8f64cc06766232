"""Makes extreme calls from an ordinary one, by the declared types of its arguments."""

import re
from collections.abc import Container, Iterator, Sequence

from samples import LONG
from table import Argument, Call, Repeat, Word

# The ends of the type, and sizes that pass a check of the range but are too large to be served carelessly.
INTEGERS = [str(number) for number in (0, -1, 60_000, -500_000, 20_000_000, -20_000_000, 2**32 - 1, 2**63 - 1, -(2**63) + 1)]
DOUBLES = ["1e308", "-1e308", "1e-300", "0.9999999999", "inf"]
# A pattern that makes a matcher go back.
PATTERN = "*x" * (len(LONG) // 2) + "y"
# With an element of 100 KB these repeats ask for 1 GB.
REPEATS = 10_000


def extremes(call: Call, done: Container[Argument | None] = ()) -> Iterator[list[str]]:
    """Each word is made extreme, and each repeatable part is repeated, but not the arguments that are `done`."""
    texts = call.texts()
    is_new = [word.type != "token" and word.argument not in done for word in call.words]
    for at, word in enumerate(call.words):
        for text in _extreme_texts(word) if is_new[at] else ():
            yield [*texts[:at], text, *texts[at + 1 :]]
    # Numbers may multiply each other, as the width and the depth of a sketch do.
    counts = [repeat.count_at for repeat in call.repeats]
    numbers = [at for at, word in enumerate(call.words) if word.type == "integer" and at not in counts]
    if len(numbers) > 1 and any(is_new):
        for number in INTEGERS:
            yield [number if at in numbers else text for at, text in enumerate(texts)]
    for repeat in call.repeats:
        if any(is_new[repeat.start : repeat.end]):
            yield _repeated(call, [repeat], are_different=False)
            yield _repeated(call, [repeat], are_different=True)
    # Some lists must be equally long, as the keys and the weights of ZUNION.
    if len(call.repeats) == 2 and call.repeats[0].end <= call.repeats[1].start and any(is_new):
        yield _repeated(call, call.repeats, are_different=False)


def _extreme_texts(word: Word) -> list[str]:
    if word.type in ("integer", "unix-time"):
        return INTEGERS
    if word.type == "double":
        return DOUBLES
    if word.type == "key":
        return [LONG]
    # The table declares some numbers as strings. A text that is repeated is often still valid, as a query or a path is.
    numbers = INTEGERS + DOUBLES if re.fullmatch(r"[-\d.]+", word.text) else []
    return [LONG, PATTERN, word.text * (len(LONG) // max(1, len(word.text))), *numbers]


def _repeated(call: Call, repeats: Sequence[Repeat], are_different: bool) -> list[str]:
    texts = call.texts()
    for repeat in reversed(repeats):
        words = call.words[repeat.start : repeat.end]
        texts[repeat.end : repeat.end] = [
            f"{word.text}{number}" if are_different and word.type != "token" else word.text
            for number in range(REPEATS)
            for word in words
        ]
        if repeat.count_at is not None:
            texts[repeat.count_at] = str(int(texts[repeat.count_at]) + REPEATS * repeat.step)
    return texts
