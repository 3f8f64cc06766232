#!/usr/bin/env python3
"""A full primary stays within a real memory limit while all that `maxmemory` does not count grows at once.

That is a replica that hangs, snapshots, large queries, and clients and subscribers that do not read. A full cache also outlives
values that become larger. It needs the right to make a control group.

usage: full_container.py [--runs N [--seconds N]]

With --runs, a full cache gets large replies, uploads and generated scripts at once instead, and must evict no key.
"""

import argparse
import itertools
import os
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Event

from harness import SERVER, Server, check, encode, wait
from harness.ports import HOST
from harness.resp import Word

MIB = 1 << 20
LIMIT = 512 * MIB
SMALL_LIMIT = 256 * MIB
VALUE = "x" * 10_000
BATCH = 100
SLOW_READERS = 40
GROW = "local all = {} for i = 1, 200 do all[i] = string.rep('x', 1000000) .. i end return #all"


@contextmanager
def control_group(limit: int) -> Iterator[Path]:
    """A group with the limit and without swap, in either version of cgroups."""
    root = Path("/sys/fs/cgroup")
    is_v2 = (root / "cgroup.controllers").exists()
    own = "" if is_v2 else next(line for line in Path("/proc/self/cgroup").read_text().split() if ":memory:" in line)
    group = (root if is_v2 else root / "memory" / own.partition(":memory:/")[2]) / f"shoal-{os.getpid()}"
    group.mkdir()
    try:
        (group / ("memory.max" if is_v2 else "memory.limit_in_bytes")).write_text(str(limit))
        with suppress(FileNotFoundError, PermissionError):
            (group / ("memory.swap.max" if is_v2 else "memory.swappiness")).write_text("0")
        yield group
    finally:
        group.rmdir()


def write(primary: Server, total_bytes: int) -> None:
    """Writes new keys and messages. A write may be refused, but each gets its reply."""
    with socket.create_connection((HOST, primary.port)) as connection, connection.makefile("rb") as replies:
        for batch in range(total_bytes // len(VALUE) // BATCH):
            writes = [encode(["SET", f"key:{total_bytes}:{batch}:{at}", VALUE, "EX", 3600]) for at in range(BATCH)]
            connection.sendall(b"".join(writes) + encode(["PUBLISH", "news", VALUE * 10]))
            check(all(replies.readline() for _ in range(BATCH + 1)), "the primary has closed the writer's connection")


def repeat(primary: Server, words: list[Word], is_over: Event) -> int:
    """Returns how often the command was answered without an error."""
    done = 0
    while not is_over.wait(0.05):
        with suppress(RuntimeError, OSError):
            primary.call(*words)
            done += 1
    return done


def never_read(primary: Server, words: list[Word], stack: ExitStack) -> None:
    connection = stack.enter_context(socket.create_connection((HOST, primary.port)))
    with suppress(OSError):
        connection.sendall(encode(words) * 100)


def peak_bytes(server: Server) -> int:
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) << 10


def load(primary: Server, stack: ExitStack) -> None:
    is_over = Event()
    commands: list[list[Word]] = [["BGSAVE"], ["EVAL_RO", GROW, 0], ["SORT", "list", "ALPHA", "LIMIT", 0, 1], ["KEYS", "*"]]
    with ThreadPoolExecutor(len(commands)) as pool:
        counts = [pool.submit(repeat, primary, words, is_over) for words in commands]
        try:
            for turn in range(SLOW_READERS):
                never_read(primary, ["LRANGE", "list", 0, -1], stack)
                never_read(primary, ["SUBSCRIBE", "news"], stack)
                write(primary, 15 * MIB + turn)
        finally:
            is_over.set()
    check(counts[0].result() > 0, "no snapshot was begun")


@contextmanager
def limited(policy: str, limit: int = LIMIT, *options: str) -> Iterator[Server]:
    with control_group(limit) as group:
        enter = ["sh", "-c", f'echo $$ > {group}/cgroup.procs && exec "$@"', "sh"]
        with Server(*enter, SERVER, "--maxmemory", "75%", "--maxmemory-policy", policy, *options) as server:
            check(server.info("memory_limit") == str(limit), "the server does not see the limit")
            yield server


