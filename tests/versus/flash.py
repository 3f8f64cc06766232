#!/usr/bin/env python3
"""Shoal with five times as much data as memory, beside Shoal with all in memory, RocksDB and the bare disk, in one run.

usage: flash.py [--keys N] [--rounds N] [PART ...]     parts: throughput reads latency save memory write wear instructions

Values have 1,000 bytes. TMPDIR chooses the disk. `reads` needs g++ and librocksdb-dev, `instructions` needs valgrind.

A machine with free memory keeps the files in its page cache, and then no read reaches the disk. So reads are measured both ways:
"cached", and "disk", where the files are dropped from the page cache before each round of 0.4 s. Those rows say how much the disk really read.
"""

import argparse
import contextlib
import functools
import glob
import itertools
import os
import random
import shutil
import statistics
import subprocess
import tempfile
import time

import instructions as counting
import servers as s

HERE = os.path.dirname(os.path.abspath(__file__))
VALUE, MB, ROUND_MS, CLIENTS = 1000, 1 << 20, 400, 50
# How values are read: whether the files are in the page cache, and `cold-io-uring`.
WAYS = {"cached": (True, "yes"), "disk, io_uring": (False, "yes"), "disk, threads": (False, "no")}
SEEDS = itertools.count(3, 2)


def row(label, value, at_least=None, at_most=None, note=""):
    target = f">= {at_least}" if at_least else f"<= {at_most}" if at_most else ""
    is_met = value >= at_least if at_least else not at_most or value <= at_most
    print(f"  {label:<46}{value:>9.3f} {target:>8} {'' if is_met else 'MISSED':<7}{note}", flush=True)


def medians(rounds):
    return {name: statistics.median(one[name] for one in rounds) for name in rounds[0]}


def each_file(folder, act):
    for path in glob.glob(f"{folder}/*"):
        with contextlib.suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
            act(file)


def drop(file):
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def read_through(file, buffer=bytearray(4 * MB)):
    while file.readinto(buffer):
        pass


def uncache(folder):
    each_file(folder, lambda file: (os.fsync(file.fileno()), drop(file)))


def cache(folder):
    each_file(folder, read_through)


def disk_bytes_read(process):
    with open(f"/proc/{process.pid}/io") as io:
        return next(int(line.split()[1]) for line in io if line.startswith("read_bytes"))


class Shoal(s.Server):
    """With a cold tier if `memory` is given."""

    def __init__(self, memory=None, *options):
        self.folder = tempfile.mkdtemp(prefix="versus-flash-")
        self.is_cached = True
        tier = ["--maxmemory", memory, "--cold-dir", self.folder] if memory else []
        super().__init__(s.OURS, s.found()[s.OURS], [*tier, "--enable-debug-command", "yes", "--rdbcompression", "no", *options])

    def close(self):
        self.stop()
        shutil.rmtree(self.folder)

    def number(self, field):
        return int(self.info(field) or 0)

    def read_by(self, way):
        self.is_cached, io_uring = WAYS[way]
        self.call("CONFIG", "SET", "cold-io-uring", io_uring)
        if io_uring == "yes" and not self.number("cold_io_uring"):
            print("  io_uring is not available: threads read")
        if self.is_cached:
            cache(self.folder)

    def checked(self, *args):
        result = self.load(*args, "--seed", next(SEEDS))
        if result["errors"]:
            raise SystemExit(f"{args}: {result}")
        return result

    def closed(self, templates, pipeline, ms=ROUND_MS):
        """A closed loop: commands a second, and for each the CPU time, the values from flash and the KB from the disk."""
        counts = lambda: (self.cpu_ns() / 1e3, self.number("cold_hits"), disk_bytes_read(self.process) / 1024)  # noqa: E731
        if not self.is_cached:
            uncache(self.folder)
        before = counts()
        result = self.checked("closed", ms, CLIENTS, pipeline, *templates)
        us, cold, kb = [(after - earlier) / result["sent"] for after, earlier in zip(counts(), before)]
        return {"per_s": result["sent"] / result["seconds"], "us": us, "cold": cold, "kb": kb, "longest_ms": result["longest_ms"]}


