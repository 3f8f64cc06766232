"""Two regions beside one server alone and beside a Valkey with one replica: cost, memory, lag, and the end of a cut."""

import contextlib
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import servers as s
from copies import sync
from large import until
from table import Table, medians
from throughput import KEYS, RANDOM, X64, run_benchmark

# Pipeline, operations of each kind, and the least throughput in regions as a part of that without.
LOADS = [(1, 100_000, 0.95), (16, 1_000_000, 0.75)]
ALONE, REPLICATED = "alone", "replicated"
LAG_PROBES = 300
GET, SET = f"GET key:{{r:{KEYS}}}", f"SET key:{{r:{KEYS}}} {{x:64}}"


@contextlib.contextmanager
def pair(name: str, path: str, cpus: tuple[str | None, str | None]) -> Iterator[tuple[s.Server, s.Server]]:
    """Two regions, or a peer and its replica. Clients use the first."""
    with contextlib.ExitStack() as stack:
        first, second = (s.Server(name, path, ["--repl-diskless-sync-delay", 0], cpu) for cpu in cpus)
        stack.callback(first.stop)
        stack.callback(second.stop)
        if name == s.OURS:
            first.call("REGION", "CREATE", "eu")
            second.call("REGION", "JOIN", "us", "127.0.0.1", first.port)
            until(lambda: second.info("region_state") == "online")
        else:
            sync(first, second)
        yield first, second


def settle(server: s.Server) -> None:
    """Waits until the second has everything, and nothing is kept for it."""
    if server.name != s.OURS:
        server.call("WAIT", 1, 0)
    elif server.info("region_name"):
        server.call("REGION", "WAIT", 1, 0)
        until(lambda: server.info("region_ledger_unsettled") == "0")


def cpu_ns(server: s.Server) -> tuple[int, int]:
    """Of all threads, and of all but the one for links."""
    links = (task for task in Path(f"/proc/{server.process.pid}/task").iterdir() if (task / "comm").read_text() == "regions\n")
    whole = server.cpu_ns()
    return whole, whole - sum(int((task / "schedstat").read_text().split()[0]) for task in links)


def cost(server: s.Server, pipeline: int, operations: int) -> dict[str, float]:
    """CPU-seconds per million operations, with all that follows from them."""
    times = [cpu_ns(server)]
    for command in (["SET", RANDOM, X64], ["GET", RANDOM]):
        run_benchmark(server, operations, pipeline, command)
        if server.name != ALONE:
            settle(server)
        times.append(cpu_ns(server))
    return {
        "SET": (times[1][0] - times[0][0]) / operations / 1e3,
        "SET and GET": (times[2][0] - times[0][0]) / operations / 2e3,
        "  without the thread for links": (times[2][1] - times[0][1]) / operations / 2e3,
    }


def costs_of(found: dict[str, str], rounds: int) -> list[Table]:
    with contextlib.ExitStack() as stack:
        alone = s.Server(ALONE, found[s.OURS])
        stack.callback(alone.stop)
        paths = {**found, REPLICATED: found[s.OURS]}
        pairs = [stack.enter_context(pair(name, path, (s.SERVER_CPU, s.LOAD_CPU))) for name, path in paths.items()]
        started = [alone, *(first for first, _ in pairs)]
        memory = Table("Memory at rest", [s.OURS, ALONE], "bytes of used_memory for a key")
        used = {}
        for server in started:
            before = int(server.info("used_memory"))
            server.fill(KEYS, "SET key:{i} {x:64}")
            if server is not alone:
                settle(server)
                server.settled_rss()
            used[server.name] = (int(server.info("used_memory")) - before) / KEYS
        memory.ratio("a million strings", {name: used[name] for name in (s.OURS, ALONE)}, 1.01, digits=1)
        table = Table("Cost", [server.name for server in started], "CPU-seconds of the first server per million operations")
        for pipeline, operations, at_least in LOADS:
            results = [{server.name: cost(server, pipeline, operations) for server in started} for _ in range(rounds)]
            for label in results[0][ALONE]:
                values = {name: [result[name][label] for result in results] for name in results[0]}
                at_most = round(1 / at_least, 2) if label == "SET and GET" else None
                ratio = statistics.median(ours / own for ours, own in zip(values[s.OURS], values[ALONE], strict=True))
                table.ratio(f"{label} P{pipeline}", medians(values), at_most, ratio)
        table.note("the ratio is that of a region to the same server alone; the peers and `replicated` (Shoal) have a replica")
        return [table, memory]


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
            before = sent_bytes(first)
            run_benchmark(first, 1_000_000, 16, ["INCR", f"n{RANDOM}"], None, 100)
            settle(first)
            results["hot"].append((sent_bytes(first) - before) / 1_000_000)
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
        ("hot", "bytes sent for an INCR of 100 counters", None),
    ):
        table.absolute(label, {s.OURS: statistics.median(results[key])}, at_most)
    return [table]


def sent_bytes(server: s.Server) -> int:
    return int(dict(pair.split("=") for pair in server.info("region0").split(","))["sent_bytes"])


def run(found: dict[str, str], rounds: int, _only: str) -> list[Table]:
    chosen = {name: path for name, path in found.items() if name in (s.OURS, "valkey")}
    return [*costs_of(chosen, rounds), *times_of(found[s.OURS], rounds)]
