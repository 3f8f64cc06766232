"""Prometheus scrapes two clusters. The board shows the figures of the nodes, and the alerts name the cluster that is ill.

usage: dashboard.py        Needs prometheus, openssl, redis-cli and PyYAML. The check is skipped where prometheus is missing.

Each cluster is scraped twice: as prometheus.yml says, and with the labels of the chart's PodMonitor. There the pods of both
clusters have the same names.
"""

import json
import math
import re
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from harness import ROOT, SERVER, Cluster, Server, check, checks, free_port, peers, start_together, wait
from harness.resp import Word

type Json = dict[str, Any]
type Figures = dict[str, float]

MONITORING = Path(ROOT, "packaging", "monitoring")
POD_MONITOR = Path(ROOT, "packaging", "helm", "shoal", "templates", "pod-monitor.yaml")
SHARDS = 2
MAXMEMORY = 100 << 20
# rate() goes beyond the first and the last sample by up to 1.1 intervals each. Of 24 intervals that is less than a tenth.
SAMPLES = 25
RATE_ERROR = 0.1
SPIN = "for i = 1, tonumber(ARGV[1]) do end"


@dataclass(frozen=True)
class Release:
    """Its nodes are in zones of their own. `size` multiplies its keys, its room and its load."""

    name: str
    size: int
    nodes: Sequence[Server]
    http_ports: Sequence[int]

    def views(self) -> dict[str, dict[Server, str]]:
        """For both values of `shoal_cluster`: the `instance` of each node."""
        return {
            self.name: {node: f"127.0.0.1:{port}" for node, port in zip(self.nodes, self.http_ports, strict=True)},
            f"{self.name}/shoal": {node: f"shoal-{index}" for index, node in enumerate(self.nodes)},
        }

    def primaries(self) -> list[Server]:
        return [node for node in self.nodes if node.is_running() and node.info("connected_slaves") == "1"]

    def replicas(self) -> list[Server]:
        return [node for node in self.nodes if node.is_running() and node.info("master_link_status") == "up"]


