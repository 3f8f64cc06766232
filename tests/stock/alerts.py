"""Each shipped alert fires, goes on for hours, ends with its cause, and spares the healthy cluster beside it.

usage: alerts.py        Needs promtool and PyYAML. The check is skipped where promtool is missing.

Each case of alert_cases.py becomes a test for `promtool test rules`, once with the labels of the chart and once with those of
prometheus.yml. The check fails if an alert has no test.
"""

import json
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any

import yaml
from alert_cases import CASES, NODES, Case, Series, Value

from harness import ROOT, check, peers

type Json = dict[str, Any]

RULES = Path(ROOT, "packaging", "monitoring", "alerts.yml")
# Minutes. The slowest alert waits for an hour, and the longest window of a rate has half an hour.
CAUSE_BEGINS = 20
FIRES = 85
STILL_FIRES = 265
CAUSE_ENDS = 270
HAS_ENDED = 305


@dataclass(frozen=True)
class Release:
    """A cluster as Prometheus sees it. The nodes of all clusters have the same names."""

    labels: Mapping[str, str]
    node_prefix: str

    @property
    def name(self) -> str:
        return self.labels["shoal_cluster"]

    def node(self, index: int) -> dict[str, str]:
        name = f"{self.node_prefix}{index}"
        pod = {"pod": name, "container": "shoal"} if "namespace" in self.labels else {}
        return {**self.labels, "job": "shoal", "instance": name, **pod}


def of_chart(namespace: str, release: str) -> Release:
    return Release({"namespace": namespace, "shoal_cluster": f"{namespace}/{release}"}, "shoal-")


# The cluster that falls ill, and those that stay well.
SETUPS = {
    "chart": (of_chart("shop", "shoal"), [of_chart("games", "shoal"), of_chart("shop", "cache")]),
    "plain": (Release({"shoal_cluster": "shop"}, "10.0.0.1:912"), [Release({"shoal_cluster": "games"}, "10.0.0.1:912")]),
}


def main() -> None:
    if not peers.installed("promtool"):
        return
    [group] = yaml.safe_load(RULES.read_text())["groups"]
    records = [rule for rule in group["rules"] if "record" in rule]
    alerts = {rule["alert"]: rule for rule in group["rules"] if "alert" in rule}
    for name, rule in alerts.items():
        check(set(rule["annotations"]) == {"summary", "description"}, f"{name} says what is wrong, and what to do")

    tests = {
        name: [story(case, alerts[name], setup) for case in CASES if case.alert == name for setup in SETUPS] for name in alerts
    }
    long_tests = [nothing_is_left(alerts), a_week_passes(alerts)]
    every = [*chain(*tests.values()), *long_tests]
    tested = {step["alertname"] for test in every for step in test["alert_rule_test"] if step["exp_alerts"]}
    check(tested == set(alerts), f"alerts without a test: {sorted(set(alerts) - tested)}")
    check({case.alert for case in CASES} <= set(alerts), "each case is for an alert that exists")
    # A story runs without the other alerts, which would take most of the time.
    for name, rule in alerts.items():
        run([*records, rule], tests[name], "1m")
    run(group["rules"], long_tests, "1h")
    print(f"{len(alerts)} alerts pass {len(every)} tests")


def run(rules: list[Json], tests: list[Json], interval: str) -> None:
    with tempfile.TemporaryDirectory(prefix="shoal-alerts-") as folder:
        tests = [{**test, "interval": interval} for test in tests]
        Path(folder, "rules.yml").write_text(json.dumps({"groups": [{"name": "shoal", "rules": rules}]}))
        file = Path(folder, "tests.yml")
        file.write_text(json.dumps({"rule_files": ["rules.yml"], "evaluation_interval": interval, "tests": tests}))
        done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    check(done.returncode == 0, done.stdout + done.stderr)


