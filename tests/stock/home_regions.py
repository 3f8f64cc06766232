#!/usr/bin/env python3
"""Job queues and redis-py's lock work as shipped in two regions that are 80 ms apart, and each job runs exactly once.

The patterns of `region-home` and `region-channels` are read from "Home regions" in docs/regions.md. The home is a single server.

single-*    the other region is a single server too
router-*    the other region is a cluster of three shards, and its clients use a router

usage: home_regions.py [--without-homes] [NAME ...]

With --without-homes no key has a home, so every check must fail. It needs node, npm, and a Python that has redis, celery and rq.
"""

import asyncio
import contextlib
import json
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from applications import CLI, passes
from redis import Redis
from rq import Queue
from rq.command import send_shutdown_command
from rq.job import Job
from shipped.jobs import celery_app
from shipped.paced_jobs import numbers_in, paced
from shipped.programs import expect, node, running, url

from harness import PATIENCE_S, ROOT, SERVER, Cluster, Server, check, wait
from harness.ports import HOST
from harness.resp import TextReply

ROUND_TRIP_MS = 80
JOBS = 40
# Each worker runs at least so many jobs. With the 8 that Celery's worker fetches ahead, enough are left for the other.
SHARE = 8
LOCK_ROUNDS = 5


@dataclass(frozen=True)
class Region:
    """Clients connect to `port`. The region's worker leaves the numbers of its jobs in `ledger`."""

    name: str
    nodes: Sequence[Server]
    port: int
    ledger: Path


# ---------------------------------------------------------------- The libraries. `eu` is the home.


def rq(eu: Region, us: Region) -> None:
    clients = {region.name: Redis(HOST, region.port) for region in (eu, us)}

    def worker(region: Region) -> list[str]:
        return [sys.executable, "-m", "rq.cli", "worker", "--name", region.name, "--url", url(region.port)]

    def add(region: Region, numbers: range) -> None:
        queue = Queue(connection=clients[region.name])
        for number in numbers:
            queue.enqueue(paced, number, SHARE, job_id=f"job-{number}")

    def result(number: int) -> object:
        wait(f"job {number} to reach us", lambda: Job.exists(f"job-{number}", clients["us"]))
        job = Job.fetch(f"job-{number}", clients["us"])
        wait(f"job {number} to finish", lambda: job.is_finished)
        return job.return_value()

    with workers(eu, us, worker) as processes:
        wait("both workers", lambda: clients["us"].scard("rq:workers") == 2)
        add_from_both(eu, us, add)
        expect_each_job_once(eu, us, processes, [result(number) for number in range(JOBS)])
        # A command to a worker is a message, so it needs `region-channels`.
        send_shutdown_command(clients["us"], "eu")
        # Its process may end a minute later: rq waits for its subscriber's timeout if UNSUBSCRIBE is answered at once.
        wait("the worker in eu to obey a command from us", lambda: clients["us"].smembers("rq:workers") == {b"rq:worker:us"})


def celery(eu: Region, us: Region) -> None:
    apps = {region.name: celery_app(url(region.port), url(region.port)) for region in (eu, us)}

    def add(region: Region, numbers: range) -> None:
        for number in numbers:
            apps[region.name].send_task("paced", [number, SHARE], task_id=f"job-{number}")

    with workers(eu, us, lambda region: [sys.executable, "-m", "shipped.paced_jobs", url(region.port)]) as processes:
        wait("both workers to answer a ping from us", lambda: len(apps["us"].control.ping(limit=2)) == 2)
        add_from_both(eu, us, add)
        results = [apps["us"].AsyncResult(f"job-{number}").get(PATIENCE_S) for number in range(JOBS)]
        expect_each_job_once(eu, us, processes, results)


def bullmq(eu: Region, us: Region) -> None:
    program = node("bullmq", "bullmq_paced.js")

    def run(region: Region, *words: object) -> bytes:
        return subprocess.check_output([*program, str(region.port), *map(str, words)], timeout=PATIENCE_S)

    with workers(eu, us, lambda region: [*program, str(region.port), "work"]) as processes:
        add_from_both(eu, us, lambda region, numbers: run(region, "add", SHARE, *numbers))
        expect_each_job_once(eu, us, processes, json.loads(run(us, "results", *range(JOBS))))


