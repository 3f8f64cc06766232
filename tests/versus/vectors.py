#!/usr/bin/env python3
"""Vector sets of Shoal and of Redis 8 in one run: CPU time of the server for VADD and VSIM, the part of the ten nearest that is found,
and memory. The vectors lie around centres, as those of texts and pictures do.

Each round measures both servers in turn, with 16 VADD in a pipeline and 16 VSIM. The smallest cost of all rounds is shown.
The library usearch runs beside them on one thread, with 8 bits a dimension and as many links. It has no network and no names to pay for.

usage: vectors.py [VECTORS] [DIMENSIONS] [ROUNDS]     (20000 128 3 by default)
Needs PyPI's numpy and usearch. REDIS8 names the other server.
"""

import os
import sys
import time

import numpy

from harness import SERVER, Server

BATCH, QUERIES, WANTED = 16, 500, 10
EFFORTS = [16, 24, 32, 50, 100]


def vectors(count, dim):
    """Vectors to be added, and others to be looked for."""
    draw = numpy.random.default_rng(7)
    directions, centres = draw.normal(size=(24, dim)), draw.normal(size=(100, 24))
    places = centres[draw.integers(100, size=count + QUERIES)] + 0.7 * draw.normal(size=(count + QUERIES, 24))
    all_vectors = (places @ directions + 0.3 * draw.normal(size=(count + QUERIES, dim))).astype("<f4")
    return all_vectors[:count], all_vectors[count:]


def nearest(added, queries, metric="COSINE"):
    """Names of those that are nearest to each."""
    products, lengths = queries @ added.T, numpy.linalg.norm(added, axis=1)
    distances = -products / lengths if metric == "COSINE" else lengths**2 - 2 * products if metric == "L2" else -products
    return [{b"item:%d" % i for i in numpy.argpartition(row, WANTED)[:WANTED]} for row in distances]


def cpu_us(process):
    """Of all its threads, also those that have ended: the process's own clock (clock_getcpuclockid)."""
    return time.clock_gettime_ns(~process.pid << 3 | 2) / 1000


def used_memory(client):
    fields = dict(line.split(b":", 1) for line in client.call("INFO", "memory").split(b"\r\n") if b":" in line)
    return int(fields[b"used_memory"])


def measure(path, added, queries, wanted):
    """What it costs, by name."""
    with Server(path) as server:
        client, process = server.client(), server.process
        memory, before = used_memory(client), cpu_us(process)
        for start in range(0, len(added), BATCH):
            batch = enumerate(added[start:start + BATCH], start)
            client.calls([("VADD", "k", "FP32", vector.tobytes(), f"item:{i}") for i, vector in batch])
        costs = {"VADD, us": (cpu_us(process) - before) / len(added), "bytes an element": (used_memory(client) - memory) / len(added)}
        for effort in EFFORTS:
            before, found = cpu_us(process), 0
            for start in range(0, len(queries), BATCH):
                replies = client.calls([("VSIM", "k", "FP32", query.tobytes(), "EF", effort) for query in queries[start:start + BATCH]])
                found += sum(len(names.intersection(reply)) for names, reply in zip(wanted[start:], replies))
            costs[f"VSIM EF {effort}, us"] = (cpu_us(process) - before) / len(queries)
            costs[f"VSIM EF {effort}, found"] = found / WANTED / len(queries)
        return costs


def measure_usearch(added, queries, wanted):
    """As `measure`."""
    from usearch.index import Index
    index, before = Index(ndim=added.shape[1], metric="cos", dtype="i8", connectivity=16, expansion_add=200), time.thread_time()
    index.add(numpy.arange(len(added)), added, threads=1)
    costs = {"VADD, us": (time.thread_time() - before) * 1e6 / len(added), "bytes an element": index.serialized_length / len(added)}
    for effort in EFFORTS:
        index.expansion_search, before = effort, time.thread_time()
        keys = index.search(queries, WANTED, threads=1).keys
        costs[f"VSIM EF {effort}, us"] = (time.thread_time() - before) * 1e6 / len(queries)
        costs[f"VSIM EF {effort}, found"] = numpy.mean([b"item:%d" % key in names for names, row in zip(wanted, keys) for key in row])
    return costs


def main():
    count, dim, rounds = (int(word) for word in (sys.argv[1:] + ["20000", "128", "3"][len(sys.argv) - 1:]))
    added, queries = vectors(count, dim)
    wanted = nearest(added, queries)
    servers = {"Shoal": SERVER, "Redis 8": os.environ.get("REDIS8", "redis-server"), "usearch": None}
    costs = {name: [] for name in servers}
    for _ in range(rounds):
        for name, path in servers.items():
            costs[name].append(measure(path, added, queries, wanted) if path else measure_usearch(added, queries, wanted))
    print(f"{'':24}" + "".join(f"{name:>12}" for name in servers))
    for what in costs["Shoal"][0]:
        best = [min(cost[what] for cost in costs[name]) for name in servers]
        print(f"{what:24}" + "".join(f"{value:12.3f}" if "found" in what else f"{value:12.0f}" for value in best))


if __name__ == "__main__":
    main()