class Prometheus:
    """It has the shipped configuration and rules, with other targets and shorter intervals."""

    def __init__(self, folder: Path, releases: Sequence[Release]) -> None:
        self.folder, self.releases, self.port = folder, releases, free_port()

    @contextmanager
    def running(self) -> Iterator[None]:
        self.find_running_nodes()
        (self.folder / "prometheus.yml").write_text(json.dumps(self.configuration()))
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]
        with subprocess.Popen(
            [*command, "--log.level=error", f"--web.listen-address=127.0.0.1:{self.port}"], cwd=self.folder
        ) as process:
            try:
                yield
            finally:
                process.kill()

    def configuration(self) -> Json:
        shipped: Json = yaml.safe_load((MONITORING / "prometheus.yml").read_text())
        shipped["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        shipped["rule_files"] = [str(MONITORING / name) for name in shipped["rule_files"]]
        [plain] = shipped["scrape_configs"]
        [entry] = plain.pop("static_configs")
        check(list(entry["labels"]) == ["shoal_cluster"], "prometheus.yml names its cluster")
        plain["file_sd_configs"] = [{"files": ["plain.json"]}]
        for release in self.releases:
            files = [{"files": [f"pods-{release.name}.json"]}]
            job = {"job_name": f"pods-{release.name}", "file_sd_configs": files, "relabel_configs": relabelings(release.name)}
            shipped["scrape_configs"].append(job)
        return shipped

    def find_running_nodes(self) -> None:
        """As in Kubernetes, a node that has ended is no target."""
        plain = []
        for release in self.releases:
            addresses, names = release.views().values()
            nodes = [node for node in release.nodes if node.is_running()]
            plain.append({"targets": [addresses[node] for node in nodes], "labels": {"shoal_cluster": release.name}})
            pods = [{"targets": [addresses[node]], "labels": pod_labels(release.name, names[node])} for node in nodes]
            self.replace(f"pods-{release.name}.json", pods)
        self.replace("plain.json", plain)

    def replace(self, name: str, targets: object) -> None:
        new = self.folder / "new"
        new.write_text(json.dumps(targets))
        new.replace(self.folder / name)

    def get(self, path: str, **parameters: str) -> Any:
        url = f"http://127.0.0.1:{self.port}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            # 503: it is starting.
            check(error.code == 503, f"{parameters}: {error.read().decode()}")
            raise

    def ask(self, query: str, legend: str = "") -> Figures:
        """The values by their names in a legend of Grafana."""
        result = self.get("query", query=query)["result"]
        figures = {fill(legend, series["metric"]): float(series["value"][1]) for series in result}
        check(len(figures) == len(result), f"two lines of {query} have the same name")
        return figures

    def has(self, query: str) -> bool:
        return bool(self.get("query", query=query)["result"])

    def alerts(self) -> dict[str, set[str]]:
        """By cluster: those whose condition holds, also if they still wait for their `for`."""
        [group] = self.get("rules")["groups"]
        found: dict[str, set[str]] = {}
        for rule in group["rules"]:
            check(rule["health"] != "err", f"{rule['name']}: {rule.get('lastError')}")
            for alert in rule.get("alerts", []):
                found.setdefault(alert["labels"].get("shoal_cluster", ""), set()).add(rule["name"])
        return found


@dataclass(frozen=True)
class Board:
    """grafana.json, with a cluster chosen. Rates are taken over the time since `since_s`."""

    prometheus: Prometheus
    cluster: str
    since_s: float
    instance: str = ".*"

    def panel(self, title: str) -> Figures:
        """Rates are multiplied by their window, so that they can be compared with counters."""
        [panel] = [panel for panel in panels() if panel["title"] == title]
        window_ms = int((time.time() - self.since_s) * 1000)
        factor = window_ms / 1000 if panel["fieldConfig"]["defaults"].get("unit") in ("ops", "Bps") else 1
        figures: Figures = {}
        for target in panel["targets"]:
            query = target["expr"].replace("$cluster", self.cluster).replace("$instance", self.instance)
            figures |= self.prometheus.ask(query.replace("$__rate_interval", f"{window_ms}ms"), target["legendFormat"])
        return {name: value * factor for name, value in figures.items()}

    def expect(self, title: str, wanted: Mapping[str, float], error: float = 0) -> None:
        """The panel has these lines, and perhaps others. Raises `RuntimeError`, which means "not yet" to `wait`."""
        shown = self.panel(title)
        if not all(abs(shown.get(name, math.nan) - value) <= error * value for name, value in wanted.items()):
            raise RuntimeError(f'"{title}" of {self.cluster} shows {shown}, and the nodes say {wanted}')

    def expect_one(self, title: str, wanted: float, error: float = 0) -> None:
        self.expect(title, {"__auto": wanted}, error)


def main() -> None:
    if not peers.installed("prometheus"):
        return
    # Prometheus has news once a second, and a query is not cheap.
    checks.POLL_S = 0.2
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shoal-dashboard-")))
        shop, games = start_cluster(stack, "shop", 1, spares=0), start_cluster(stack, "games", 3, spares=1)
        single = start_single(stack, folder)
        prometheus = Prometheus(folder, [shop, games, single])
        stack.enter_context(prometheus.running())
        see_a_single_server(prometheus, single)
        compare_figures(prometheus, [shop, games])
        check_variables(prometheus, [shop, games, single])
        let_fail(prometheus, shop, games)
    print(f"{len(panels())} panels show the figures of their cluster, and the alerts name the one that is ill")


# Setting up.


def start_cluster(stack: ExitStack, name: str, size: int, spares: int) -> Release:
    """Each shard has one replica. A spare node waits without a role, and calls itself a primary."""
    cluster = Cluster(2 * SHARDS + spares, ["--cluster-shards", SHARDS, "--maxmemory", size * MAXMEMORY], timeout_ms=3000)
    release = Release(name, size, cluster.nodes, [free_port() for _ in cluster.nodes])
    for index, node in enumerate(cluster.nodes):
        node.command += ["--http-port", release.http_ports[index], "--availability-zone", f"zone-{index}"]
        node.command += ["--cluster-seeds", f"127.0.0.1:{cluster.nodes[0].port}", "--cluster-require-full-coverage", "no"]
    stack.enter_context(cluster)
    cluster.wait_ok()
    wait(f"the replicas of {name}", lambda: len(release.replicas()) == len(release.primaries()) == SHARDS)
    return release


def start_single(stack: ExitStack, folder: Path) -> Release:
    """A server outside a cluster, with values on flash and a certificate for two days."""
    certificate, key, http_port = str(folder / "node.crt"), str(folder / "node.key"), free_port()
    issue = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    subprocess.run([*issue, "-subj", "/CN=node", "-out", certificate, "-keyout", key], check=True, capture_output=True)
    (folder / "cold").mkdir()
    options: list[Word] = ["--workers", 1, "--http-port", http_port, "--maxmemory", MAXMEMORY, "--cold-dir", str(folder / "cold")]
    options += [
        "--tls-port",
        free_port(),
        "--tls-cert-file",
        certificate,
        "--tls-key-file",
        key,
        "--tls-ca-cert-file",
        certificate,
    ]
    options += ["--tls-client-cert-file", certificate, "--tls-client-key-file", key]
    return Release("single", 1, [stack.enter_context(Server(SERVER, *options))], [http_port])


def relabelings(namespace: str) -> list[Json]:
    """Those of the chart's PodMonitor, for a release named shoal, as the Prometheus Operator hands them on."""
    text = POD_MONITOR.read_text().replace("{{ .Release.Namespace }}", namespace).replace("{{ .Release.Name }}", "shoal")
    text = text.replace("sourceLabels", "source_labels").replace("targetLabel", "target_label")
    return [yaml.safe_load(line) for line in re.findall(r"- (\{action: .*\})", text)]


def pod_labels(namespace: str, pod: str) -> dict[str, str]:
    """What the Prometheus Operator gives each target of a PodMonitor."""
    return {"__meta_kubernetes_pod_name": pod, "job": "shoal", "namespace": namespace, "pod": pod, "container": "shoal"}


def panels() -> list[Json]:
    return [panel for panel in json.loads((MONITORING / "grafana.json").read_text())["panels"] if "targets" in panel]


def fill(legend: str, labels: Mapping[str, str]) -> str:
    return re.sub(r"\{\{(\w+)\}\}", lambda match: labels[match[1]], legend)


# The board.


def compare_figures(prometheus: Prometheus, releases: Sequence[Release]) -> None:
    # A series begins with the first call of its command, and rate() needs a sample before the load.
    for release in releases:
        work(release, "first", rounds=1)
    since_s = time.time()
    nodes = [node for release in releases for node in release.nodes]
    wait_for_scrapes(prometheus, nodes, since_s, 2)
    before = {node: counters(node) for node in nodes}
    for release in releases:
        work(release, "more", rounds=500 * release.size)
    wait_for_scrapes(prometheus, nodes, since_s, SAMPLES)
    grown = {node: counters(node) - before[node] for node in nodes}

    def agrees(release: Release, cluster: str) -> bool:
        board = Board(prometheus, cluster, since_s)
        compare_overview(board, release)
        compare_nodes(board, release.views()[cluster], grown)
        for suffix, copies in (("", release.primaries()), (" at replicas", release.replicas())):
            compare_commands(board, suffix, sum((grown[node] for node in copies), Counter[str]()))
        errors = sum(grown[node]["errorstat_WRONGTYPE count"] for node in release.nodes)
        board.expect("Errors per second", {"WRONGTYPE": errors}, RATE_ERROR)
        return all(board.panel(panel["title"]) or fail(f'"{panel["title"]}" of {cluster} is empty') for panel in panels())

    for release in releases:
        for cluster in release.views():
            wait(f"the board of {cluster}", partial(agrees, release, cluster), patience_s=20)


def fail(reason: str) -> bool:
    raise RuntimeError(reason)


def work(release: Release, prefix: str, rounds: int) -> None:
    """Scripts are slow at one primary and fast at the other, so that their histograms have no used bucket in common."""
    for primary, spins in zip(release.primaries(), (0, 100_000), strict=True):
        tag = next(f"{{{number}}}" for number in range(100) if owns(primary, f"{{{number}}}"))
        commands: list[list[Word]] = []
        for index in range(rounds):
            key = f"{tag}{prefix}{index}"
            commands += [["SET", key, "x" * 2000], ["GET", key], ["GET", key], ["GET", f"{key}-missing"], ["LPOP", key]]
            commands += [["EVAL", SPIN, 0, spins * (20 if index == 1 else 1)]]
        with primary.client() as client:
            for first in range(0, len(commands), 60):
                client.calls(commands[first : first + 60])
            check(client.call("WAIT", 1, 0) == 1, "the replica has the keys")


def owns(node: Server, key: str) -> bool:
    with node.client() as client:
        return client.call("EXISTS", key) == 0


def wait_for_scrapes(prometheus: Prometheus, nodes: Sequence[Server], since_s: float, count: int) -> None:
    def has_samples() -> bool:
        window = f"{int((time.time() - since_s) * 1000) + 1}ms"
        return prometheus.has(f"count(count_over_time(redis_cluster_state[{window}]) >= {count}) == {2 * len(nodes)}")

    wait(f"{count} scrapes", has_samples, patience_s=120)


def counters(node: Server) -> Counter[str]:
    """The whole numbers of INFO, such as "keyspace_hits" and "cmdstat_get calls", and buckets such as "get within 8"."""
    found = Counter[str]()
    for line in str(node.call("INFO", "everything")).splitlines():
        name, _, value = line.partition(":")
        found.update({f"{name} {part}": int(number) for part, number in re.findall(r"(\w+)=(\d+)(?:,|$)", value)})
        if value.isdigit():
            found[name] = int(value)
    with node.client(protocol=3) as client:
        histograms: Any = client.call("LATENCY", "HISTOGRAM")
    for command, histogram in histograms.items():
        below = 0
        for limit_us, count in histogram[b"histogram_usec"].items():
            found[f"{command.decode()} within {limit_us}"], below = count - below, count
    return found


def compare_overview(board: Board, release: Release) -> None:
    primaries = sum(map(counters, release.primaries()), Counter[str]())
    check(primaries["db0 keys"] == SHARDS * (500 * release.size + 1), "the primaries have the keys")
    board.expect_one("Keys", primaries["db0 keys"])
    board.expect_one("Memory in use", primaries["used_memory"], 0.1)
    board.expect_one("Room (maxmemory)", primaries["maxmemory"])
    board.expect_one("Nodes that answer", len(release.nodes))
    for title in ("Cluster state (1: ok)", "Failover is possible (1: yes)", "A zone may fail (1: yes)"):
        board.expect_one(title, 1)
    for title in ("Slots without a primary", "Replicas missing"):
        board.expect_one(title, 0)


def compare_nodes(board: Board, names: Mapping[Server, str], grown: Mapping[Server, Counter[str]]) -> None:
    check(set(board.panel("Keys by node")) <= set(names.values()), "the board has no node of another cluster")
    for node, name in names.items():
        now, more = counters(node), grown[node]
        board.expect("Keys by node", {name: now["db0 keys"]})
        board.expect("Memory by node", {f"{name} maxmemory": now["maxmemory"]})
        board.expect("Replicas", {name: now["connected_slaves"]})
        if not now["connected_slaves"]:
            continue
        board.expect("Memory by node", {name: now["used_memory"]}, 0.1)
        board.expect("Commands per second", {name: more["total_commands_processed"]}, RATE_ERROR)
        board.expect("Network", {f"{name} in": more["total_net_input_bytes"]}, RATE_ERROR)
        hit_rate = more["keyspace_hits"] / (more["keyspace_hits"] + more["keyspace_misses"])
        board.expect("Share of reads that find their key", {name: hit_rate}, 0.02)
        board.expect("Bytes that replicas are behind", {f"{name} to 127.0.0.1:{now['slave0 port']}": 0})


def compare_commands(board: Board, suffix: str, grown: Counter[str]) -> None:
    """`grown`: what the primaries, or the replicas, have counted together."""
    for command in ("set",) if suffix else ("set", "get", "eval"):
        name, calls = command + suffix, grown[f"cmdstat_{command} calls"]
        check(calls >= 1000, f"{name} has run")
        board.expect("Most frequent commands", {name: calls}, RATE_ERROR)
        board.expect("Time per call", {name: grown[f"cmdstat_{command} usec"] / calls / 1e6}, RATE_ERROR)
        lowest_us, highest_us = percentile_bounds(grown, command)
        shown_us = board.panel("99th percentile of the time per call").get(name, math.nan)
        if not lowest_us <= shown_us <= highest_us:
            fail(f"the 99th percentile of {name} in {board.cluster} is {shown_us} us, not {lowest_us} to {highest_us}")


def percentile_bounds(grown: Counter[str], command: str) -> tuple[int, int]:
    """The bucket of LATENCY HISTOGRAM that has the 99th percentile. rate() weighs nodes a little differently, so a percentile
    that is next to the edge of its bucket may be in the neighbour."""
    buckets = sorted((int(name.split()[-1]), count) for name, count in grown.items() if name.startswith(f"{command} within "))
    times_us = [limit_us for limit_us, count in buckets for _ in range(count)]
    return times_us[int(len(times_us) * 0.988)] // 2 - 1, times_us[int(len(times_us) * 0.992)]


def check_variables(prometheus: Prometheus, releases: Sequence[Release]) -> None:
    """The lists offer each cluster, and the nodes of the chosen one. The choice of a node leaves out the others."""
    variables = {one["name"]: one for one in json.loads((MONITORING / "grafana.json").read_text())["templating"]["list"]}

    def offered(name: str, cluster: str = "") -> set[str]:
        [(series, label)] = re.findall(r"label_values\((.*), (\w+)\)", variables[name]["query"]["query"])
        return set(prometheus.get(f"label/{label}/values", **{"match[]": series.replace("$cluster", cluster)}))

    views = {cluster: set(names.values()) for release in releases for cluster, names in release.views().items()}
    check(offered("cluster") == set(views), f"the clusters on offer: {offered('cluster')}")
    check(not variables["cluster"]["multi"] and not variables["cluster"]["includeAll"], "the board shows one cluster at a time")
    for cluster, names in views.items():
        check(offered("instance", cluster) == names, f"the nodes on offer for {cluster}")
    board = Board(prometheus, "shop/shoal", time.time(), instance="shoal-1")
    wait("one node alone", lambda: set(board.panel("Keys by node")) == {"shoal-1"})
    for panel in panels():
        for target in panel["targets"]:
            selectors = re.findall(r"\b(?:up|(?:redis|shoal)_\w+)\b(?!=)(\{[^}]*\})?", target["expr"])
            check(all('shoal_cluster="$cluster"' in text for text in selectors), f'"{panel["title"]}" asks for one cluster')


# The alerts.


def see_a_single_server(prometheus: Prometheus, single: Release) -> None:
    """Its certificate is the only thing wrong. It has the metrics that the nodes of scrape.py lack."""
    wait_for_alerts(prometheus, single, {"ShoalCertificateExpiresSoon"})
    for name in set(re.findall(r"\bshoal_(?:tls|cold)_\w+", (MONITORING / "alerts.yml").read_text())):
        wait(name, partial(prometheus.has, name))


def let_fail(prometheus: Prometheus, ill: Release, well: Release) -> None:
    """Ever more goes wrong in one cluster. The other has no alert at any time."""
    board = Board(prometheus, f"{ill.name}/shoal", time.time())
    wait_for_alerts(prometheus, well, set())
    wait_for_alerts(prometheus, ill, set())
    since_s = time.time()

    set_zones(ill, lambda index: "a" if index else "b")
    wait_for_alerts(prometheus, ill, {"ShoalCannotLoseAZone", "ShoalCopiesInOneZone"})
    set_zones(ill, lambda index: f"zone-{index}")
    wait_for_alerts(prometheus, ill, set())

    replica = ill.replicas()[0]
    [primary] = [node for node in ill.nodes if str(node.port) == replica.info("master_port")]
    lacks_a_replica = {"ShoalReplicaMissing", "ShoalNodeMissing", "ShoalCannotLoseAZone"}
    end(prometheus, [replica])
    wait_for_alerts(prometheus, ill, lacks_a_replica, perhaps={"ShoalCannotFailOver"})
    wait("the missing replica on the board", lambda: board.panel("Replicas missing") == {"__auto": 1})
    start_together([replica])
    prometheus.find_running_nodes()
    wait_for_alerts(prometheus, ill, set())

    end(prometheus, [replica, primary])
    wait_for_alerts(prometheus, ill, {"ShoalShardDown"}, perhaps={*lacks_a_replica, "ShoalCannotFailOver", "ShoalClusterDown"})
    wait("the lost slots on the board", lambda: board.panel("Slots without a primary").get("__auto", 0) >= 16384 / SHARDS)

    end(prometheus, ill.nodes)
    wait_for_alerts(prometheus, ill, {"ShoalAllNodesDown"})
    wait("no node on the board", lambda: board.panel("Nodes that answer") == {"__auto": 0} and not board.panel("Keys"))

    # A scrape that takes more than a second fails, and that may happen on a busy machine.
    others = f'ALERTS{{shoal_cluster=~"{well.name}.*", alertname!~"ShoalDown|ShoalAllNodesDown"}}'
    raised = prometheus.get("query", query=f"count_over_time({others}[{int(time.time() - since_s)}s])")["result"]
    check(not raised, f"alerts of the cluster that is well: {raised}")


def set_zones(release: Release, zone: Callable[[int], str]) -> None:
    for index, node in enumerate(release.nodes):
        node.call("CONFIG", "SET", "availability-zone", zone(index))


def end(prometheus: Prometheus, nodes: Sequence[Server]) -> None:
    for node in nodes:
        node.kill()
    prometheus.find_running_nodes()


def wait_for_alerts(prometheus: Prometheus, release: Release, wanted: set[str], perhaps: set[str] | None = None) -> None:
    def has_them() -> bool:
        alerts = prometheus.alerts()
        found = [alerts.get(cluster, set()) for cluster in release.views()]
        return all(wanted <= names <= wanted | (perhaps or set()) for names in found) or fail(f"there are {found}")

    wait(f"the alerts {sorted(wanted)} of {release.name}", has_them)


if __name__ == "__main__":
    main()
