"""Job queues on one shard with plain ports, each through a planned failover."""

import itertools
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness import PATIENCE_S, Server, check, wait

from .jobs import celery_app, record
from .programs import STOCK, expect, node, running, url

BATCH = 30


@dataclass
class Shard:
    """`heir` is the replica that takes over from `primary`. `replica` stays one. Jobs leave their numbers in `ledger`."""

    primary: Server
    heir: Server
    replica: Server
    ledger: Path

    def run_jobs(self, program: subprocess.Popen[str], add: Callable[[int], object], completed: Callable[[int], bool]) -> None:
        """Adds jobs before, during and after the failover. `completed` says if the queue itself has finished that many."""
        numbers = itertools.count()

        def add_jobs(count: int) -> None:
            for number in itertools.islice(numbers, count):
                add(number)

        def done() -> list[int]:
            expect(program.poll(), None, "the application's exit status")
            return [int(line) for line in self.ledger.read_text().split()]

        def has_failed_over() -> bool:
            add_jobs(1)
            return self.heir.info("role") == "master" and self.primary.info("master_link_status") == "up"

        add_jobs(BATCH)
        wait("the first jobs", done)
        add_jobs(BATCH)
        self.heir.call("CLUSTER", "FAILOVER")
        wait("the failover", has_failed_over)
        add_jobs(BATCH)
        count = next(numbers)
        wait(f"{count} jobs to be done", lambda: len(done()) >= count)
        wait(f"the queue to have completed {count} jobs", lambda: completed(count))
        expect(Counter(done()), Counter(range(count)), "how often each job was done")


def bullmq(shard: Shard) -> None:
    with running(*node("bullmq", "bullmq_jobs.js"), str(shard.replica.port), str(shard.ledger)) as program:
        shard.run_jobs(program, _to_input(program), lambda count: shard.heir.call("ZCARD", "bull:mail:completed") == count)


def rq(shard: Shard) -> None:
    from redis import Redis
    from rq import Queue

    address = url(shard.primary.port, 1)
    queue = Queue(connection=Redis.from_url(address))
    with running(sys.executable, "-m", "rq.cli", "worker", "--url", address) as worker:
        shard.run_jobs(
            worker,
            lambda number: queue.enqueue(record, str(shard.ledger), number),
            lambda count: queue.finished_job_registry.count == count,
        )


def celery(shard: Shard) -> None:
    address, jobs = url(shard.heir.port, 1), []
    with running(sys.executable, "-m", "shipped.jobs", address, address) as worker, celery_app(address, address) as app:
        shard.run_jobs(
            worker,
            lambda number: jobs.append(app.tasks["record"].delay(str(shard.ledger), number)),
            lambda count: [job.get(PATIENCE_S) for job in jobs] == list(range(count)),
        )


def sidekiq(shard: Shard) -> None:
    check(shutil.which("sidekiq"), "sidekiq is not installed")
    variables = f"REDIS_URL={url(shard.replica.port, 1)}", f"LEDGER={shard.ledger}"
    command = "sidekiq", "--require", str(STOCK / "shipped" / "sidekiq_jobs.rb"), "--queue", "mail", "--queue", "reports"

    def completed(count: int) -> bool:
        """The heartbeat's transaction registers the process. Its count of jobs is written at the same time."""
        with shard.heir.connect() as client:
            return client.calls([("SELECT", 1), ("SCARD", "processes"), ("GET", "stat:processed")]) == ["OK", 1, str(count)]

    with running("env", *variables, *command) as program:
        shard.run_jobs(program, _to_input(program), completed)


def _to_input(program: subprocess.Popen[str]) -> Callable[[int], None]:
    """For a program that adds a job for each line of its input."""
    return lambda number: print(number, file=program.stdin, flush=True)
