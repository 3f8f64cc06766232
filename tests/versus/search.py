#!/usr/bin/env python3
"""Indexes of Shoal and of Redis Stack in one run: CPU time of the server for writes and queries, memory, recall, and what a GET waits
beside GROUPBY. Each row has the ratio to Stack that it is to stay under.

text: 50,000 hashes of 24 words, 3 tags and 2 numbers. The words are drawn from 20,000 by Zipf's law. Queries return ten whole hashes.
COSINE, L2, IP: the 20,000 vectors of 128 dimensions of vectors.py, in an HNSW field. Queries return ten keys with their distances.
many: 1,000 indexes of 20 hashes each, beside 100,000 other keys.

Commands go in pipelines of 8. Each query is measured in turn on both servers, in 15 rounds. The table has the median times, and the
median of the ratios of the rounds.

usage: search.py [text] [COSINE] [L2] [IP] [many]     (all by default)
Needs PyPI's numpy.
"""

import itertools
import multiprocessing
import sys
import time

import numpy

from harness import SERVER, Error, Server, check, peers
from servers import OURS
from table import Table, medians, per_round_ratio
from vectors import WANTED, cpu_us, nearest, vectors

DOCUMENTS, VOCABULARY, BATCH, ROUNDS, RECALL = 50_000, 20_000, 8, 15, 0.97
INDEXES = 1000
SCHEMA = "title TEXT body TEXT kind TAG brand TAG colour TAG price NUMERIC SORTABLE year NUMERIC"
GROUPED = ("FT.AGGREGATE", "i", "*", "GROUPBY", 1, "@kind", "REDUCE")


def run(server, commands, batch=BATCH):
    """The replies, and the CPU time of one command."""
    client, before = server.client(), cpu_us(server.process)
    replies = [reply for at in range(0, len(commands), batch) for reply in client.calls(commands[at:at + batch])]
    check(not any(isinstance(reply, Error) for reply in replies), f"{commands[0][:3]}: {replies[0]}")
    return replies, (cpu_us(server.process) - before) / len(commands)


def compare(table, label, servers, commands_of, at_most):
    costs = {name: [] for name in servers}
    for _ in range(ROUNDS):
        for name, server in servers.items():
            costs[name].append(run(server, commands_of(name))[1])
    table.ratio(label, medians(costs), at_most, per_round_ratio(costs), digits=1)


def allocated(server):
    """Bytes by the allocator's count, once the background work is done."""
    busy = 1
    while busy > 0.03:
        before = cpu_us(server.process)
        time.sleep(0.3)
        busy = (cpu_us(server.process) - before) / 300_000
    return int(server.client().call("INFO", "memory").split(b"allocator_allocated:")[1].split()[0])


def write(server, commands):
    """CPU time and bytes for one command, with what it leaves to the background."""
    memory, before = allocated(server), cpu_us(server.process)
    run(server, commands)
    memory = allocated(server) - memory
    return numpy.array([cpu_us(server.process) - before, memory]) / len(commands)


def load(table, servers, schema, commands, cpu_max, bytes_max):
    """Fills an index. It costs what the same writes cost less in a fresh server without it."""
    costs = {}
    for name, server in servers.items():
        with Server(*PROGRAMS[name]) as plain:
            without = write(plain, commands)
        run(server, [("FT.CREATE", "i", "SCHEMA", *schema.split())])
        costs[name] = write(server, commands) - without
    table.ratio("indexing, above the plain HSET", {name: cost[0] for name, cost in costs.items()}, cpu_max, digits=1)
    table.ratio("index, bytes a document", {name: cost[1] for name, cost in costs.items()}, bytes_max, digits=0)


