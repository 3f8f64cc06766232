"""Runs one call on a server, and measures the peak of the process's resident memory and its processor time."""

import contextlib
import re
import resource
import select
import socket
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from samples import ASKED, FIXTURES
from table import Command

from harness import PATIENCE_S, SERVER, Error, Server, check, encode
from harness.ports import HOST
from harness.resp import Word

MIB = 1 << 20
# Small limits keep the check short. A query may take more than `maxmemory`, so it would evict keys if it counted for that.
MAXMEMORY, MAXMEMORY_QUERIES, GRAPH_QUERY_MEMORY, TIMEOUT_MS = 32 * MIB, 64 * MIB, 48 * MIB, 3000
SETTINGS: dict[str, Word] = {
    "maxmemory": MAXMEMORY,
    "maxmemory-policy": "allkeys-lru",
    "maxmemory-queries": MAXMEMORY_QUERIES,
    "graph-query-memory": GRAPH_QUERY_MEMORY,
    "graph-timeout": TIMEOUT_MS,
    "search-timeout": TIMEOUT_MS,
    "proto-max-bulk-len": 16 * MIB,
}
# A call without a bound ends the server here, and does not take the machine's memory.
ADDRESS_SPACE = 3 << 30
# A server that has grown by this much is replaced, since a call could use its free memory unseen.
GROWTH_MAX = 32 * MIB
POLL_S = 0.01
LAST_WORD = b"the reply has ended"


@dataclass(frozen=True)
class Outcome:
    # The start of the first reply.
    reply: bytes
    # Why there is no whole reply, or "".
    breakdown: str
    request_bytes: int
    peak_bytes: int
    cpu_s: float
    evicted_keys: int

    def is_accepted(self) -> bool:
        return not self.breakdown and not self.reply.startswith(b"-")


class Probe:
    """A server that has the fixture of a command's group before each call."""

    def __init__(self) -> None:
        self.buffer = bytearray(MIB)
        self.refused_settings: set[str] = set()
        self.spent_s = 0.0
        self._start()

    def _start(self) -> None:
        self.stack = contextlib.ExitStack()
        self.server = Server(SERVER, "--workers", 1)
        self.stack.callback(self.server.remove)
        self.server.start()
        self.pid = self.server.process.pid
        resource.prlimit(self.pid, resource.RLIMIT_AS, (ADDRESS_SPACE, ADDRESS_SPACE))
        resource.prlimit(self.pid, resource.RLIMIT_CORE, (0, 0))
        self.control = self.stack.enter_context(self.server.client())
        self.refused_settings |= {name for name in SETTINGS if self.control.call("CONFIG", "SET", name, SETTINGS[name]) != b"OK"}
        self.caller, self.other = (self.stack.enter_context(socket.create_connection((HOST, self.server.port))) for _ in range(2))
        self.caller.sendall(encode(["CLIENT", "ID"]))
        self.caller_id = int(self.caller.recv(100)[1:])
        self.other.sendall(encode(["CLIENT", "REPLY", "OFF"]))
        self.loaded_group = ""
        self.fresh_bytes = self._status("VmRSS")

    def close(self) -> None:
        self.spent_s += self._cpu_s()
        self.stack.close()

    def run(self, command: Command, calls: Sequence[Sequence[str]], cpu_max_s: float) -> Outcome:
        """Sends the calls as one pipeline. The server is replaced if it has not answered after `cpu_max_s`."""
        self._load(command.group if command.group in FIXTURES else "generic")
        requests = [encode(map(self._asked, words) if len(words) < 100 else words) for words in calls]
        evicted, cpu_s = self._evicted_keys(), self._cpu_s()
        # This sets VmHWM to VmRSS: see proc(5).
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")
        resident = self._status("VmRSS")
        reply, breakdown = self._exchange(b"".join(requests), "blocking" in command.flags, cpu_s + cpu_max_s)
        peak, cpu_s = self._status("VmHWM"), self._cpu_s() - cpu_s
        evicted = 0 if breakdown else self._evicted_keys() - evicted
        if breakdown or peak > self.fresh_bytes + GROWTH_MAX:
            self.close()
            self._start()
        # Searches leave cursors behind.
        elif evicted or "readonly" not in command.flags or command.group == "search":
            self.loaded_group = ""
        return Outcome(reply, breakdown, max(map(len, requests)), max(0, peak - resident), cpu_s, evicted)

    def _load(self, group: str) -> None:
        if group != self.loaded_group:
            self.control.calls([["FLUSHALL", "SYNC"], ["FUNCTION", "FLUSH"]])
            errors = [reply for reply in self.control.calls([*FIXTURES[group], ["COPY", "k", "k2"]]) if isinstance(reply, Error)]
            check(not errors, f"the fixture of {group} is refused: {errors[:1]}")
            self.loaded_group = group
        self.control.call("MEMORY", "PURGE")

    def _asked(self, word: str) -> Word:
        if word not in ASKED:
            return word
        question, at = ASKED[word]
        reply = self.control.call(*question.split())
        answer = reply[at] if isinstance(reply, list) and at is not None else reply
        assert isinstance(answer, bytes | int)
        return answer

    def _exchange(self, request: bytes, may_block: bool, cpu_end_s: float) -> tuple[bytes, str]:
        """Replies are not parsed, since some have millions of elements. An ECHO shows where they end."""
        unsent, head, tail = memoryview(request + encode(["ECHO", LAST_WORD])), b"", b""
        heard = time.monotonic()
        try:
            while not tail.endswith(LAST_WORD + b"\r\n"):
                readable, writable, _ = select.select([self.caller], [self.caller] if unsent else [], [], POLL_S)
                if writable:
                    unsent = unsent[self.caller.send(unsent, socket.MSG_DONTWAIT) :]
                if readable:
                    size = self.caller.recv_into(self.buffer)
                    if not size:
                        raise ConnectionResetError
                    head, heard = head or bytes(self.buffer[: min(size, 120)]), time.monotonic()
                    tail = tail[-40:] + self.buffer[max(0, size - 40) : size]
                elif not writable:
                    # A write of another client is what would evict keys.
                    self.other.sendall(encode(["CLIENT", "UNBLOCK", self.caller_id] if may_block else ["SET", "visit", 1]))
                if self._cpu_s() > cpu_end_s or time.monotonic() > heard + 2 * PATIENCE_S:
                    return head, "no reply"
        except ConnectionError:
            # A process that ends closes its connections a little before it is gone.
            time.sleep(0.5)
            cause = re.search(r"memory allocation.*|panicked.*\n.*|.*overflowed.*", self.server.log())
            return head, f"the server ended: {cause and cause[0]!r}" if not self._status("VmRSS") else "the connection was closed"
        return head, ""

    def _evicted_keys(self) -> int:
        return int(re.findall(r"\\nevicted_keys:(\d+)", str(self.control.call("INFO", "stats")))[0])

    def _status(self, field: str) -> int:
        """In bytes. 0 if the process has ended."""
        found = re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        return int(found[1]) << 10 if found else 0

    def _cpu_s(self) -> float:
        """Of all threads, also those that have ended. This is the clock that clock_getcpuclockid(3) returns."""
        return time.clock_gettime(~self.pid << 3 | 2)