def lock(eu: Region, us: Region) -> None:
    """Each region has two clients: the default user, and one without the commands of an administrator."""
    for server in (*eu.nodes, *us.nodes):
        server.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-@admin")
    clients = [Redis(HOST, region.port) for region in (eu, us)]
    clients += [Redis(HOST, region.port, username="app", password="secret") for region in (eu, us)]

    def increment(client: Redis) -> None:
        """Only the lock protects the count. It has a home too, since the lock does not wait for other writes of a region."""
        held = client.lock("lock:guard", timeout=PATIENCE_S)
        check(held.acquire(blocking_timeout=PATIENCE_S), "acquire() gets the lock")
        check(held.owned(), "owned() is true right after acquire()")
        client.set("lock:count", int(client.get("lock:count") or 0) + 1)
        held.release()

    with ThreadPoolExecutor(len(clients)) as pool:
        # All clients start a round together. Otherwise those in the home would be done before the others ask.
        for _ in range(LOCK_ROUNDS):
            list(pool.map(increment, clients))
    for region, client in zip((eu, us), clients, strict=False):
        with client.lock("lock:guard", timeout=PATIENCE_S, blocking_timeout=PATIENCE_S):
            expect(int(client.get("lock:count") or 0), LOCK_ROUNDS * len(clients), f"the count in {region.name}")


@contextlib.contextmanager
def workers(eu: Region, us: Region, command: Callable[[Region], list[str]]) -> Iterator[list[subprocess.Popen[str]]]:
    """The worker of eu and that of us."""
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(running("env", f"LEDGER={own.ledger}", f"OTHER_LEDGER={other.ledger}", *command(own)))
            for own, other in ((eu, us), (us, eu))
        ]


def add_from_both(eu: Region, us: Region, add: Callable[[Region, range], object]) -> None:
    """eu adds the even numbers while us adds the odd ones."""
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(add, (eu, us), (range(0, JOBS, 2), range(1, JOBS, 2))))


def expect_each_job_once(eu: Region, us: Region, processes: list[subprocess.Popen[str]], results: list[object]) -> None:
    in_eu, in_us = numbers_in(eu.ledger), numbers_in(us.ledger)
    print(f"{JOBS} jobs: {len(in_eu)} runs in eu, {len(in_us)} in us", flush=True)
    runs = Counter(in_eu + in_us)
    expect({number: runs[number] for number in range(JOBS) if runs[number] != 1}, {}, "jobs that did not run exactly once")
    check(min(len(in_eu), len(in_us)) >= SHARE, f"each worker runs at least {SHARE} jobs")
    expect(results, [number * number for number in range(JOBS)], "the results as us reads them")
    expect([process.poll() for process in processes], [None, None], "the exit status of the workers")


# ---------------------------------------------------------------- The manual


def directives_for(library: str) -> dict[str, str]:
    """The library's row of the table. The lock has no row, and takes the example above the table."""
    section = Path(ROOT, "docs", "regions.md").read_text().partition("\n## Home regions\n")[2].partition("\n#")[0]
    if library == "lock":
        examples = re.findall(r'^shoal-cli region set (region-home) "(lock:.*)"$', section, re.MULTILINE)
        expect(len(examples), 1, "the manual's examples for locks")
        return dict(examples)
    lines = [line.split("|")[1:-1] for line in section.splitlines() if line.startswith("|")]
    table = {name.strip(): [cell.strip(" `") for cell in cells] for name, *cells in lines}
    check({"library", library} <= set(table), f"the manual's table has a row for {library}")
    return dict(zip(table["library"], table[library], strict=True))


# ---------------------------------------------------------------- The regions


@contextlib.contextmanager
def two_regions(has_router: bool) -> Iterator[tuple[Region, Region]]:
    with contextlib.ExitStack() as stack:
        ledgers = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        home = stack.enter_context(Server(SERVER, "--workers", 1))
        if has_router:
            cluster = stack.enter_context(Cluster(3, timeout_ms=15_000))
            cluster.create(0)
            nodes, port = cluster.nodes, cluster.open_router(cluster.nodes[0])
        else:
            nodes = [stack.enter_context(Server(SERVER, "--workers", 1))]
            port = nodes[0].port
        eu, us = Region("eu", [home], home.port, ledgers / "eu"), Region("us", nodes, port, ledgers / "us")
        eu.ledger.touch()
        us.ledger.touch()
        unite(eu, us)
        yield eu, us