def texts():
    """The words from the most frequent on, and the commands that write the documents."""
    draw = numpy.random.default_rng(7)
    syllables, endings = [a + b for a in "bdfgklmnprstv" for b in "aiou"], ["n", "r", "t", "k", "l", "m", "ts", "ting"]
    words = ["".join(syllables[n // 52**at % 52] for at in range(3)) + endings[n % 11 % 8] for n in draw.permutation(52**3)[:VOCABULARY]]
    shares = 1 / (numpy.arange(VOCABULARY) + 2.7)
    drawn = draw.choice(VOCABULARY, size=(DOCUMENTS, 24), p=shares / shares.sum()).tolist()
    others = draw.integers([20, 200, 8, 10_000, 50], size=(DOCUMENTS, 5)).tolist()
    return words, [("HSET", f"doc:{n:07}", "title", " ".join(words[at] for at in text[:4]), "body", " ".join(words[at] for at in text[4:]),
                    "kind", f"kind{kind}", "brand", f"brand{brand}", "colour", f"colour{colour}", "price", price, "year", 1975 + year)
                   for n, (text, (kind, brand, colour, price, year)) in enumerate(zip(drawn, others))]


def queries(words):
    """Label, the ratio to stay under, and commands that differ, so that not all is in the CPU's caches."""
    def search(count, query, *options):
        return [("FT.SEARCH", "i", query(n), *options) for n in range(count)]
    return [
        ("a rare word", 0.24, search(800, lambda n: words[2100 + n % 200])),
        ("a frequent word", 0.13, search(64, lambda n: words[0])),
        ("two words", 0.16, search(200, lambda n: f"{words[15 + n % 10]} {words[25 + n // 10]}")),
        ("a phrase", 0.16, search(200, lambda n: f'"{words[5 + n % 10]} {words[15 + n // 20]}"')),
        ("tag and range", 0.12, search(200, lambda n: f"@kind:{{kind{n % 20}}} @price:[{n * 40} {n * 40 + 999}]")),
        ("range of 10 %", 0.10, search(200, lambda n: f"@price:[{n * 40} {n * 40 + 999}]")),
        ("all, SORTBY number", 0.018, search(96, lambda n: "*", "SORTBY", "price")),
        ("GROUPBY tag, COUNT", 0.024, [(*GROUPED, "COUNT", 0)] * 8),
        ("GROUPBY tag, AVG", 0.024, [(*GROUPED, "AVG", 1, "@price")] * 8),
    ]


def get_p99_ms(server, beside):
    """Of a GET every millisecond for three seconds, while another client repeats a command."""
    other = multiprocessing.get_context("fork").Process(target=lambda client: all(client.call(*beside) for _ in itertools.count()),
                                                        args=[server.client()])
    other.start()
    client, times, end = server.client(), [], time.monotonic() + 3
    while (begun := time.monotonic()) < end:
        client.call("GET", "k")
        times.append(time.monotonic() - begun)
        time.sleep(0.001)
    other.kill()
    other.join()
    return 1000 * numpy.percentile(times, 99)


def measure_text(table, servers):
    words, commands = texts()
    load(table, servers, SCHEMA, commands, 0.16, 0.39)
    for label, at_most, commands in queries(words):
        ours, theirs = ([reply[0] for reply in run(server, commands[:BATCH])[0]] for server in servers.values())
        check(ours == theirs, f"{label}: the totals differ, {ours} {theirs}")
        compare(table, f"{label} ({sum(ours) // BATCH})", servers, lambda _: commands, at_most)
    hashes = [("HGETALL", f"doc:{n * 7919 % DOCUMENTS:07}") for n in range(2000)]
    table.ratio("ten HGETALL", {name: 10 * run(server, hashes, 10 * BATCH)[1] for name, server in servers.items()}, None, digits=1)
    waits = {name: get_p99_ms(server, (*GROUPED, "AVG", 1, "@price")) for name, server in servers.items()}
    table.absolute("GET p99 beside GROUPBY, ms", waits, 2, digits=2)
    table.absolute("  beside PING", {name: get_p99_ms(server, ["PING"]) for name, server in servers.items()}, None, digits=2)


def measure_vectors(table, servers, metric):
    added, asked = vectors(20_000, 128)
    wanted = nearest(added, asked, metric)
    commands = [("HSET", f"item:{n}", "v", vector.tobytes()) for n, vector in enumerate(added)]
    load(table, servers, f"v VECTOR HNSW 6 TYPE FLOAT32 DIM 128 DISTANCE_METRIC {metric}", commands, 0.82, 0.25)

    def knn(effort):
        query = f"*=>[KNN {WANTED} @v $b EF_RUNTIME {effort} AS d]"
        return [("FT.SEARCH", "i", query, "PARAMS", 2, "b", of.tobytes(), "SORTBY", "d", "RETURN", 1, "d", "DIALECT", 2) for of in asked]

    def recall(server, effort):
        return numpy.mean([len(keys & set(reply[1::2])) for keys, reply in zip(wanted, run(server, knn(effort))[0])]) / WANTED

    efforts = {name: next(effort for effort in itertools.count(10, 2) if recall(server, effort) >= RECALL) for name, server in servers.items()}
    compare(table, f"KNN at recall {RECALL}", servers, lambda name: knn(efforts[name]), 0.37)
    table.ratio("  with EF_RUNTIME", efforts, None, digits=0)
    for effort in (10, 100):
        table.ratio(f"recall with EF_RUNTIME {effort}", {name: recall(server, effort) for name, server in servers.items()}, None, digits=3)


def start_ms(server: Server) -> float:
    """CPU time from the start until each index has answered with all its documents."""
    server.call("SAVE")
    server.kill()
    server.start()
    replies, _ = run(server, [("FT.SEARCH", f"i{n}", "*", "LIMIT", 0, 0) for n in range(INDEXES)])
    check(replies == [[20]] * INDEXES, "an index lacks documents")
    return cpu_us(server.process) / 1000


def measure_many(table: Table, servers: dict[str, Server]) -> None:
    def hashes(prefix: str, count: int) -> list[tuple]:
        return [("HSET", f"{prefix}{n % INDEXES}:{n}", "t", f"word{n % 7} other{next(serial)}") for n in range(count)]

    serial = itertools.count()
    for server in servers.values():
        run(server, [("FT.CREATE", f"i{n}", "PREFIX", 1, f"customer{n}:", "SCHEMA", "t", "TEXT") for n in range(INDEXES)])
        allocated(server)
        run(server, hashes("customer", 20 * INDEXES) + hashes("cart", 100_000), 200)
    compare(table, "SET beside 1,000 indexes", servers, lambda _: [("SET", f"counter:{n}", n) for n in range(2000)], 1)
    compare(table, "HSET that none covers", servers, lambda _: hashes("cart", 2000), 1)
    compare(table, "HSET that one covers", servers, lambda _: hashes("customer", 2000), 1)
    table.ratio("a start with them, ms", {name: start_ms(server) for name, server in servers.items()}, 1, digits=0)


PROGRAMS = {OURS: [SERVER], "stack": peers.stack_command()}


def main():
    check(PROGRAMS["stack"], "Redis Stack could not be fetched")
    for part in sys.argv[1:] or ["text", "COSINE", "L2", "IP", "many"]:
        table = Table(part, list(PROGRAMS), "us of CPU time unless said; totals in brackets")
        with Server(*PROGRAMS[OURS]) as ours, Server(*PROGRAMS["stack"]) as theirs:
            servers = dict(zip(PROGRAMS, (ours, theirs)))
            if part == "text":
                measure_text(table, servers)
            elif part == "many":
                measure_many(table, servers)
            else:
                measure_vectors(table, servers, part)
        table.show()


if __name__ == "__main__":
    main()
