"""The resident memory of a server, and whether its samples level off."""

import statistics
from collections.abc import Sequence
from pathlib import Path

from .server import Server

MIB = 1 << 20


def resident_bytes(server: Server) -> int:
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) << 10


def is_level(samples: Sequence[int], growth_max: int) -> bool:
    """Whether the last quarter takes at most `growth_max` bytes more than the second. The first warms up."""
    _, second, _, last = _quarters(samples)
    return last <= second + growth_max


def describe(samples: Sequence[int]) -> str:
    return f"{', '.join(f'{size / MIB:.1f}' for size in _quarters(samples))} MiB in the quarters"


def _quarters(samples: Sequence[int]) -> list[float]:
    return [statistics.median(samples[len(samples) * at // 4 : len(samples) * (at + 1) // 4]) for at in range(4)]
