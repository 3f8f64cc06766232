"""Clients that write all the time and know each write that was acknowledged.

Each shard has a writer with lists of its own. It appends numbers to them. So each acknowledged number must be there,
whatever was written after it.
"""

import binascii
import collections
import threading
import time

from harness import TextClient, wait

SLOTS = 16384
SHARDS = 3
KEYS = 100  # of each writer
REST_S = 0.002  # between writes, so that the load leaves the servers a processor
REST_AFTER_ERROR_S = 0.02
REPLY_S = 0.5
LAST_MOMENT_S = 1
REDIRECTS_MAX = 8


def slot(key):
    """Redis Cluster's, for keys without braces."""
    return binascii.crc_hqx(key.encode(), 0) % SLOTS


def keys_of(shard, prefix, count):
    """Keys of one of the shards as they are when the cluster is made."""
    found, number = [], 0
    while len(found) < count:
        key = f"{prefix}:{number}"
        number += 1
        if slot(key) * SHARDS // SLOTS == shard:
            found.append(key)
    return found


class Client:
    """Follows redirects. After a lost connection it asks the next node."""

    def __init__(self, ports, reply_s=REPLY_S):
        self.ports, self.reply_s = ports, reply_s
        self.port = ports[0]
        self.connections = {}

    def call(self, *words):
        is_asking = False
        for _ in range(REDIRECTS_MAX):
            try:
                if self.port not in self.connections:
                    self.connections[self.port] = TextClient(self.port, self.reply_s)
                return self.connections[self.port].calls([["ASKING"], words] if is_asking else [words])[-1]
            except RuntimeError as error:
                kind, *rest = str(error).split(" ")
                if kind not in ("MOVED", "ASK"):
                    self._leave()
                    raise
                self.port, is_asking = int(rest[1].rsplit(":", 1)[1]), kind == "ASK"
            except OSError:
                self._leave()
                raise
        raise RuntimeError("REDIRECTED in circles")

    def _leave(self):
        if self.port in self.connections:
            self.connections.pop(self.port).close()
        at = self.ports.index(self.port) if self.port in self.ports else -1
        self.port = self.ports[(at + 1) % len(self.ports)]


class Writer(threading.Thread):
    def __init__(self, ports, shard, name, reply_s=REPLY_S):
        super().__init__(daemon=True)
        self.client = Client(ports, reply_s)
        self.keys = keys_of(shard, name, KEYS)
        self.serial = 0
        self.acknowledged = []  # number and time
        self.errors = collections.Counter()
        self.is_over = False

    def run(self):
        while not self.is_over:
            self.serial += 1
            try:
                self.client.call("RPUSH", self.keys[self.serial % KEYS], self.serial)
                self.acknowledged.append((self.serial, time.monotonic()))
                time.sleep(REST_S)
            except (OSError, RuntimeError) as error:
                self.errors[_kind(error)] += 1
                time.sleep(REST_AFTER_ERROR_S)

    def newest(self):
        return self.acknowledged[-1][0] if self.acknowledged else 0

    def longest_pause(self, since, until):
        times = [since, *(at for _, at in self.acknowledged if since < at < until), until]
        return max(later - earlier for earlier, later in zip(times, times[1:]))

    def lost(self, read):
        """When each write was acknowledged that is not there."""
        there = {int(number) for key in self.keys for number in read(key)}
        return [at for serial, at in self.acknowledged if serial not in there]


def _kind(error):
    """The first word of an error reply, or what became of the connection."""
    if isinstance(error, TimeoutError):
        return "no reply"
    word = str(error).split(" ")[0]
    return word if word.isupper() else "no connection"


class Load:
    def __init__(self, cluster):
        self.ports = [node.port for node in cluster.nodes]
        self.writers = [Writer(self.ports, shard, f"w{shard}") for shard in range(SHARDS)]
        self.patient = []
        self.since = self.until = self.failed_at = None

    def start(self):
        for writer in self.writers:
            writer.start()
        self.wait_for(100)
        self.count_from_now()

    def add_patient_writer(self):
        """A client of the first shard that waits for its reply however long it takes."""
        self.patient.append(Writer(self.ports, 0, "patient", reply_s=600))
        self.patient[0].start()
        wait("the patient writer", lambda: self.patient[0].newest() > 100)

    def count_from_now(self):
        """The pause is measured from here on: what the operator had switched off does not count."""
        self.since = time.monotonic()

    def fails_now(self):
        """A sudden end. What was acknowledged just before may not have left the primary."""
        self.failed_at = time.monotonic()

    def wait_for(self, writes):
        """Waits until so many newer writes of each shard are acknowledged."""
        for writer, target in [(writer, writer.serial + writes) for writer in self.writers]:
            wait("writes to be acknowledged", lambda: writer.newest() >= target)

    def stop(self):
        self.until = time.monotonic()
        for writer in self.writers + self.patient:
            writer.is_over = True
        for writer in self.writers + self.patient:
            writer.join(30)

    def longest_pause(self):
        return max(writer.longest_pause(self.since, self.until) for writer in self.writers)

    def errors(self):
        return sum((writer.errors for writer in self.writers), collections.Counter())

    def lost(self):
        """How many acknowledged writes are gone, and how many of them were not of the last moment before a sudden end."""
        client = Client(self.ports, reply_s=10)

        def read(key):
            # In a list, because no numbers are an answer too.
            return wait(f"{key} to be read", lambda: [client.call("LRANGE", key, 0, -1)])[0]

        times = [at for writer in self.writers + self.patient for at in writer.lost(read)]
        return len(times), sum(self.failed_at is None or abs(at - self.failed_at) > LAST_MOMENT_S for at in times)
