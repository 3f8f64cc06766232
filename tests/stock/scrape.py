"""Debian's Prometheus scrapes a local cluster. What Grafana boards and alert rules ask for must return data.

usage: scrape.py        Needs prometheus, promtool and redis-cli. The check is skipped where prometheus is missing.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request

from harness import ROOT, SERVER, check, free_ports, peers, wait

MONITORING = os.path.join(ROOT, "packaging", "monitoring")

# What the boards 763 and 11835, the board and the alerts of redis_exporter's mixin read.
GAUGES = """
    blocked_clients cluster_slots_fail cluster_slots_pfail cluster_state connected_clients connected_slaves db_keys
    db_keys_expiring master_last_io_seconds_ago memory_max_bytes memory_used_bytes memory_used_rss_bytes
    total_system_memory_bytes up uptime_in_seconds
""".split()
COUNTERS = """
    commands_duration_seconds_total commands_processed_total commands_total evicted_keys_total expired_keys_total
    keyspace_hits_total keyspace_misses_total net_input_bytes_total net_output_bytes_total
""".split()


def ask(port, expression):
    """The series of an instant query."""
    query = urllib.parse.urlencode({"query": expression})
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/v1/query?{query}", timeout=10) as answer:
        return json.load(answer)["data"]["result"]


def own_metrics():
    """Those that the alert rules ask for. dashboard.py has a node with TLS and flash, and runs the queries of our board."""
    with open(os.path.join(MONITORING, "alerts.yml")) as file:
        names = set(re.findall(r"\b((?:redis|shoal)_\w+)\{", file.read()))
    return sorted(name for name in names if not name.startswith(("shoal_tls_", "shoal_cold_")))


def start(command, log, **options):
    with open(log, "wb") as file:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)


def configure(folder, ports):
    """The shipped configuration, with our ports and every second."""
    shutil.copy(os.path.join(MONITORING, "alerts.yml"), folder)
    with open(os.path.join(MONITORING, "prometheus.yml")) as file:
        text = file.read()
    targets = json.dumps([f"127.0.0.1:{port}" for port in ports])
    text, found = re.subn(r"targets: \[.*\]", f"targets: {targets}", text.replace("15s", "1s"))
    check(found == 1, "the configuration names its targets once")
    path = os.path.join(folder, "prometheus.yml")
    with open(path, "w") as file:
        file.write(text)
    subprocess.run(["promtool", "check", "config", path], check=True, stdout=subprocess.DEVNULL)
    return path


def work(port):
    """Commands of several kinds, so that each metric has something to count."""
    script = "set {a}1 x ex 1000\nget {a}1\nget {a}2\nincr {a}1\nlpush {a}3 1 2 3\n"
    command = ["redis-cli", "-c", "-h", "127.0.0.1", "-p", str(port)]
    subprocess.run(command, input=script, text=True, check=True, stdout=subprocess.DEVNULL)


def run(folder, processes):
    log = os.path.join(folder, "cluster.log")
    directives = ["--maxmemory", "100mb", "--backup-to", f"file://{folder}/backup", "--change-feeds", "stream changes"]
    processes.append(start([SERVER, "--local-cluster", "3+1", "--dir", folder, *directives], log))

    def announced():
        with open(log) as file:
            return re.search(r"ports (\d+) .*?http://127\.0\.0\.1:(\d+)/metrics", file.read(), re.S)

    port, http = map(int, wait("the cluster", announced).groups())
    with urllib.request.urlopen(f"http://127.0.0.1:{http}/metrics", timeout=10) as page:
        lint = subprocess.run(["promtool", "check", "metrics"], input=page.read(), capture_output=True)
    # 3: it can read the page, and has another opinion about names, which are the exporter's.
    check(lint.returncode in (0, 3), lint.stderr.decode())

    prometheus = free_ports(1)[0]
    config = configure(folder, range(http, http + 3))
    processes.append(start(
        ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={folder}/tsdb",
         f"--web.listen-address=127.0.0.1:{prometheus}"], os.path.join(folder, "prometheus.log")))
    wait("three nodes in Prometheus", lambda: len(ask(prometheus, "redis_up")) == 3)

    wanted = [f"redis_{name}" for name in GAUGES]
    wanted += [f"rate(redis_{name}[1m])" for name in COUNTERS]
    wanted += own_metrics()
    empty = []

    def all_have_data():
        work(port)
        empty[:] = [expression for expression in wanted if not ask(prometheus, expression)]
        return not empty

    try:
        wait("data", all_have_data, patience_s=30)
    except SystemExit:
        raise SystemExit("FAILED: no data for\n" + "\n".join(empty)) from None
    print(f"{len(wanted)} expressions return data")


def main():
    if not peers.installed("prometheus"):
        return
    folder, processes = tempfile.mkdtemp(prefix="shoal-scrape-"), []
    try:
        run(folder, processes)
    finally:
        for process in reversed(processes):
            process.send_signal(signal.SIGTERM)
            process.wait()
        shutil.rmtree(folder)


if __name__ == "__main__":
    sys.exit(main())
