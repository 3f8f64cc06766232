"""Renders the chart, and checks what needs no running pod."""

import json
from typing import Any, TypeAlias

import yaml
from network import run

from harness import ROOT, Failure, check

Object: TypeAlias = dict[str, Any]

CHART = f"{ROOT}/packaging/helm/shoal"
NAMESPACE = "shop"
PASSWORD = "a \"pass\" $(word) \\ #'"
REQUIRED: Object = {"image": {"repository": "shoal"}, "auth": {"password": PASSWORD, "clusterSecret": "of nodes"}}
REFUSED: list[tuple[Object, str]] = [
    ({"auth": {}}, "auth.password"),
    ({"image": {}}, "image.repository"),
    ({"shards": 1}, "three pods"),
    ({"shard": 4}, "schema"),
    ({"replicas": 0, "persistence": {"enabled": False}}, "lose all data"),
    ({"tls": {"enabled": True}}, "tls.existingSecret"),
    ({"podMonitor": {"enabled": True}}, "auth.metricsPassword"),
    ({"config": {"port": 1}}, "sets port itself"),
]


def render(helm: str, release: str, values: Object) -> list[Object]:
    given = json.dumps(REQUIRED | values)
    text = run(helm, "template", release, CHART, "--namespace", NAMESPACE, "--values", "-", stdin=given)
    run(helm, "lint", "--strict", CHART, "--values", "-", stdin=given)
    return [each for each in yaml.safe_load_all(text) if each]


def check_values(helm: str) -> None:
    for values, reason in REFUSED:
        try:
            render(helm, "a", values)
        except Failure as refusal:
            check(reason in str(refusal), f"{values} is refused for another reason: {refusal}")
        else:
            raise Failure(f"{values} is accepted")
    config = {"maxmemory": 4000000000, "heal": False, "save": ["1 2", "3 4"], "logfile": "", "timeout": 0, "durability": None}
    values = {"config": config, "auth": {"existingSecret": "mine"}}
    kinds = {each["kind"]: each for each in render(helm, "a", values)}
    text = kinds["ConfigMap"]["data"]["shoal.conf"]
    lines = {"maxmemory 4000000000", "heal no", "save 1 2", "save 3 4", 'logfile ""', "timeout 0"}
    check(lines <= set(text.splitlines()) and "durability" not in text, f"directives are rendered wrongly:\n{text}")
    check("Secret" not in kinds, "there is a Secret beside the existing one")
