#!/usr/bin/env python3
"""An operator's day with real clusters that clients write to. See README.md in this folder."""

import argparse
import concurrent.futures
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import traceback

from cases import CASES
from cluster import Cluster, RedisTool, ShoalTool
from harness import BINARIES, Failure, raise_loopback
from writers import Load

CASE_S = 180
# Everything that a case starts, mounts and listens to is gone when its first process is.
ALONE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", *(["--map-root-user"] if os.geteuid() else [])]


def carry_out(case, server, tool, durability):
    """One case, in this process. What it found, as a dict."""
    with Cluster(server, tool, durability) as cluster:
        load = Load(cluster)
        try:
            if case.prepare:
                case.prepare(cluster)
            cluster.create()
            load.start()
            case.run(cluster, load)
            load.wait_for(100)
            load.stop()
            lost, lost_early = load.lost()
            cluster.wait_whole()
        except (Failure, OSError, RuntimeError, subprocess.SubprocessError) as error:
            logs = {node.address: node.log()[-800:] for node in cluster.nodes if node.was_launched}
            at = traceback.extract_tb(error.__traceback__)[1]
            return {"fault": f"{type(error).__name__}: {error} ({at.line})", "logs": logs}
        may_lose = case.is_sudden and durability in (None, "async")
        excess = lost_early if may_lose else lost
        return {"lost": lost, "excess": excess, "pause_s": load.longest_pause(), "errors": load.errors()}


class Day:
    """Cases as processes of their own, several at a time."""

    def __init__(self, options, folder):
        self.options, self.folder = options, folder
        self.processes = set()

    def run(self, number, durability):
        inside = [sys.executable, __file__, "--inside", str(number)]
        inside += ["--server", self.options.server, "--cli", self.options.cli]
        inside += ["--durability", durability] if durability else []
        process = subprocess.Popen(ALONE + inside, env={**os.environ, "TMPDIR": self.folder}, stdin=subprocess.DEVNULL,
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True)
        self.processes.add(process)
        try:
            out, err = process.communicate(timeout=CASE_S)
            return json.loads(out) if process.returncode == 0 else {"fault": err[-1000:]}
        except subprocess.TimeoutExpired:
            return {"fault": f"not done after {CASE_S} s"}
        finally:
            process.kill()
            process.wait()

    def stop(self):
        for process in list(self.processes):
            process.kill()
            process.wait()


def report(title, runs, is_redis):
    """Prints the line of a case. Returns whether all of its runs kept what must hold; Redis has promised nothing."""
    done, faults = [run for run in runs if "fault" not in run], [run for run in runs if "fault" in run]
    is_kept = not faults and (is_redis or not any(run["excess"] for run in done))
    lost, pause, told = "?", "?", ""
    if done:
        lost, pause = sum(run["lost"] for run in done), f"{statistics.median(run['pause_s'] for run in done):.2f}"
        kinds = sorted({kind for run in done for kind in run["errors"]})
        medians = {kind: statistics.median(run["errors"].get(kind, 0) for run in done) for kind in kinds}
        told = ", ".join(f"{count:.0f} {kind}" for kind, count in medians.items() if count >= 1) or "none"
    print(f"{title:<58}{lost:>6}{pause:>9}  {'ok' if is_kept else 'FAILED':<7} {told}", flush=True)
    for run in faults:
        print(f"  {run['fault']}")
        for address, log in run.get("logs", {}).items():
            print(f"  --- the log of {address} ends with\n{log}")
    return is_kept


def main():
    parser = argparse.ArgumentParser(description=__doc__.split(". ")[0])
    parser.add_argument("--server", default=os.path.join(BINARIES, "shoal-server"))
    parser.add_argument("--cli", default=os.path.join(BINARIES, "shoal-cli"))
    parser.add_argument("--redis", action="store_true", help="the redis-server and redis-cli on PATH instead")
    parser.add_argument("--only", default="", metavar="WORD", help="cases whose title has this word")
    parser.add_argument("--jobs", type=int, default=3, help="cases at a time")
    parser.add_argument("--runs", type=int, default=1, help="how often each case runs")
    parser.add_argument("--inside", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--durability", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.redis:
        options.server, options.cli = shutil.which("redis-server"), shutil.which("redis-cli")
    if options.inside is not None:
        return inside(options)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    cases = [(number, case, None if options.redis else durability) for number, case in enumerate(CASES)
             for durability in (case.durabilities[:1] if options.redis else case.durabilities) if options.only in case.title]
    folder = tempfile.mkdtemp(prefix="operators-")
    day, pool = Day(options, folder), concurrent.futures.ThreadPoolExecutor(options.jobs)
    try:
        runs = [[pool.submit(day.run, number, durability) for _ in range(options.runs)] for number, _, durability in cases]
        print(f"{'':<58}{'lost':>6}{'pause, s':>9}  {'':<7} errors of clients")
        passed = [report(case.name(durability), [run.result() for run in each], options.redis)
                  for (_, case, durability), each in zip(cases, runs)]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        day.stop()
        pool.shutdown()
        while os.path.exists(folder):  # its last writers are just ending
            shutil.rmtree(folder, ignore_errors=True)
    print(f"\n{passed.count(True)} passed, {passed.count(False)} failed")
    return not all(passed) or not passed


def inside(options):
    raise_loopback()
    is_redis = os.path.basename(options.cli) == "redis-cli"
    tool = (RedisTool if is_redis else ShoalTool)(options.cli)
    print(json.dumps(carry_out(CASES[options.inside], options.server, tool, options.durability)))


if __name__ == "__main__":
    sys.exit(main())
