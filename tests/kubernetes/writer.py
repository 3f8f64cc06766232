"""A client that writes all the time, and remembers what was acknowledged."""

import ssl
import threading
import time
from collections import Counter

from chart import PASSWORD

from harness import PATIENCE_S, Client, Error, check, wait

PAUSE_S = 0.005
TIMEOUT_S = 1
# So many keys in a row reach every shard.
ROUND = 50


def log_in(host: str, port: int, tls: ssl.SSLContext | None, reply_s: float = PATIENCE_S) -> Client:
    client = Client(port, reply_s, host, tls)
    reply = client.call("AUTH", PASSWORD)
    if reply != b"OK":
        raise RuntimeError(f"AUTH: {reply!r}")
    return client


class Writer:
    """Sets one new key after the other, and repeats each until it is acknowledged. So it stands still while any shard does.

    It follows redirects, and goes back to the Service's name after any trouble.
    """

    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        self._service, self._tls = (host, port), tls
        self._links: dict[tuple[str, int], Client] = {}
        self.count = 0
        self.longest_gap_s = 0.0
        self.errors: Counter[str] = Counter()
        self._stop = threading.Event()

    def __enter__(self) -> None:
        self._stop.clear()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()
        self._wait_for_round()
        self.longest_gap_s, self.errors = 0.0, Counter()

    def __exit__(self, failure: object, *_: object) -> None:
        if not failure:
            self._wait_for_round()
        self._stop.set()
        self._thread.join()

    def verify(self, router: Client) -> None:
        values = router.call("MGET", *map(self._key, range(self.count)))
        assert isinstance(values, list), values
        lost = [self._key(number) for number in range(self.count) if values[number] != b"%d" % number]
        check(not lost, f"{len(lost)} of {self.count} acknowledged writes are lost: {lost[:5]}")

    def _wait_for_round(self) -> None:
        goal = self.count + ROUND

        def is_reached() -> bool:
            if self.count < goal:
                raise RuntimeError(f"error replies: {dict(self.errors)}")
            return True

        wait(f"writes at port {self._service[1]}", is_reached)

    def _key(self, number: int) -> str:
        return f"{self._service[1]}:{number}"

    def _write(self) -> None:
        address, served_at = self._service, time.monotonic()
        while not self._stop.wait(PAUSE_S):
            try:
                if address not in self._links:
                    self._links[address] = log_in(*address, self._tls, TIMEOUT_S)
                reply = self._links[address].call("SET", self._key(self.count), self.count)
            except (OSError, RuntimeError):
                if link := self._links.pop(address, None):
                    link.close()
                address = self._service
                continue
            if reply == b"OK":
                now = time.monotonic()
                self.longest_gap_s, served_at = max(self.longest_gap_s, now - served_at), now
                self.count += 1
            elif isinstance(reply, Error) and reply.startswith(b"MOVED "):
                host, _, port = reply.split()[2].decode().rpartition(":")
                address = (host, int(port))
            else:
                self.errors[repr(reply)] += 1
                address = self._service