class RocksDB:
    def __init__(self, keys, memory):
        self.dir = tempfile.mkdtemp(prefix="versus-rocksdb-")
        self.folder, program = f"{self.dir}/db", f"{self.dir}/peer"
        subprocess.run(["g++", "-O2", "-std=c++23", f"{HERE}/flash_rocksdb.cc", "-lrocksdb", "-o", program], check=True)
        command = map(str, ["taskset", "-c", s.SERVER_CPU, program, self.folder, keys, VALUE, memory])
        self.process = subprocess.Popen(list(command), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process.stdout.readline()

    def close(self):
        self.process.communicate()
        shutil.rmtree(self.dir)

    def counts(self):
        with open(f"/proc/{self.process.pid}/schedstat") as stat:
            return int(stat.read().split()[0]) / 1e3, disk_bytes_read(self.process) / 1024

    def read(self, hot_percent, is_cached, ms=ROUND_MS):
        (cache if is_cached else uncache)(self.folder)
        before = self.counts()
        print(ms, hot_percent, file=self.process.stdin, flush=True)
        reads = int(self.process.stdout.readline())
        return {name: (after - earlier) / reads for name, after, earlier in zip(["us", "kb"], self.counts(), before)}


class Run:
    def __init__(self, keys, rounds, stack):
        self.keys, self.rounds, self.stack = keys, range(rounds), stack
        self.memory_bytes = keys * (VALUE + 36) // 5
        self.hot, self.rest = f"GET hot:{{r:{keys // 10}}}", f"GET key:{{r:{keys - keys // 10}}}"
        self.mix = [self.hot] * 9 + [self.rest]

    def filled(self, server):
        self.stack.callback(server.close)
        # The hot keys first: they are on flash when the reads begin, and have to come back by themselves.
        server.fill(self.keys // 10, f"SET hot:{{i}} {{x:{VALUE}}}")
        server.fill(self.keys - self.keys // 10, f"SET key:{{i}} {{x:{VALUE}}}")
        return server

    @functools.cached_property
    def tiered(self):
        return self.filled(Shoal(self.memory_bytes))

    def warm_up(self):
        self.tiered.read_by("cached")
        seconds = next((i for i in range(30) if self.tiered.closed(self.mix, 16, 1000)["cold"] < 0.1), "more than 30")
        print(f"  the hot keys are in memory after {seconds} s")

    def throughput(self):
        """GET, nine in ten of a tenth of the keys: commands a second beside all in memory"""
        whole = self.filled(Shoal())
        self.warm_up()
        for way, targets in zip(WAYS, [(0.88, 0.5), (0.88, 0.5), (0.75, 0.28)]):
            self.tiered.read_by(way)
            for pipeline, target in zip([1, 16], targets):
                pairs = [[server.closed(self.mix, pipeline) for server in (whole, self.tiered)] for _ in self.rounds]
                bar, ours = map(medians, zip(*pairs))
                note = (f"{ours['per_s']:.0f} and {bar['per_s']:.0f} a second, {ours['us']:.2f} and {bar['us']:.2f} us of CPU; "
                        f"{ours['cold']:.1%} cold, {ours['kb'] / ours['cold']:.1f} KB from the disk for each")
                row(f"{way}, pipelines of {pipeline}", statistics.median(b["per_s"] / a["per_s"] for a, b in pairs), target, note=note)

    def reads(self):
        """GETs for a second of CPU, in pipelines of 16 and with the network, beside RocksDB's Get with a cache as large as maxmemory"""
        with contextlib.closing(RocksDB(self.keys, self.memory_bytes)) as peer:
            self.warm_up()
            for name, hot_percent, templates, targets in [("nine in ten hot", 90, self.mix, [None] * 3), ("none hot", 0, [self.rest], [None, 2, 1])]:
                peer.read(hot_percent, True, 3000)
                bars = {is_cached: medians([peer.read(hot_percent, is_cached) for _ in self.rounds]) for is_cached in (True, False)}
                for way, target in zip(WAYS, targets):
                    self.tiered.read_by(way)
                    ours, bar = medians([self.tiered.closed(templates, 16) for _ in self.rounds]), bars[WAYS[way][0]]
                    note = f"{ours['us']:.1f} and {bar['us']:.1f} us, {ours['kb']:.1f} and {bar['kb']:.1f} KB from the disk; {ours['cold']:.0%} cold"
                    row(f"{name}, {way}", bar["us"] / ours["us"], target, note=note)
        uncache(self.tiered.folder)
        row("us of CPU for a bare pread from the disk", pread_us(self.tiered.folder, 10_000)[2])

    def latency(self):
        """Open loops: cold GETs at 2,000 a second beside pread; hot GETs at 18,000 with those and without"""
        def rate(per_s, templates):
            # Each connection has one template, so no hot GET stands behind a cold one.
            return self.tiered.checked("rate", per_s, 1, CLIENTS, *templates, "--watch", s.SERVER_CPU)

        def hot_p99(templates):
            return statistics.median(rate(20_000, templates)["p99_us_by_template"][:9])

        def one_round(is_cached):
            results = []
            for measure in [lambda: pread_us(self.tiered.folder, 2000), lambda: rate(2000, [self.rest]),
                            lambda: hot_p99([few] * 9 + [self.rest]), lambda: hot_p99([few] * 10)]:
                if not is_cached:
                    uncache(self.tiered.folder)
                results.append(measure())
            (bare_50, bare_99, _), cold, beside, alone = results
            return dict(bare_50=bare_50, bare_99=bare_99, cold_50=cold["p50_us"], cold_99=cold["p99_us"], beside=beside, alone=alone)

        few = "GET hot:{r:5000}"
        for way, (is_cached, _) in WAYS.items():
            self.tiered.read_by(way)
            self.tiered.fill(5000, f"SET hot:{{i}} {{x:{VALUE}}}")
            with s.cleared():
                got = medians([one_round(is_cached) for _ in self.rounds])
            limit = None if is_cached else 2
            for name, ours, bar, target in [("cold median", "cold_50", "bare_50", limit), ("cold p99", "cold_99", "bare_99", limit),
                                            ("hot p99", "beside", "alone", 1.2)]:
                row(f"{way}, {name}", got[ours] / got[bar], at_most=target, note=f"{got[ours]:.0f} and {got[bar]:.0f} us")

    def save(self):
        """BGSAVE with nothing in the page cache, beside the disk's sequential speed"""
        server = self.tiered

        def one_round():
            uncache(server.folder)
            begun = time.monotonic()
            server.call("BGSAVE")
            while server.number("rdb_bgsave_in_progress"):
                time.sleep(0.02)
            seconds, size = time.monotonic() - begun, os.path.getsize(f"{server.dir}/dump.rdb")
            os.remove(f"{server.dir}/dump.rdb")
            return {"ours": size / MB / seconds, **disk_speeds(size)}

        got = medians([one_round() for _ in self.rounds])
        row("beside writing", got["ours"] / got["write"], 0.5, note="{ours:.0f} MB/s; the disk writes {write:.0f} and reads {read:.0f}".format(**got))
        row("beside reading and then writing", got["ours"] / got["write"] + got["ours"] / got["read"])

    def memory(self):
        """Bytes of memory"""
        with contextlib.closing(Shoal(100 * self.memory_bytes)) as server:
            before = server.number("used_memory")
            server.fill(self.keys, "SET key:{i} {x:200}")
            server.call("DEBUG", "COLD", "*")
            row("a cold key with a name of 16 bytes", (server.number("used_memory") - before) / self.keys, at_most=48)
        row("resident, beside maxmemory", self.tiered.settled_rss() / self.memory_bytes)

    def write(self):
        """SET of new keys while memory is full, in pipelines of 16, until all is synced"""
        def one_round():
            with contextlib.closing(Shoal(self.memory_bytes)) as server:
                server.fill(self.keys // 5, f"SET old:{{i}} {{x:{VALUE}}}")
                uncache(server.folder)
                begun, before = time.monotonic(), server.number("cold_written_bytes")
                got = server.closed([f"SET key:{{i}} {{x:{VALUE}}}"], 16, self.keys // 250)
                size = server.number("cold_written_bytes") - before
                each_file(server.folder, lambda file: os.fsync(file.fileno()))
                got["ours"] = size / MB / (time.monotonic() - begun)
            return {**got, **disk_speeds(size)}

        rounds = [one_round() for _ in self.rounds]
        got = medians(rounds)
        row("beside the disk", got["ours"] / got["write"], 0.5, note="{ours:.0f} and {write:.0f} MB/s; {per_s:.0f} a second, {us:.1f} us of CPU".format(**got))
        row("longest reply of all rounds, ms", max(one["longest_ms"] for one in rounds), at_most=50)

    def wear(self):
        """Bytes written for each that left memory, while random keys are overwritten"""
        keys = self.keys // 10
        for name, share, target in [("values take half of cold-size", 0.5, 1.4), ("three quarters", 0.75, 2.8)]:
            with contextlib.closing(Shoal(self.memory_bytes // 10, "--cold-size", 2 * keys * VALUE)) as server:
                server.fill(keys, f"SET key:{{i}} {{x:{VALUE}}}")
                time.sleep(0.5)
                server.call("CONFIG", "SET", "cold-size", int(server.number("cold_bytes") / share))
                counts = []
                for _ in range(2):
                    server.fill(4 * keys, f"SET key:{{r:{keys}}} {{x:{VALUE}}}", next(SEEDS))
                    counts.append([server.number("cold_written_bytes"), server.number("cold_moved_bytes")])
                written, moved = [after - before for before, after in zip(*counts)]
                row(name, written / (written - moved), at_most=target)

    def instructions(self):
        """Instructions with a tier and nothing on flash, beside maxmemory alone"""
        def count(name, *options):
            few, many = [counting.total(counting.count(s.found()[s.OURS], name, times, ["--maxmemory", "1gb", *options]))
                         for times in (counting.FEW, counting.MANY)]
            return (many - few) / (counting.MANY - counting.FEW)

        for name in counting.COMMANDS:
            with tempfile.TemporaryDirectory() as folder:
                ours, bar = count(name, "--cold-dir", folder), count(name)
            row(name, ours / bar, at_most=1.005, note=f"{ours:.1f} and {bar:.1f}")


def pread_us(folder, per_s):
    """Median, p99 and median CPU time of a second of bare reads at random places, on the server's CPU."""
    files = [(os.open(path, os.O_RDONLY), os.path.getsize(path)) for path in glob.glob(f"{folder}/*.cold")]
    for file, _ in files:
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_RANDOM)
    os.sched_setaffinity(0, {int(s.SERVER_CPU)})
    times, costs, due = [], [], time.monotonic()
    with contextlib.ExitStack() as stack:
        # CPUs do not halt, as while the load runs.
        with contextlib.suppress(OSError):
            stack.enter_context(open("/dev/cpu_dma_latency", "wb", buffering=0)).write(bytes(4))
        for file, size in random.choices(files, [size for _, size in files], k=per_s):
            due += random.expovariate(per_s)
            time.sleep(max(0, due - time.monotonic()))
            offset, cpu, begun = random.randrange(size), time.thread_time(), time.perf_counter()
            os.pread(file, VALUE + 40, offset)
            times.append((time.perf_counter() - begun) * 1e6)
            costs.append((time.thread_time() - cpu) * 1e6)
    os.sched_setaffinity(0, {int(s.LOAD_CPU)})
    for file, _ in files:
        os.close(file)
    return statistics.median(times), statistics.quantiles(times, n=100)[98], statistics.median(costs)


def disk_speeds(size):
    """MB/s at which a file of this size is written and synced, and read."""
    with tempfile.TemporaryFile(buffering=0) as file:
        block, begun = os.urandom(MB), time.monotonic()
        for _ in range(size // MB):
            file.write(block)
        os.fsync(file.fileno())
        write_s = time.monotonic() - begun
        drop(file)
        file.seek(0)
        begun = time.monotonic()
        read_through(file)
        return {"write": size / MB / write_s, "read": size / MB / (time.monotonic() - begun)}


def main():
    parts = [Run.throughput, Run.reads, Run.latency, Run.save, Run.memory, Run.write, Run.wear, Run.instructions]
    parts = {part.__name__: part for part in parts}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("parts", nargs="*", default=list(parts))
    args = parser.parse_args()
    if set(args.parts) - set(parts):
        parser.error(f"the parts are: {' '.join(parts)}")
    os.sched_setaffinity(0, {int(s.LOAD_CPU)})
    with contextlib.ExitStack() as stack:
        run = Run(args.keys, args.rounds, stack)
        for name in args.parts:
            print(parts[name].__doc__, flush=True)
            parts[name](run)


if __name__ == "__main__":
    main()
