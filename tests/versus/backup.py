#!/usr/bin/env python3
"""What a continuous backup to a directory costs, beside a replica and BGSAVE in the same run, and how fast it is restored.

Needs redis-benchmark.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

from harness import BINARIES, SERVER, Server, wait

# With its key and its frame a SET has 126 bytes.
VALUE_BYTES = 83
KEYS = 1_000_000
SETS = 3_000_000
ON_ONE_CORE = ["taskset", "--cpu-list", "0"]


def load(server: Server, count: int) -> None:
    """Digits that are drawn for each SET fill a third of its value."""
    value = ("__rand_int__" * 2).ljust(VALUE_BYTES, "v")
    options = ["-p", server.port, "-n", count, "-r", KEYS, "-P", 16, "-c", 20, "-q", "SET", "key:__rand_int__", value]
    subprocess.run(["redis-benchmark", *map(str, options)], check=True, capture_output=True)


def processor_s(server: Server) -> float:
    return sum(float(server.info(field) or 0) for field in ("used_cpu_sys", "used_cpu_user"))


def set_cost_us(server: Server) -> float:
    before = processor_s(server)
    load(server, SETS // 3)
    return (processor_s(server) - before) / (SETS // 3) * 1e6


def longest_write_ms(server: Server, during: Callable[[], object]) -> float:
    other, longest = threading.Thread(target=during), 0.0
    with server.connect() as client:
        other.start()
        while other.is_alive():
            began = time.perf_counter()
            client.call("SET", "probe", "v" * VALUE_BYTES)
            longest = max(longest, time.perf_counter() - began)
    return longest * 1000


def is_ok(server: Server) -> None:
    wait("the backup", lambda: server.info("backup_state") == "ok")


def fetch_s(place: str, key: Path, folder: Path) -> float:
    command = [*ON_ONE_CORE, str(Path(BINARIES, "shoal-cli")), "backup", "fetch", place, str(folder), "--key-file", str(key)]
    began = time.perf_counter()
    subprocess.run(command, check=True, capture_output=True)
    took = time.perf_counter() - began
    shutil.rmtree(folder)
    return took


def costs(backup: list[str], rounds: int) -> None:
    with Server(SERVER, *backup) as saving, Server(SERVER) as primary, Server(SERVER) as replica:
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        is_ok(saving)
        load(saving, KEYS)
        load(primary, KEYS)
        pairs = [(set_cost_us(saving), set_cost_us(primary)) for _ in range(rounds)]
        own, other = (statistics.median(pair[at] for pair in pairs) for at in (0, 1))
        print(f"a SET: {own:.2f} us with an encrypted backup, {other:.2f} us with a replica")


def pauses(folder: Path, backup: list[str]) -> None:
    with Server(SERVER, *backup, "--enable-protected-configs", "yes") as server:
        load(server, SETS)

        def save() -> None:
            server.call("BGSAVE")
            wait("the snapshot", lambda: server.info("rdb_bgsave_in_progress") == "0")

        def send_base() -> None:
            server.call("CONFIG", "SET", "backup-to", f"file://{folder}/second")
            wait("the base", lambda: server.info("backup_bases") == "1" and server.info("backup_state") == "ok")

        def lose_store() -> None:
            server.call("CONFIG", "SET", "backup-to", "file:///dev/null/away")
            time.sleep(3)

        times = [longest_write_ms(server, during) for during in (save, send_base, lose_store)]
        print("longest write: {:.1f} ms during BGSAVE, {:.1f} ms during a base, {:.1f} ms with the store away".format(*times))


def restores(folder: Path, backup: list[str], key: Path) -> None:
    place = backup[1]
    with Server(SERVER, *backup, "--backup-keep", 0) as server:
        is_ok(server)
        # Less than makes a new base due.
        load(server, 2_000_000)
        log_bytes = int(server.info("master_repl_offset") or 0)
        ages, objects, began = [], sum(1 for _ in folder.glob("restores/v1/*/*/log/*")), time.monotonic()
        while time.monotonic() < began + 30:
            ages.append(int(server.info("backup_lag_ms") or 0))
            time.sleep(0.05)
        objects = sum(1 for _ in folder.glob("restores/v1/*/*/log/*")) - objects
        print(f"the newest moment is at most {max(ages) / 1000:.1f} s old. A quiet shard makes {objects * 2880} PUTs a day")
        print(f"replay on one core: {log_bytes / 1e6 / fetch_s(place, key, folder / 'fetched'):.0f} MB/s of log")
        server.end("SHUTDOWN SAVE")
        server.start()
        is_ok(server)
    listing = [str(Path(BINARIES, "shoal-cli")), "backup", "list", place, "--key-file", str(key), "--json"]
    base_bytes = json.loads(subprocess.run(listing, check=True, capture_output=True).stdout)["bytes"]
    began = time.perf_counter()
    with Server(SERVER, "--restore-from", place, "--backup-key-file", str(key)) as restored:
        took, keys = time.perf_counter() - began, restored.call("DBSIZE")
    print(f"restore-from: {base_bytes / 1e6 / took:.0f} MB/s of base, {keys!s} keys in {took:.2f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        key = folder / "backup.key"
        key.write_text(os.urandom(32).hex())

        def backup(place: str) -> list[str]:
            return ["--backup-to", f"file://{folder}/{place}", "--backup-key-file", str(key)]

        costs(backup("costs"), rounds)
        pauses(folder, backup("pauses"))
        restores(folder, backup("restores"), key)


if __name__ == "__main__":
    main()
