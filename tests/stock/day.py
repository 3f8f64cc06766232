#!/usr/bin/env python3
"""A day in an hour: BullMQ, Sidekiq and a caching client at a cluster with TLS, `durability in-sync` and a continuous backup.

The cluster starts with the server of an earlier release, and is upgraded. Then come rounds of kills, resharding and a restore
drill, until the time is up. The seed draws their order, their nodes and the moments to restore. These must hold:

jobs      Each job that was acknowledged is done.
counters  No acknowledged increment is lost.
cache     The client's cache keeps no stale value.
service   Clients get errors only while nodes restart or are killed.
health    The verdict of each node is what its clients get.
backup    A restore has the writes up to its moment, and no later one.
memory    The resident memory of the nodes that are never killed levels off.

It needs node, npm, sidekiq, haproxy, openssl, and a Python that has redis.
"""

import argparse
import random
import time
from contextlib import ExitStack
from pathlib import Path

from daily.cache import Cache
from daily.counters import Counters
from daily.deployment import deployed
from daily.diary import Diary
from daily.drill import Drill
from daily.health import Health
from daily.jobs import Jobs
from daily.operations import Operator
from daily.plateau import Plateau

from harness import check

# Between two events, in seconds.
CALM_S = 3, 12
# Of the new release, while Sidekiq takes jobs.
RESTARTS = 3


def run(earlier: Path, minutes: float, draw: random.Random, diary: Diary) -> None:
    end = time.monotonic() + 60 * minutes
    with deployed(earlier) as deployment, ExitStack() as stack:
        jobs, counters = Jobs(deployment, diary, stack), Counters(deployment, diary)
        cache, health = Cache(deployment, counters, diary), Health(deployment, diary)
        operator, drill = Operator(deployment, jobs, diary, draw), Drill(deployment, counters, diary, draw)
        stack.callback(diary.stop)
        time.sleep(CALM_S[1])
        operator.upgrade()
        for _ in range(RESTARTS):
            operator.restart("rolling restart")
        plateau = Plateau(operator.spared, diary)
        events = [operator.kill_primary, operator.kill_replicas, operator.kill_most, operator.reshard, drill.run]
        while True:
            for event in draw.sample(events, len(events)):
                time.sleep(draw.uniform(*CALM_S))
                event()
            if time.monotonic() > end:
                break
        diary.stop()
        for part in jobs, counters, cache, health, drill, plateau:
            part.judge()
        deployment.tool("cluster", "verify", deployment.address())
        check(not diary.faults, ", ".join(f"{judge} ({count})" for judge, count in diary.faults.items()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("earlier", type=Path, help="the server of the earlier release")
    parser.add_argument("--minutes", type=float, default=60, help="no round begins after this time, except the first")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    print(f"tests/stock/day.py {options.earlier} --minutes {options.minutes:g} --seed {options.seed}", flush=True)
    run(options.earlier.resolve(), options.minutes, random.Random(options.seed), Diary())


if __name__ == "__main__":
    main()
