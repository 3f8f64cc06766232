"""Two regions beside one server alone and beside a Valkey with one replica: cost, memory, traffic, lag, and the end of a cut."""

import contextlib
import itertools
import statistics
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import servers as s
from copies import sync
from large import until
from table import Table, medians
from throughput import KEYS, RANDOM, X64, run_benchmark

PIPELINES = [1, 16]
ALONE, REPLICATED, COMPRESSED = "alone", "replica", "zstd"
REGIONS = (s.OURS, COMPRESSED)
# The servers take short turns, since the machine's speed changes within seconds. The first round is not counted.
TURN_MS, TURNS_PER_ROUND = 450, 5
# 65 bytes, of which 24 are random digits.
JSON_VALUE = '["user","{r:1000000000000}","session","{r:1000000000000}","state","active"]'
LAG_PROBES = 300
GET, SET = f"GET key:{{r:{KEYS}}}", f"SET key:{{r:{KEYS}}} {{x:64}}"


@contextlib.contextmanager
def pair(name: str, path: str, cpus: tuple[str | None, str | None]) -> Iterator[tuple[s.Server, s.Server]]:
    """Two regions, or a peer and its replica. Clients use the first."""
    with contextlib.ExitStack() as stack:
        options = ["--region-compression", "zstd"] if name == COMPRESSED else ["--repl-diskless-sync-delay", "0"]
        first, second = (s.Server(name, path, options, cpu) for cpu in cpus)
        stack.callback(first.stop)
        stack.callback(second.stop)
        if name in REGIONS:
            first.call("REGION", "CREATE", "eu")
            second.call("REGION", "JOIN", "us", "127.0.0.1", first.port)
            until(lambda: second.info("region_state") == "online")
        else:
            sync(first, second)
        yield first, second


def wait(server: s.Server) -> None:
    """Waits until the second has everything."""
    if server.name in REGIONS:
        server.call("REGION", "WAIT", 1, 0)
    elif server.name != ALONE:
        # WAIT is about the writes of its own connection.
        server.call("SET", "probe", 0)
        server.call("WAIT", 1, 0)


def settle(server: s.Server) -> None:
    """The same, and until nothing is kept for the second."""
    wait(server)
    if server.name in REGIONS:
        until(lambda: server.info("region_ledger_unsettled") == "0")


def cpu_ns(server: s.Server) -> tuple[int, int]:
    """Of all threads, and of all but the one for links."""
    links = (task for task in Path(f"/proc/{server.process.pid}/task").iterdir() if (task / "comm").read_text() == "regions\n")
    whole = server.cpu_ns()
    return whole, whole - sum(int((task / "schedstat").read_text().split()[0]) for task in links)


def turn(servers: tuple[s.Server, ...], pipeline: int, seed: int) -> dict[str, int]:
    """Runs SETs and GETs at the first server, and then holds all still. Returns their number and their nanoseconds."""
    def spent() -> dict[str, int]:
        whole, workers = cpu_ns(servers[0])
        second = sum(server.cpu_ns() for server in servers[1:])
        return {"SET and GET": whole, "  without the thread for links": workers, "  at the second server": second}

    before = spent()
    for server in servers:
        server.go_on()
    result = servers[0].load("closed", TURN_MS, 50, pipeline, SET, GET, "--seed", seed)
    assert not result["errors"]
    wait(servers[0])
    for server in servers:
        server.hold()
    return {"operations": result["sent"], **{label: ns - before[label] for label, ns in spent().items()}}


def one_round(groups: list[tuple[s.Server, ...]], pipeline: int, seeds: Iterator[int]) -> dict[str, dict[str, float]]:
    """CPU-seconds per million operations, by server and row."""
    sums: dict[str, Counter[str]] = defaultdict(Counter)
    for seed in itertools.islice(seeds, TURNS_PER_ROUND):
        for servers in groups:
            sums[servers[0].name].update(turn(servers, pipeline, seed))
    counts = {name: own.pop("operations") for name, own in sums.items()}
    return {name: {label: ns / counts[name] / 1e3 for label, ns in own.items()} for name, own in sums.items()}


def filled(servers: list[s.Server]) -> Table:
    """Gives each server its keys."""
    used = {}
    for server in servers:
        before = int(server.info("used_memory"))
        server.fill(KEYS, "SET key:{i} {x:64}")
        settle(server)
        server.settled_rss()
        used[server.name] = (int(server.info("used_memory")) - before) / KEYS
    table = Table("Memory at rest", [s.OURS, ALONE], "bytes of used_memory for a key")
    table.ratio("a million strings", {name: used[name] for name in table.names}, 1.01, digits=1)
    return table


def costs_of(found: dict[str, str], rounds: int) -> list[Table]:
    with contextlib.ExitStack() as stack:
        alone = s.Server(ALONE, found[s.OURS])
        stack.callback(alone.stop)
        paths = {**found, REPLICATED: found[s.OURS], COMPRESSED: found[s.OURS]}
        groups: list[tuple[s.Server, ...]] = [(alone,)]
        groups += [stack.enter_context(pair(name, path, (s.SERVER_CPU, s.LOAD_CPU))) for name, path in paths.items()]
        memory = filled([servers[0] for servers in groups])
        table = Table("Cost", [ALONE, *paths], "CPU-seconds of the first server per million operations")
        seeds = itertools.count(1, 2)
        for pipeline in PIPELINES:
            results = [one_round(groups, pipeline, seeds) for _ in range(1 + rounds)][1:]
            for label in results[0][ALONE]:
                values = {name: [result[name][label] for result in results] for name in results[0]}
                at_most = 1.0 if label == "SET and GET" else None
                ratio = statistics.median(result[s.OURS][label] / result["valkey"]["SET and GET"] for result in results)
                table.ratio(f"{label} P{pipeline}", medians(values), at_most, ratio)
        table.note("the ratio is that of a region to Valkey; Valkey and `replica` (Shoal) have a replica")
        return [table, memory]


