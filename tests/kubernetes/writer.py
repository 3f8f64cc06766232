"""Clients that write all the time, and remember what was acknowledged."""

import ssl
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

from harness import PATIENCE_S, Client, Error, check, wait

PAUSE_S = 0.02
TIMEOUT_S, READ_S = 2, 15
# So many keys in a row reach every shard.
ROUND = 50


@dataclass
class Login:
    password: str
    tls: ssl.SSLContext | None = None
    # It is tried if the password is refused, as by a client whose password is being changed.
    next_password: str | None = None

    def at(self, host: str, port: int, reply_s: float = PATIENCE_S) -> Client:
        client = Client(port, reply_s, host, self.tls)
        if any(client.call("AUTH", password) == b"OK" for password in (self.password, self.next_password) if password):
            return client
        client.close()
        raise RuntimeError(f"{host} refuses the password")


class Clients:
    """A writer at each of some ports. All that they have ever written is verified after each event."""

    def __init__(self, scenario: str, host: str, ports: list[int], login: Login) -> None:
        """The last port is the router's."""
        self._scenario, self._router, self._login = scenario, (host, ports[-1]), login
        self._writers = [Writer(host, port, login) for port in ports]

    @contextmanager
    def during(self, event: str, may_see_errors: bool = False) -> Iterator[None]:
        with ExitStack() as writing:
            for writer in self._writers:
                writing.enter_context(writer)
            began = time.monotonic()
            yield
        took_s = time.monotonic() - began
        self.verify()
        gaps = " / ".join(f"{writer.longest_gap_s:.1f}" for writer in self._writers)
        count = sum(writer.count for writer in self._writers)
        print(f"{self._scenario}: {event}: took {took_s:.0f} s, without service {gaps} s, all {count} writes are there")
        errors = [dict(writer.errors) for writer in self._writers]
        check(may_see_errors or not any(errors), f"{event}: clients got errors: {errors}")

    def verify(self) -> None:
        for writer in self._writers:
            lost = wait("the router to read all keys", partial(self._lost_by, writer))[0]
            check(not lost, f"{len(lost)} of {writer.count} acknowledged writes are lost: {lost[:5]}")

    def _lost_by(self, writer: Writer) -> tuple[list[str]]:
        """In a tuple, so that an empty list ends the waiting too."""
        with self._login.at(*self._router, READ_S) as router:
            return (writer.lost(router),)


class Writer:
    """Sets one new key after the other, and repeats each until it is acknowledged. So it stands still while any shard does.

    It follows redirects, and goes back to the Service's name after any trouble.
    """

    def __init__(self, host: str, port: int, login: Login) -> None:
        self._service, self._login = (host, port), login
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
        while self._links:
            self._links.popitem()[1].close()

    def lost(self, router: Client) -> list[str]:
        values = router.call("MGET", *map(self._key, range(self.count)))
        if not isinstance(values, list):
            raise RuntimeError(f"MGET: {values!r}")
        return [self._key(number) for number in range(self.count) if values[number] != b"%d" % number]

    def _wait_for_round(self) -> None:
        goal = self.count + ROUND

        def is_reached() -> bool:
            if self.count < goal:
                raise RuntimeError(f"error replies: {dict(self.errors)}")
            return True

        wait(f"writes at port {self._service[1]}", is_reached, 2 * PATIENCE_S)

    def _key(self, number: int) -> str:
        return f"{self._service[1]}:{number}"

    def _write(self) -> None:
        address, served_at = self._service, time.monotonic()
        while not self._stop.wait(PAUSE_S):
            try:
                if address not in self._links:
                    self._links[address] = self._login.at(*address, TIMEOUT_S)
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
