"""A server process: Shoal, Redis or Valkey."""

import contextlib
import os
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
from collections.abc import Sequence
from typing import Self

from .checks import PATIENCE_S, Failure, check, wait
from .client import Client, TextClient
from .ports import HOST, free_port
from .resp import TextReply, Word

SIGNALS = {"kill -9": signal.SIGKILL, "SIGTERM": signal.SIGTERM, "SIGINT": signal.SIGINT}
# A server refuses to end while it writes the first base of its log, so `end` asks again after this time. It must not be
# shorter: a second SIGINT while the server waits for its replicas means "at once".
ASK_AGAIN_S = 3
# A server that is only compared with another has nothing else to do.
COMPARED_REPLY_S = 10


class Server:
    """A server with a port and a temporary folder of its own. `with` starts it, and removes it at the end.

    `command` is the program with its directives. Unless it names `--dir`, `--bind` or `--save`, the server has its files in
    `dir`, listens at 127.0.0.1 and has no save points. `file` is an RDB file that it loads. Its log is in `home`.
    With `tls` its only port is `tls-port`, and `connect` and `client` use that context.
    """

    process: subprocess.Popen[bytes]

    def __init__(
        self, *command: Word, port: int | None = None, file: str | None = None, tls: ssl.SSLContext | None = None
    ) -> None:
        self.port, self.tls = port or free_port(), tls
        self.home = tempfile.mkdtemp(prefix="shoal-server-")
        self.dir = os.path.join(self.home, "data")
        os.mkdir(self.dir)
        if file:
            shutil.copy(file, os.path.join(self.dir, "dump.rdb"))
        self.command: list[Word] = [*command, "--port", *((0, "--tls-port") if tls else ()), self.port]
        for name, default in (("--dir", self.dir), ("--bind", HOST), ("--save", "")):
            if name not in command:
                self.command += [name, default]
        # Variables that the process gets in addition to those of the script.
        self.environment: dict[str, str] = {}
        self.was_launched = False

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.remove()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None:
            self.print_log()
        self.remove()

    # Starting.

    def start(self, *extra: Word, patience_s: float = PATIENCE_S) -> None:
        """Starts the process on the files that are there, and waits until it has loaded them."""
        self.launch(*extra)
        self.wait_ready(patience_s)

    def launch(self, *extra: Word) -> None:
        """Starts the process and does not wait. The `extra` directives hold for this start alone."""
        command = [str(word) for word in (*self.command, *extra)]
        environment = {**os.environ, **self.environment}
        with open(os.path.join(self.home, "log"), "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        self.was_launched = True

    def wait_ready(self, patience_s: float = PATIENCE_S) -> None:
        """Waits until the server answers PING. Raises `Failure` as soon as the process has ended."""
        wait(f"the server at port {self.port} to load", self._is_ready, patience_s)

    def _is_ready(self) -> bool:
        if not self.is_running():
            raise Failure(f"the server does not start: {self.last_words()}")
        return self.call("PING") == "PONG"

    def is_running(self) -> bool:
        return self.was_launched and self.process.poll() is None

    # Commands.

    def connect(self) -> TextClient:
        return TextClient(self.port, tls=self.tls)

    def client(self, protocol: int = 2) -> Client:
        """A connection that returns replies as they are, in RESP2 or RESP3."""
        client = Client(self.port, COMPARED_REPLY_S, tls=self.tls)
        if protocol == 3:
            client.call("HELLO", 3)
        return client

    def call(self, *words: Word) -> TextReply:
        """One command on a new connection. An error reply raises `RuntimeError`."""
        with self.connect() as connection:
            return connection.call(*words)

    def info(self, field: str) -> str | None:
        """A field of INFO, or None if the server has no such field."""
        with self.connect() as connection:
            return connection.info(field)

    def cli(self, *words: Word) -> str:
        """What the stock redis-cli prints for a command, without the last line end."""
        command = ["redis-cli", "-h", HOST, "-p", str(self.port), *map(str, words)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        if done.returncode != 0:
            raise RuntimeError(done.stderr.strip() or done.stdout.strip())
        return done.stdout.rstrip("\n")

    def file(self) -> str:
        """Saves a snapshot, and returns its path."""
        with self.client() as client:
            check(client.call("SAVE") == b"OK", "SAVE")
        return os.path.join(self.dir, "dump.rdb")

    # The log.

    def log(self) -> str:
        """All that the server has printed, in all of its starts."""
        with open(os.path.join(self.home, "log"), errors="replace") as log:
            return log.read()

    def last_words(self) -> str:
        """The end of the log, as one line."""
        return " / ".join(self.log().strip().split("\n")[-3:])[-400:]

    def print_log(self) -> None:
        if self.was_launched:
            print(f"--- log of {self.command[0]!s} at port {self.port}\n{self.log()[-3000:]}")

    # Ending.

    def kill(self) -> None:
        """Ends the process with SIGKILL, if it runs. Its files stay."""
        if self.is_running():
            self.process.kill()
            self.process.wait()

    def end(self, how: str) -> None:
        """Ends the process by one of `SIGNALS`, or by a command such as "SHUTDOWN SAVE". Asks again if it refuses."""
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            if how in SIGNALS:
                self.process.send_signal(SIGNALS[how])
            else:
                self._send_shutdown(how)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(ASK_AGAIN_S)
                return
        raise Failure(f"{how} did not end the server in {PATIENCE_S} s: {self.last_words()}")

    def _send_shutdown(self, command: str) -> None:
        """Repeats the command until the process has ended. SHUTDOWN has a reply only when it fails."""

        def has_ended() -> bool:
            if self.is_running():
                self.call(*command.split(" "))
            return not self.is_running()

        with contextlib.suppress(Failure):
            wait(command, has_ended)

    def remove(self, is_kept: bool = False) -> None:
        """Kills the process and removes its files. With `is_kept` it prints where they are instead."""
        self.kill()
        if is_kept:
            print(f"files are kept in {self.home}")
        else:
            shutil.rmtree(self.home, ignore_errors=True)


def start_together(servers: Sequence[Server]) -> None:
    """Starts all processes before it waits for the first."""
    for server in servers:
        server.launch()
    for server in servers:
        server.wait_ready()