def unite(eu: Region, us: Region) -> None:
    """Each node reaches the nodes of the other region through relays."""
    relays = {server.port: start_relay(server.port) for server in (*eu.nodes, *us.nodes)}
    for own, other in (eu, us), (us, eu):
        pairs = " ".join(f"{HOST}:{server.port}={HOST}:{relays[server.port]}" for server in other.nodes)
        for server in own.nodes:
            server.call("CONFIG", "SET", "region-address-map", pairs)
    region_tool(eu, "create", "eu")
    region_tool(us, "join", "us", f"{HOST}:{relays[eu.port]}")
    for server in (*eu.nodes, *us.nodes):
        wait(f"{server.port} to be online, with rtt_ms of {ROUND_TRIP_MS} or more", partial(is_far_and_online, server))


def region_tool(region: Region, *words: str) -> None:
    command = [str(CLI), "-h", HOST, "-p", str(region.nodes[0].port), "region", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    check(done.returncode == 0, f"region {' '.join(words)}: {done.stdout}{done.stderr}")


def is_far_and_online(server: Server) -> bool:
    status = server.call("REGION", "STATUS")
    is_far = any(isinstance(rtt_ms, int) and rtt_ms >= ROUND_TRIP_MS for rtt_ms in values_of("rtt_ms", status))
    return is_far and set(values_of("state", status)) == {"online"}


def values_of(field: str, reply: TextReply) -> Iterator[TextReply]:
    """The values of a field at any depth of a map in RESP2."""
    if isinstance(reply, list):
        for index, item in enumerate(reply):
            yield from [reply[index + 1]] if item == field else values_of(field, item)


def start_relay(target_port: int) -> int:
    """Returns a port that leads to the target, with half of the round trip each way. The relay ends with the check's process."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(writer):
            target_reader, target_writer = await asyncio.open_connection(HOST, target_port)
            await asyncio.gather(delay(reader, target_writer), delay(target_reader, writer))

    loop = asyncio.new_event_loop()
    relay = loop.run_until_complete(asyncio.start_server(serve, HOST, 0))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return int(relay.sockets[0].getsockname()[1])


async def delay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Reads on while earlier bytes wait, so the delays do not add up. The queue has no limit, since the checks send little."""
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while chunk := await reader.read(65_536):
                chunks.put_nowait((time.monotonic() + ROUND_TRIP_MS / 2 / 1000, chunk))
        chunks.put_nowait((0, b""))

    async def send() -> None:
        with contextlib.closing(writer):
            while not writer.is_closing():
                due, chunk = await chunks.get()
                if not chunk:
                    return
                await asyncio.sleep(due - time.monotonic())
                writer.write(chunk)

    await asyncio.gather(receive(), send())


# ---------------------------------------------------------------- The checks

LIBRARIES = {"rq": rq, "Celery": celery, "BullMQ": bullmq, "lock": lock}
# The library, and whether us is a cluster behind a router.
CHECKS = {f"single-{library.lower()}": (library, False) for library in LIBRARIES}
# BullMQ and rq need one shard, as docs/router.md says. With several, us can read that a job of rq has finished some milliseconds
# before it can read the result: one transaction writes both, but to different slots.
CHECKS |= {f"router-{library.lower()}": (library, True) for library in ("Celery", "lock")}


def in_two_regions(library: str, has_router: bool, has_homes: bool) -> None:
    with two_regions(has_router) as (eu, us):
        for directive, value in directives_for(library).items():
            if has_homes or directive != "region-home":
                region_tool(eu, "set", directive, value)
        LIBRARIES[library](eu, us)


def main() -> None:
    has_homes = "--without-homes" not in sys.argv
    names = [word for word in sys.argv[1:] if word != "--without-homes"] or list(CHECKS)
    check(set(names) <= set(CHECKS), f"the checks are {', '.join(CHECKS)}")
    failed = [name for name in names if not passes(name, partial(in_two_regions, *CHECKS[name], has_homes))]
    check(not failed, ", ".join(failed))


if __name__ == "__main__":
    main()
