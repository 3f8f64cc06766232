"""Renders the chart, and checks what needs no running pod."""

import json
from functools import partial

import yaml
from commands import Object, refused, run

from harness import ROOT, check

CHART = f"{ROOT}/packaging/helm/shoal"
PASSWORD = 'a "pass" $(word) \\ #\''
REQUIRED: Object = {"image": {"repository": "shoal"}, "auth": {"password": PASSWORD, "clusterSecret": "of nodes"}}
REFUSED: list[tuple[Object, str]] = [
    ({"auth": {}}, "auth.password"),
    ({"image": {}}, "image.repository"),
    ({"shards": 1}, "three pods"),
    ({"shard": 4}, "schema"),
    ({"replicas": 0, "persistence": {"enabled": False}}, "lose all data"),
    ({"replicas": 0, "config": {"appendonly": False}}, "lose all data"),
    ({"config": {"rename-command": 'CONFIG ""'}}, "Jobs need this command"),
    ({"tls": {"enabled": True}}, "tls.existingSecret"),
    ({"podMonitor": {"enabled": True}}, "auth.metricsPassword"),
    ({"config": {"port": 1}}, "sets port itself"),
    ({"extraVolumes": [{"name": "data"}]}, "another name"),
]


def render(values: Object, *options: str) -> list[Object]:
    given = json.dumps(REQUIRED | values)
    text = run("helm", "template", "a", CHART, "--values", "-", *options, stdin=given)
    run("helm", "lint", "--strict", CHART, "--values", "-", stdin=given)
    return [each for each in yaml.safe_load_all(text) if each]


def check_values() -> None:
    for values, reason in REFUSED:
        refused(reason, partial(render, values))
    config = {"maxmemory": 4000000000, "heal": False, "save": ["1 2", "3 4"], "logfile": "", "timeout": 0, "durability": None}
    values = {"config": config, "auth": {"existingSecret": "mine"}}
    named = {(each["kind"], each["metadata"]["name"]): each for each in render(values)}
    text = named["StatefulSet", "a-shoal"]["spec"]["template"]["metadata"]["annotations"]["shoal/shoal.conf"]
    lines = {"maxmemory 4000000000", "heal no", "save 1 2", "save 3 4", 'logfile ""', "timeout 0"}
    check(lines <= set(text.splitlines()) and "durability" not in text, f"directives are rendered wrongly:\n{text}")
    check(("Secret", "a-shoal") not in named, "there is a Secret beside the existing one")
    for version, strategy in (("1.34.0", None), ("1.35.0", {"maxUnavailable": 1})):
        [spec] = [each["spec"] for each in render({}, "--kube-version", version) if each["kind"] == "StatefulSet"]
        check(spec["updateStrategy"].get("rollingUpdate") == strategy, f"on {version}: {spec['updateStrategy']}")
