"""Applications with stock clients notice no planned failover and no slot that moves.

usage: maintenance.py [--rounds 3] [--apps redis-py,ioredis,...]
A round is a planned failover of a primary and a move of slots. Each application runs twice: with the cluster, and with the router of one
node. At the end a primary is shut down, and clients of the cluster have to wait for longer than their time-out of a second. Needs redis-cli, Node.js with npm, and PyPI's redis.
"""

import argparse
import signal
import time

from apps import App, install
from harness import Cluster, check, wait


HOLD_S = 2


def replica_of(cluster, primary):
    own = primary.cli("CLUSTER", "MYID")
    return next(n for n in cluster.nodes if f"slave {own}" in myself(n))


def fail_over(cluster, of):
    """CLUSTER FAILOVER at the replica of a primary; gives back the new primary."""
    own, replica = of.cli("CLUSTER", "MYID"), replica_of(cluster, of)
    wait("a replica that may take over", lambda: replica.cli("CLUSTER", "FAILOVER") == "OK")
    wait("the new primary", lambda: "master" in myself(replica) and own in of_others(of, replica))
    return replica


def myself(node):
    return next(line for line in node.cli("CLUSTER", "NODES").split("\n") if "myself" in line)


def of_others(node, primary):
    """What the other nodes see of one: with whom it replicates."""
    own = node.cli("CLUSTER", "MYID")
    line = next(line for line in primary.cli("CLUSTER", "NODES").split("\n") if line.startswith(own))
    return line if "slave" in line else ""


def move_slots(source, target, count=200):
    """The first slots of one primary go to another, with their keys."""
    first = int(myself(source).split()[8].split("-")[0])
    last = min(first + count - 1, int(myself(source).split()[8].split("-")[-1]))
    target.cli("CLUSTER", "MIGRATION", "IMPORT", first, last)
    wait("the slots to move", lambda: is_owner(target, first) and not is_owner(source, first))


def is_owner(node, slot):
    ranges = [word.split("-") for word in myself(node).split()[8:]]
    return any(int(r[0]) <= slot <= int(r[-1]) for r in ranges)


def shut_down_slowly(cluster, primary):
    """SIGTERM while the replica stands still: writes wait until it goes on and takes over."""
    replica = replica_of(cluster, primary)
    replica.process.send_signal(signal.SIGSTOP)
    primary.process.terminate()
    time.sleep(HOLD_S)
    replica.process.send_signal(signal.SIGCONT)
    primary.process.wait()
    wait("the new primary", lambda: "master" in myself(replica))


def judge(apps, what):
    """They have seen no error."""
    for app in apps:
        seen = app.wait_for_replies()
        print(f"{app.name} ({app.mode}): {seen['replies']} replies, {len(seen['errors'])} errors, "
              f"the longest pause {seen['gap_ms']} ms, in {what}", flush=True)
        check(not seen["errors"], f"{app.name} has seen {seen['errors'][:5]}")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--apps", default=App.NAMES)
    args = parser.parse_args()
    install()
    with Cluster(6, timeout_ms=5000) as cluster:
        cluster.create(replicas=1)
        primaries = cluster.nodes[:3]
        # Of a node that is not shut down.
        router = cluster.open_router(primaries[1])
        names = args.apps.split(",")
        ways = {"cluster": [n.port for n in cluster.nodes], "server": [router]}
        apps = [App(name, way, ports) for way, ports in ways.items() for name in names]
        try:
            for app in apps:
                app.wait_for_replies()
                app.report()
            for round_ in range(args.rounds):
                at = round_ % 3
                primaries[at] = fail_over(cluster, primaries[at])
                move_slots(primaries[at], primaries[(at + 1) % 3])
            judge(apps, f"{args.rounds} failovers and moves")
            # Nothing tells a client of the router to wait for longer than it wants to.
            while apps[-1].mode == "server":
                apps.pop().end()
            shut_down_slowly(cluster, primaries[0])
            judge(apps, "a slow end of a primary")
        finally:
            for app in apps:
                app.end()


main()