def values_become_larger() -> None:
    """The small values that are evicted leave holes, into which the larger ones do not fit."""
    with limited("allkeys-lru") as cache:
        for size, count in (100, 3_500_000), (1000, 400_000), (5000, 80_000), (300_000, 1500):
            options = ["-h", HOST, "-p", cache.port, "-t", "set", "-r", 10**8, "-c", 4, "-d", size, "-n", count]
            command = ["redis-benchmark", *map(str, options), "-P", str(max(1, 100_000 // size))]
            is_done = subprocess.run(command, capture_output=True, timeout=300, check=False).returncode == 0
            check(is_done, f"the cache has refused values of {size} bytes, or has exited: {cache.process.poll()}")
            check(int(cache.info("used_memory_dataset") or 0) > LIMIT * 0.5, "the cache has evicted too much")
        print(f"ok: with larger values at most {peak_bytes(cache) // MIB} of {LIMIT // MIB} MiB were resident")


def all_loads_at_once() -> None:
    with limited("volatile-lru") as primary, ExitStack() as stack:
        for part in range(100):
            primary.call("RPUSH", "list", *(f"{part}:{at}:{VALUE[:1000]}" for at in range(100)))
        write(primary, LIMIT)
        check(primary.info("evicted_keys") != "0", "the primary is not full")
        replica = stack.enter_context(Server(SERVER, "--replicaof", HOST, primary.port))
        wait("the replica", lambda: replica.info("master_link_status") == "up")
        replica.process.send_signal(signal.SIGSTOP)
        try:
            load(primary, stack)
        except OSError as error:
            check(False, f"the primary has exited with {primary.process.wait()}: {error}")
        replica.process.send_signal(signal.SIGCONT)
        check("has no memory for more" in primary.log(), "the replica was not dropped")
        primary.call("SET", "last", 1)
        wait("the replica to catch up", lambda: replica.call("GET", "last") == "1")
        print(f"ok: at most {peak_bytes(primary) // MIB} of {LIMIT // MIB} MiB were resident")


def send_again_and_again(cache: Server, requests: Iterator[bytes], until: float) -> int:
    """Each request has a connection of its own, which the server may close. Returns how many were answered without an error."""
    done = 0
    while time.monotonic() < until and cache.is_running():
        with suppress(OSError), socket.create_connection((HOST, cache.port)) as connection:
            connection.sendall(next(requests) + b"QUIT\r\n")
            first = last = connection.recv(MIB)
            while part := connection.recv(MIB):
                last = last[-5:] + part
            done += not first.startswith(b"-") and last.endswith(b"+OK\r\n")
    return done


def generated_scripts(client: int) -> Iterator[bytes]:
    for script in itertools.count():
        orders = ",".join(f"'order:{client}:{script}:{at}'" for at in range(1000))
        yield encode(["EVAL_RO", f"return #{{{orders}}}", 0])


def clients_take_no_keys(seconds: int) -> None:
    """The uploads are values for a key that exists, with NX. So nothing is written, and no key has to go."""
    with limited("volatile-lru", SMALL_LIMIT, "--workers", "8", "--save", "") as cache:
        for part in range(60):
            cache.call("RPUSH", "list", *(f"{part}:{at}:{VALUE[:1000]}" for at in range(1000)))
        write(cache, SMALL_LIMIT)
        cache.call("EVAL", "return redis.call('DEL', unpack(redis.call('KEYS', 'key:*'), 1, 200))", 0)
        evicted = cache.info("evicted_keys")
        loads: dict[str, list[Iterator[bytes]]] = {
            "replies of 60 MB": [itertools.repeat(encode(["LRANGE", "list", 0, -1]))] * 2,
            "replies of 4 MB": [itertools.repeat(encode(["LRANGE", "list", 0, 3999]))] * 4,
            "uploads of 8 MB": [itertools.repeat(encode(["SET", "list", "y" * 8_000_000, "NX"]))] * 20,
            "uploads in parts": [itertools.repeat(encode(["EXISTS", *[VALUE] * 300]))] * 10,
            "scripts": [generated_scripts(client) for client in range(8)],
        }
        until = time.monotonic() + seconds
        with ThreadPoolExecutor(sum(map(len, loads.values()))) as pool:
            counts = {name: [pool.submit(send_again_and_again, cache, one, until) for one in loads[name]] for name in loads}
        check(cache.is_running(), f"the cache has exited with {cache.process.poll()}")
        done = {name: sum(count.result() for count in counts[name]) for name in counts}
        check(cache.info("evicted_keys") == evicted, f"evicted_keys went from {evicted} to {cache.info('evicted_keys')}")
        check(all(count for name, count in done.items() if name != "replies of 60 MB"), f"a load had no turn: {done}")
        print(f"ok: at most {peak_bytes(cache) // MIB} of {SMALL_LIMIT // MIB} MiB were resident, with {done}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=0)
    parser.add_argument("--seconds", type=int, default=5)
    arguments = parser.parse_args()
    if not arguments.runs:
        all_loads_at_once()
        values_become_larger()
    for _ in range(arguments.runs):
        clients_take_no_keys(arguments.seconds)


main()
