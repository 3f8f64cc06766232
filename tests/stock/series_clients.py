#!/usr/bin/env python3
"""Programs that use time series get from the router of a cluster what they get from Redis Stack: node-redis itself, and the
commands that Telegraf's output and Grafana's Redis data source send.
Then `shoal-cli cluster import` brings rules over. suites.py has redis-py.

Needs node and redis-cli.
"""

import os
import subprocess

import apps
from series import comparable
from series_draw import Command

from harness import SERVER, Client, Cluster, Error, Server, check, peers

START_MS = 1_700_000_000_000


def telegraf() -> list[Command]:
    """One sample for each field, with the tags as labels, and an expiry if that is configured."""
    commands: list[Command] = []
    for step in range(40):
        for number, key in enumerate(["cpu_usage_idle", "cpu_usage_user", "mem_used", "disk_free"]):
            labels = ["host", f"web-{number % 2}", "path", "/var/lib", "agent", "telegraf"]
            commands += [["TS.ADD", key, START_MS + step * 10_000, step * number / 8, "LABELS", *labels], ["expire", key, 3600]]
    return commands


def grafana() -> list[Command]:
    times: Command = [START_MS + 15_000, START_MS + 300_000]
    commands: list[Command] = [
        ["ts.get", "mem_used"],
        ["TS.INFO", "mem_used"],
        ["ts.queryindex", "agent=telegraf", "host!=web-0"],
    ]
    commands.append(["ts.mget", "WITHLABELS", "FILTER", "agent=telegraf"])
    for aggregation in ([], *(["AGGREGATION", name, "60000"] for name in ("avg", "count", "last", "range"))):
        many: Command = ["ts.mrange", *times, *aggregation, "WITHLABELS", "FILTER", "host=(web-0,web-1)"]
        commands += [["ts.range", "mem_used", *times, *aggregation], many, [*many, "GROUPBY", "host", "REDUCE", "sum"]]
    return commands


def compare(commands: list[Command], ports: list[int]) -> None:
    with Client(ports[0]) as us, Client(ports[1]) as them:
        for command in commands:
            ours, theirs = (comparable(command, client.call(*command)) for client in (us, them))
            check(ours == theirs and not isinstance(ours, Error), f"{command}:\n{ours}\n{theirs}")


def node_redis(port: int, protocol: int) -> list[str]:
    command = ["node", f"{apps.APPS}/node_redis_series.js", str(port), str(protocol)]
    return subprocess.check_output(
        command, env={**os.environ, "NODE_PATH": f"{apps.MODULES}/node_modules"}, text=True
    ).splitlines()


def main() -> None:
    stack = peers.stack_series_command()
    if not stack:
        return
    apps.install()
    with Cluster(3) as cluster, Server(*stack) as theirs:
        cluster.create(0)
        ports = [cluster.open_router(cluster.nodes[0]), theirs.port]
        compare(telegraf() + grafana(), ports)
        for protocol in (2, 3):
            for ours, wanted in zip(*(node_redis(port, protocol) for port in ports), strict=True):
                check(ours == wanted, f"node-redis in RESP{protocol}:\n{ours}\n{wanted}")
        theirs.call("TS.CREATERULE", "a", "{a}b", "AGGREGATION", "avg", 100, 3)
        theirs.call("TS.MADD", "a", 110, 20, "a", 120, 40)
        tool = os.path.join(os.path.dirname(SERVER), "shoal-cli")
        words = ["cluster", "import", f"127.0.0.1:{cluster.nodes[0].port}", "--from", f"127.0.0.1:{theirs.port}", "--replace"]
        subprocess.run([tool, *words], check=True, stdout=subprocess.DEVNULL)
        compare([["TS.MADD", "a", 130, 90, "a", 300, 1], ["TS.RANGE", "{a}b", "-", "+"], ["TS.INFO", "a"]], ports)
    print("node-redis, Telegraf and Grafana get the same replies, and an import keeps the rules")


if __name__ == "__main__":
    main()
