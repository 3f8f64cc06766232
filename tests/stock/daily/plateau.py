"""The resident memory of the nodes that run from the upgrade to the end. The data do not grow, so it must level off."""

from harness import Server
from harness.memory import MIB, describe, is_level, resident_bytes

from .diary import Diary

GROWTH_MAX = 3 * MIB
PAUSE_S = 2


class Plateau:
    def __init__(self, nodes: list[Server], diary: Diary) -> None:
        self.diary = diary
        self.samples: dict[Server, list[int]] = {node: [] for node in nodes}
        diary.repeat(self._sample, PAUSE_S)

    def _sample(self) -> None:
        for node, own in self.samples.items():
            own.append(resident_bytes(node))

    def judge(self) -> None:
        for node, own in self.samples.items():
            self.diary.say(f"memory of {node.port}: {describe(own)}")
            self.diary.expect("memory", is_level(own, GROWTH_MAX), f"that of {node.port} has not reached a plateau")