def story(case: Case, rule: Json, setup: str) -> Json:
    """All is well, then the cause lasts for four hours at one cluster, then all is well again."""
    ill, others = SETUPS[setup]
    quiet = f'ALERTS{{shoal_cluster!="{ill.name}"}}'
    firing = f'ALERTS{{alertname="{case.alert}", alertstate="firing"}}'
    queries = [nothing("ALERTS", CAUSE_BEGINS - 1), nothing(f"count_over_time({quiet}[1d])", HAS_ENDED)]
    steps = []
    if case.summary is None:
        queries.append(nothing(f"count_over_time({firing}[1d])", HAS_ENDED))
    else:
        labels = {**(ill.labels if case.is_of_cluster else ill.node(0)), **case.labels}
        summary = case.summary.replace("NAME", ill.name).replace("NODE", ill.node(0)["instance"])
        alert = expected(rule, labels, summary, case.description)
        steps = [step(rule, f"{minute}m", alert) for minute in (FIRES, STILL_FIRES)]
        minutes = STILL_FIRES - FIRES
        without_a_gap = f"count(count_over_time({firing}[{minutes}m30s]) == {minutes + 1})"
        queries.append({"expr": without_a_gap, "eval_time": f"{STILL_FIRES}m", "exp_samples": [{"labels": "{}", "value": 1}]})
        queries.append(nothing("ALERTS", HAS_ENDED))
    return {
        "name": f"{case.alert} by {', '.join(series.metric for series in case.series)}, {setup}",
        "input_series": [series for release in (ill, *others) for series in inputs(case, release, release is ill)],
        "alert_rule_test": steps,
        "promql_expr_test": queries,
    }


def nothing_is_left(alerts: Mapping[str, Json]) -> Json:
    """The only cluster is gone from hour 3 to hour 200, which is longer than any rule remembers."""
    rule = alerts["ShoalNoTargets"]
    alert = expected(rule, {"job": "shoal"}, rule["annotations"]["summary"])
    return {
        "name": "no target is left",
        "input_series": [{"series": selector("up", SETUPS["chart"][0].node(0)), "values": "1x2 stale _x196 1x2"}],
        "alert_rule_test": [step(rule, "2h"), step(rule, "4h", alert), step(rule, "199h", alert), step(rule, "200h")],
    }


def a_week_passes(alerts: Mapping[str, Json]) -> Json:
    """In hour 3 a cluster is removed, and so is the replica of a server outside a cluster. Both are forgotten after 7 days."""
    removed, [primary] = SETUPS["plain"]
    steps = []
    for name, release, summary in [
        ("ShoalAllNodesDown", removed, f"No node of {removed.name} answers"),
        ("ShoalReplicaMissing", primary, f"{primary.name} lacks 1 of its replicas"),
    ]:
        steps += [step(alerts[name], "169h", expected(alerts[name], release.labels, summary)), step(alerts[name], "171h")]
    return {
        "name": "a week passes",
        "input_series": [
            {"series": selector("up", removed.node(0)), "values": "1x2 stale"},
            {"series": selector("up", primary.node(0)), "values": "1x171"},
            {"series": selector("redis_connected_slaves", primary.node(0)), "values": "1x2 0x168"},
        ],
        "alert_rule_test": steps,
    }


def expected(rule: Json, labels: Mapping[str, str], summary: str, description: str | None = None) -> Json:
    annotations = {"summary": summary, "description": description or rule["annotations"]["description"]}
    return {"exp_labels": {**labels, **rule["labels"]}, "exp_annotations": annotations}


def step(rule: Json, time: str, *alerts: Json) -> Json:
    return {"alertname": rule["alert"], "eval_time": time, "exp_alerts": alerts}


def nothing(expression: str, minute: int) -> Json:
    return {"expr": expression, "eval_time": f"{minute}m", "exp_samples": []}


def inputs(case: Case, release: Release, falls_ill: bool) -> Iterator[Json]:
    named = {node for series in case.series if series.metric == "up" for node in series.nodes}
    for series in [*case.series, Series("up", 1, 1, [node for node in NODES if node not in named])]:
        for node in series.nodes:
            text = values(series.well, series.ill if falls_ill else series.well)
            yield {"series": selector(series.metric, release.node(node)), "values": text}


def selector(metric: str, labels: Mapping[str, str]) -> str:
    name, _, own = metric.removesuffix("}").partition("{")
    return name + "{" + "".join(f'{label}="{value}",' for label, value in labels.items()) + own + "}"


def values(well: Value, ill: Value) -> str:
    """A word for each minute. Prometheus marks a series as stale when a scrape lacks it, or its target is gone."""
    words = []
    for minute in range(HAS_ENDED + 1):
        value = ill if CAUSE_BEGINS <= minute < CAUSE_ENDS else well
        number = value(minute) if callable(value) else value
        words.append("stale" if number is None else str(number))
    return " ".join(words)


if __name__ == "__main__":
    main()