def traffic_of(path: str) -> Table:
    # The command, its pipeline, and the target.
    loads = {
        "SET of 64 equal bytes": (SET, 1, 0.6),
        "SET of 65 bytes of JSON": (f"SET key:{{r:{KEYS}}} {JSON_VALUE}", 1, 0.6),
        "INCR of 100 counters": ("INCR counter:{r:100}", 16, 0.05),
    }
    sent: dict[str, dict[str, float]] = defaultdict(dict)
    table = Table("Traffic", [REPLICATED, *REGIONS], "bytes sent for a write")
    for name in table.names:
        with pair(name, path, (None, None)) as (first, _):
            settle(first)
            for label, (command, pipeline, _) in loads.items():
                before = sent_bytes(first)
                result = first.load("closed", 5000, 50, pipeline, command)
                settle(first)
                sent[label][name] = (sent_bytes(first) - before) / result["sent"]
    for label, (_, _, at_most) in loads.items():
        table.ratio(label, sent[label], at_most, sent[label][COMPRESSED] / sent[label][REPLICATED], digits=1)
    table.note("the ratio is that of a compressed link to the replication stream")
    return table


def lags_ms(first: s.Server, second: s.Server) -> list[float]:
    """From the reply to a write until the second shows it."""
    lags = []
    for number in range(LAG_PROBES):
        # The writes do not keep in step with the batches.
        time.sleep(number % 7 / 1000)
        first.call("SET", "probe", number)
        begun = time.monotonic()
        while second.call("GET", "probe") != str(number):
            time.sleep(0.0001)
        lags.append((time.monotonic() - begun) * 1000)
    return lags


def lags_at_half_load_ms(first: s.Server, second: s.Server) -> list[float]:
    """Beside SETs and GETs at half the rate at which the first takes SETs one at a time."""
    rate = int(run_benchmark(first, 100_000, 1, ["SET", RANDOM, X64])["rate"] * 1000 / 2)
    with ThreadPoolExecutor() as pool:
        load = pool.submit(first.load, "rate", rate, 8, 50, SET, GET)
        lags = lags_ms(first, second)
        assert not load.done(), "the probes have outlasted the load"
        assert not load.result()["errors"]
    return lags


def get_p99_us(server: s.Server) -> float:
    return float(server.load("rate", 10_000, 1, 10, GET)["p99_us"])


def cut(server: s.Server) -> None:
    """However long a cut is, what is left to send is the last write of each key."""
    server.call("REGION", "PAUSE", "us")
    for _ in range(2):
        server.fill(KEYS, "SET cut:{i} {x:64}")


def times_of(path: str, rounds: int) -> list[Table]:
    results: dict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        with pair(s.OURS, path, (None, None)) as (first, second):
            for name, measure in (("", lags_ms), ("loaded ", lags_at_half_load_ms)):
                quantiles = statistics.quantiles(measure(first, second), n=100)
                results[f"{name}p50"].append(quantiles[49])
                results[f"{name}p99"].append(quantiles[98])
            settle(first)
            cut(first)
            results["kept"].append(int(first.info("region_ledger_bytes")) / KEYS)
            before, begun = sent_bytes(first), time.monotonic()
            first.call("REGION", "RESUME", "us")
            first.call("REGION", "WAIT", 1, 0)
            results["cut"].append(time.monotonic() - begun)
            results["bytes"].append((sent_bytes(first) - before) / KEYS)
            assert second.call("DBSIZE") == first.call("DBSIZE")
            cut(first)
            results["get"].append(get_p99_us(first))
            first.call("REGION", "RESUME", "us")
            results["get beside"].append(get_p99_us(first))
    table = Table("Between two regions on one machine", [s.OURS], "medians")
    for key, label, at_most in (
        ("p50", "lag without load, p50, ms", 10),
        ("p99", "lag without load, p99, ms", 50),
        ("loaded p50", "lag at half load, p50, ms", 10),
        ("loaded p99", "lag at half load, p99, ms", 50),
        ("cut", "a million changed keys after a cut, s", 10),
        ("kept", "  bytes kept for each meanwhile", None),
        ("bytes", "  bytes sent for each (value: 64)", None),
        ("get", "  GET p99 during the cut, us", None),
        ("get beside", "  GET p99 in the second after it, us", None),
    ):
        table.absolute(label, {s.OURS: statistics.median(results[key])}, at_most)
    return [table]


def sent_bytes(server: s.Server) -> int:
    if server.name not in REGIONS:
        return int(server.info("master_repl_offset"))
    return int(dict(pair.split("=") for pair in server.info("region0").split(","))["sent_bytes"])


def run(found: dict[str, str], rounds: int, _only: str) -> list[Table]:
    if "valkey" not in found:
        raise SystemExit("regions are judged by Valkey: name valkey-server in VALKEY")
    chosen = {name: path for name, path in found.items() if name in (s.OURS, "valkey")}
    return [*costs_of(chosen, rounds), traffic_of(found[s.OURS]), *times_of(found[s.OURS], rounds)]
