"""What the server is doing when its end comes. Each job is begun once and then looked after until the end; most begin anew
when they are done, so that the end finds them under way.

A job changes what may be lost where its commands do: `run.policy`, `run.saved` and the directives of the next start.
"""

import random
import threading

from server import Server

LOGS = ("always", "everysec", "no")


class Nothing:
    """Only the load."""

    def __init__(self, run):
        self.run, self.server, self.load = run, run.server, run.load
        self.connection = run.server.connect()
        self.random = random.Random(run.plan.seed)

    def begin(self):
        pass

    def look(self):
        """Called every few milliseconds. Returns whether the end shall come now."""

    def over(self):
        """The server has ended. Returns directives for the next start."""
        return ()

    def _try(self, *words):
        """Whether the server does it: it may be busy with a save of its own."""
        try:
            self.connection.call(*words)
        except RuntimeError as error:
            if "in progress" not in str(error) and "scheduled" not in str(error):
                raise
            return False
        return True


class Save(Nothing):
    """BGSAVE, over and over."""

    def begin(self):
        before = self.load.acknowledged()
        self.under_way = before if self._try("BGSAVE") else None

    def look(self):
        if self.connection.info("rdb_bgsave_in_progress") == "0":
            if self.under_way and self.connection.info("rdb_last_bgsave_status") == "ok":
                self.run.saved = self.under_way
            self.begin()


class Rewrite(Nothing):
    """BGREWRITEAOF, over and over."""

    def begin(self):
        self._try("BGREWRITEAOF")

    def look(self):
        if self.connection.info("aof_rewrite_in_progress") == "0":
            self.begin()


class Switch(Nothing):
    """CONFIG SET appendonly, off and on. Until INFO says that the first base is written, a crash may cost what came since
    the log was switched off; from then on, what the policy says."""

    def begin(self):
        self.had_log = self.run.policy in LOGS
        self.is_complete = False
        if self.had_log:
            self.before = self.load.acknowledged()
            self.connection.call("CONFIG", "SET", "appendonly", "no")
        self.connection.call("CONFIG", "SET", "appendonly", "yes")

    def look(self):
        if not self.is_complete and self.connection.info("aof_rewrite_in_progress") == "0":
            self.is_complete = True
            return self.run.plan.is_prompt
        return False

    def over(self):
        # Who asks politely is refused until the base is written.
        is_complete = self.is_complete or self.run.plan.end not in ("kill -9", "power cut")
        if self.had_log and not is_complete:
            self.run.at_least = self.before
        if self.had_log or not is_complete:
            return ()
        self.run.policy = "everysec"
        return ("--appendonly", "yes")


class FullSync(Nothing):
    """An empty replica takes everything, over and over."""

    def begin(self):
        self.replica = Server(self.server.path, ["--save", ""])
        self.run.others.append(self.replica)
        self.replica.start()
        self.to_replica = self.replica.connect()
        self._follow()

    def _follow(self):
        self.to_replica.call("REPLICAOF", "127.0.0.1", self.server.port)

    def look(self):
        if self.to_replica.info("master_link_status") == "up":
            # A write of its own: it has to begin from nothing again.
            self.to_replica.calls([["REPLICAOF", "NO", "ONE"], ["FLUSHALL"], ["SET", "own", "1"]])
            self._follow()


class Configure(Nothing):
    """CONFIG SET of appendfsync and of save, to values that promise no less."""

    def look(self):
        # After a power cut what the policy promised is owed; any other end costs the same with all three.
        if self.run.plan.end != "power cut":
            self.connection.call("CONFIG", "SET", "appendfsync", self.random.choice(LOGS))
        if self.run.policy != "none":
            self.connection.call("CONFIG", "SET", "save", self.random.choice(["3600 1", "1 1", "3600 1 60 1000"]))


class Flush(Nothing):
    """FLUSHALL. With save points an empty snapshot is written before it is answered: nothing from before comes back."""

    def begin(self):
        self.thread = threading.Thread(target=self._flush, daemon=True)
        self.thread.start()

    def _flush(self):
        try:
            self.load.flush(self.connection)
        except (OSError, RuntimeError):
            return  # the end came first
        if self.run.policy == "save":
            self.run.saved = [max(writer.flushes) for writer in self.load.writers]

    def over(self):
        self.thread.join()
        return ()


JOBS = {"nothing": Nothing, "bgsave": Save, "bgrewriteaof": Rewrite, "appendonly": Switch, "sync-primary": FullSync,
        "config": Configure, "flushall": Flush}
