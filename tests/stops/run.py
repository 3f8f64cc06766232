#!/usr/bin/env python3
"""Ends real servers at random moments and looks for every write that they had acknowledged. See README.md in this folder."""

import argparse
import os
import shutil
import sys
import tempfile
import time

import losses
import report
from compare import judge, read
from harness import BINARIES, Failure
from jobs import JOBS
from load import Load
from outcome import Outcome
from plan import draw
from scenarios import SCENARIOS
from server import Server, build_disk


class Run:
    """One server that is ended, and what is owed by it."""

    def __init__(self, plan, path, library, is_kept=False):
        self.plan, self.path, self.is_kept = plan, path, is_kept
        self.policy = plan.policy  # a job may change it
        self.saved = None  # the writers' steps in the last save that is known to be complete
        self.at_least = None  # as `saved`, where a job lets more be lost than the policy does
        self.others = []
        self.server = Server(path, plan.directives(), library, plan.delay_ms, is_kept)

    def another(self, directives):
        """A second server, with an ordinary disk."""
        self.others.append(Server(self.path, directives))
        return self.others[-1]

    def under_load(self, allowed):
        """The end comes while clients write and a job is under way."""
        plan, server = self.plan, self.server
        server.start()
        connection = server.connect()
        self.load = load = Load(server.port, plan.depths)
        load.fill(connection)
        self.saved = load.acknowledged()
        if self.policy in ("none", "save"):
            save(connection)
        load.start()
        time.sleep(plan.before_s)
        job = JOBS[plan.job](self)
        job.begin()
        end_at = time.monotonic() + plan.during_s
        while time.monotonic() < end_at and not job.look():
            time.sleep(0.005)
        ended_at = time.monotonic()
        server.end(plan.end)
        load.stop()
        server.start(*job.over())
        owed = self.at_least or losses.floor(allowed[plan.end, self.policy], load, self.saved, ended_at)
        return Outcome.of(load, judge(load, read(server.connect())), load.acknowledged(), owed)

    def carry_out(self, allowed):
        scenario, outcome = SCENARIOS.get(self.plan.job), None
        try:
            outcome = scenario(self) if scenario else self.under_load(allowed)
        except Failure as error:
            # Nothing can be read any more: everything is lost.
            outcome = Outcome(self.written(), str(error))
        finally:
            for server in (self.server, *self.others):
                server.remove(self.is_kept and outcome is not None and outcome.fault is not None)
        return outcome

    def written(self):
        return sum(len(w.acked) - 1 + len(w.base()) for w in self.load.writers) if hasattr(self, "load") else 0


def save(connection):
    """A snapshot by SAVE. On a slow machine a save point may have begun one before."""
    while True:
        try:
            return connection.call("SAVE")
        except RuntimeError as error:
            if "already in progress" not in str(error):
                raise
        time.sleep(0.005)


def main():
    parser = argparse.ArgumentParser(description=__doc__.split(". ")[0])
    parser.add_argument("--server", default=os.path.join(BINARIES, "shoal-server"))
    parser.add_argument("--redis", action="store_true", help="the same runs with the redis-server on PATH as well")
    parser.add_argument("--runs", type=int, default=40)
    parser.add_argument("--seed", type=int, default=1, help="number of the first run")
    parser.add_argument("--policy", choices=losses.POLICIES)
    parser.add_argument("--end", choices=losses.ENDS)
    parser.add_argument("--job", choices=[*JOBS, *SCENARIOS])
    parser.add_argument("--disk-delay-ms", type=float, help="how much longer a write, a sync and a rename of a file take")
    parser.add_argument("--keep", action="store_true", help="keep the files of failed runs, as they were at the end")
    parser.add_argument("--verbose", action="store_true", help="a line for each run")
    options = parser.parse_args()
    servers = {"shoal": options.server}
    if options.redis:
        servers["redis"] = shutil.which("redis-server") or parser.error("there is no redis-server on PATH")
    seed = options.seed
    print(f"runs {seed} to {seed + options.runs - 1}", flush=True)

    allowed = losses.read_table()
    results = report.Results(servers, options.verbose)
    with tempfile.TemporaryDirectory(prefix="stops-") as folder:
        library = build_disk(folder)
        for number in range(seed, seed + options.runs):
            plan = draw(number, options.policy, options.end, options.job, options.disk_delay_ms)
            for name, path in servers.items():
                results.add(name, plan, Run(plan, path, library, options.keep).carry_out(allowed))
    sys.exit(results.close())


if __name__ == "__main__":
    main()
