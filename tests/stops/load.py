"""Writers whose acknowledged writes are known.

Each writer has a connection and keys of its own, and carries out numbered steps; what step i says follows from i alone. So
the keys of a writer are right if, and only if, they are what its first k steps make, for some k. How many steps were
acknowledged then says how many are lost.
"""

import bisect
import socket
import threading
import time

from harness import encode

WRITERS = 16
KEYS = 1_250  # of each writer
FILL_AT_ONCE = 500
PAD = "".join(f"{i * 2654435761 % 2**32:08x}" for i in range(64))
NOTHING = -1  # the step before the first: no key is there


def value(step):
    """About 100 bytes that say which step wrote them."""
    return f"{step}:{PAD[step % 400:step % 400 + 96]}"


def commands(writer, step):
    """What the writer says in this step: one command or one transaction."""
    key = f"key:{writer}:{step * 7919 % KEYS}"
    kind = step % 8
    if kind in (1, 5):
        return [["INCR", f"counter:{writer}"]]
    if kind in (2, 6):
        # Of keys in several slots, so that half of it would be seen.
        return [["MULTI"], ["RPUSH", f"list:{writer}", str(step)], ["INCR", f"pushed:{writer}"], ["SET", key, value(step)],
                ["EXEC"]]
    if kind == 7:
        return [["DEL", key]]
    return [["SET", key, value(step)]]


def reply_lines(step):
    """How many lines answer it: each reply and each element of EXEC's has one."""
    return 8 if step % 8 in (2, 6) else 1


def carry_out(state, said):
    """Does to a dict what the commands do to the writer's keys."""
    for name, *words in said:
        if name == "SET":
            state[words[0]] = words[1]
        elif name == "INCR":
            state[words[0]] = str(int(state.get(words[0], "0")) + 1)
        elif name == "RPUSH":
            state.setdefault(words[0], []).append(words[1])
        elif name == "DEL":
            state.pop(words[0], None)
        else:
            assert name in ("MULTI", "EXEC"), name


class Writer(threading.Thread):
    """Step 0 fills its keys; the thread carries out the others, `depth` of them at a time."""

    def __init__(self, number, port, depth):
        super().__init__(daemon=True)
        self.number, self.port, self.depth = number, port, depth
        self.sent, self.acked = [], []  # when, by step
        self.flushes = set()  # steps that were a FLUSHALL instead
        self.refused = None  # an error that was answered
        self.turn, self.may_write = threading.Lock(), threading.Event()
        self.is_over = False

    # The model.

    def base(self):
        return {f"key:{self.number}:{i}": f"0:{PAD[i % 400:i % 400 + 96]}" for i in range(KEYS)}

    def advance(self, state, step):
        """Makes the state after step - 1 that after `step`."""
        if step == 0:
            state.update(self.base())
        elif step in self.flushes:
            state.clear()
        else:
            carry_out(state, commands(self.number, step))

    # The thread.

    def run(self):
        try:
            connection = socket.create_connection(("127.0.0.1", self.port), 60)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while not self.is_over and not self.refused:
                self.may_write.wait()
                with self.turn:
                    if self.may_write.is_set():
                        self._write(connection)
        except OSError:
            pass  # the server has ended

    def _write(self, connection):
        first = len(self.sent)
        steps = range(first, first + self.depth)
        message = b"".join(encode(words) for step in steps for words in commands(self.number, step))
        self.sent.extend([time.monotonic()] * self.depth)
        connection.sendall(message)
        rest, missing = b"", reply_lines(first)
        while len(self.acked) < len(self.sent):
            received = connection.recv(65536)
            if not received:
                raise ConnectionError("the server has closed the connection")
            *complete, rest = (rest + received).split(b"\r\n")
            now = time.monotonic()
            for line in complete:
                if line.startswith((b"-", b"*-1")):
                    self.refused = line.decode("latin1")
                    return
                missing -= 1
                if missing == 0:
                    self.acked.append(now)
                    missing = reply_lines(len(self.acked))


class Load:
    def __init__(self, port, depths):
        self.writers = [Writer(number, port, depth) for number, depth in enumerate(depths)]

    def fill(self, connection):
        """Step 0 of all writers."""
        begun = time.monotonic()
        for writer in self.writers:
            items = list(writer.base().items())
            pieces = [items[i:i + FILL_AT_ONCE] for i in range(0, len(items), FILL_AT_ONCE)]
            connection.calls([["MSET", *(word for item in piece for word in item)] for piece in pieces])
        for writer in self.writers:
            writer.sent.append(begun)
            writer.acked.append(time.monotonic())

    def start(self):
        for writer in self.writers:
            writer.may_write.set()
            writer.start()

    def flush(self, connection):
        """FLUSHALL between two steps of each writer. `OSError`, `RuntimeError`: the server ended meanwhile."""
        for writer in self.writers:
            writer.may_write.clear()
        for writer in self.writers:
            writer.turn.acquire()
        try:
            if any(len(w.acked) < len(w.sent) for w in self.writers):
                raise ConnectionError("the server has ended")
            now = time.monotonic()
            for writer in self.writers:
                writer.flushes.add(len(writer.sent))
                writer.sent.append(now)
            connection.call("FLUSHALL")
            now = time.monotonic()
            for writer in self.writers:
                writer.acked.append(now)
        finally:
            for writer in self.writers:
                writer.turn.release()
                writer.may_write.set()

    def stop(self):
        """Waits until each has carried out its step, or has found the server gone."""
        for writer in self.writers:
            writer.is_over = True
            writer.may_write.set()
        for writer in self.writers:
            if writer.ident:
                writer.join()

    def acknowledged(self, until=None):
        """The last acknowledged step of each writer; `until`: at that time."""
        if until is None:
            return [len(w.acked) - 1 for w in self.writers]
        return [bisect.bisect_right(w.acked, until) - 1 for w in self.writers]

    def refusal(self):
        return next((w.refused for w in self.writers if w.refused), None)
