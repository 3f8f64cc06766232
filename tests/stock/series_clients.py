#!/usr/bin/env python3
"""Programs that use time series get from the router of a cluster what they get from Redis Stack: node-redis itself, and the
commands that Telegraf's output and Grafana's Redis data source send.
Then `shoal-cli cluster import` brings rules over. suites.py has redis-py.

Needs node and redis-cli.
"""

import os
import subprocess

import apps
from series import comparable, is_same
from series_draw import Command

from harness import SERVER, Client, Cluster, Error, Server, check, peers

START_MS = 1_700_000_000_000


def telegraf() -> list[Command]:
    """After plugins/outputs/redistimeseries: one sample for each field, with the tags as labels, and an expiry if one is set."""
    # go-redis writes LABELS also for a metric without tags.
    commands: list[Command] = [["ping"], ["TS.ADD", "system_uptime", START_MS, 86400, "LABELS"]]
    for step in range(40):
        for number, key in enumerate(["cpu_usage_idle", "cpu_usage_user", "mem_used", "disk_free"]):
            labels = ["host", f"web-{number % 2}", "path", "/var/lib", "agent", "telegraf"]
            commands += [["TS.ADD", key, START_MS + step * 10_000, step * number / 8, "LABELS", *labels], ["expire", key, 3600]]
    return commands


def grafana() -> list[Command]:
    """After pkg/redis-time-series.go of RedisGrafana/grafana-redis-datasource at b0d65ae, with all that its editor offers."""
    times: Command = [START_MS + 15_000, START_MS + 300_000]
    chosen = ["WITHLABELS", "FILTER", "host=(web-0,web-1)"]
    reducers = ["avg", "sum", "min", "max", "range", "count", "std.p", "std.s", "var.p", "var.s"]
    commands: list[Command] = [
        ["ts.get", "mem_used"],
        ["ts.info", "mem_used"],
        ["ts.queryindex", "agent=telegraf", "host!=web-0"],
        ["ts.mget", *chosen],
        ["ts.range", "mem_used", *times],
    ]
    aggregations = [["AGGREGATION", name, "60000"] for name in (*reducers, "first", "last")]
    commands += [["ts.range", "mem_used", *times, *aggregation] for aggregation in aggregations]
    # Without an aggregation it still sends the length of a bucket. Earlier versions send nothing there.
    for aggregation in ([], ["0"], ["60000"], *aggregations):
        many: Command = ["ts.mrange", *times, *aggregation, *chosen]
        commands += [many, *([*many, "GROUPBY", "host", "REDUCE", name] for name in reducers)]
    return commands


def compare(commands: list[Command], ports: list[int]) -> None:
    with Client(ports[0]) as us, Client(ports[1]) as them:
        for command in commands:
            ours, theirs = (comparable([str(command[0]).upper()], client.call(*command)) for client in (us, them))
            tolerance = 1e-9 if any(str(word).startswith(("std.", "var.")) for word in command) else 0
            check(is_same(ours, theirs, tolerance) and not isinstance(ours, Error), f"{command}:\n{ours}\n{theirs}")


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
