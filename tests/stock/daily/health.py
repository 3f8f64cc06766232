"""Compares the verdict of each node ("Health" in docs/monitoring.md) with what a client of that node gets."""

import http.client
import time
from collections import Counter

from harness import Client, Error, Server
from harness.ports import HOST
from harness.resp import Reply

from .deployment import NODE_TIMEOUT_S, Deployment, port_of
from .diary import Diary, clock

# Their slots are 15495, 3300, 7365 and 11298, so each shard has some.
KEYS = ["probe:{a}", "probe:{b}", "probe:{c}", "probe:{d}"]
PAUSE_S = 0.25
# The verdict and the commands are not of one instant. They may differ for so long.
MISMATCH_MAX_S = 1
# A write may wait for a replica, and a command for a failover, for twice the node timeout.
REPLY_S = 3 * NODE_TIMEOUT_S


class Health:
    def __init__(self, deployment: Deployment, diary: Diary) -> None:
        self.diary = diary
        self.probes = [Probe(node, diary) for node in deployment.nodes]

    def judge(self) -> None:
        matches = sum((probe.matches for probe in self.probes), Counter[str]())
        mismatches = sum(probe.mismatches for probe in self.probes)
        self.diary.say(f"health: verdicts that matched: {dict(matches)}. {mismatches} did not")
        self.diary.expect("health", {"none", "writes", "all"} <= set(matches), "not each verdict was seen")


class Probe:
    def __init__(self, node: Server, diary: Diary) -> None:
        self.node, self.diary = node, diary
        self.matches: Counter[str] = Counter()
        self.mismatches = 0
        self._client: Client | None = None
        self._mismatch_since: float | None = None
        diary.repeat(self._step, PAUSE_S)

    def _step(self) -> None:
        try:
            self._client = self._client or Client(self.node.port, REPLY_S, tls=self.node.tls)
            self._compare(self._client)
        except (OSError, RuntimeError, http.client.HTTPException) as error:
            self.diary.expect("health", not isinstance(error, TimeoutError), f"{self.node.port} is silent for {REPLY_S} s")
            if self._client:
                self._client.close()
            self._client = self._mismatch_since = None

    def _compare(self, client: Client) -> None:
        """Release 0.3.0 has no verdict."""
        began = time.time()
        if not (verdict := _verdict(client)):
            return
        reads, writes = (_refusals(client.calls([(command, key) for key in KEYS])) for command in ("GET", "INCR"))
        refused = "all" if reads else "writes" if writes else "none"
        says_ready = verdict == "all" and self._is_ready()
        if _verdict(client) != verdict:
            return
        if verdict == "some" or (verdict == refused and not says_ready):
            self.matches[verdict] += 1
            self._mismatch_since = None
            return
        self.mismatches += 1
        since = self._mismatch_since = self._mismatch_since or began
        fault = f"since {clock(since)} {self.node.port} says that it refuses {verdict}{' but is ready' if says_ready else ''}"
        self.diary.expect("health", began - since <= MISMATCH_MAX_S, f"{fault}. Reads get {reads}, and writes {writes}")

    def _is_ready(self) -> bool:
        page = http.client.HTTPSConnection(HOST, port_of(self.node, "http-port"), timeout=REPLY_S, context=self.node.tls)
        try:
            page.request("GET", "/ready")
            return page.getresponse().status == 200
        finally:
            page.close()


def _verdict(client: Client) -> str:
    info = client.call("INFO", "clients")
    assert isinstance(info, bytes)
    return info.decode().partition("refused_commands:")[2].partition("\r")[0]


def _refusals(replies: list[Reply]) -> list[str]:
    """A redirect is no refusal."""
    return sorted({reply.decode() for reply in replies if isinstance(reply, Error) and not reply.startswith(b"MOVED")})
