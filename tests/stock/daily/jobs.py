"""BullMQ and Sidekiq add and do jobs all day. Each job that was acknowledged must be done at least once.

A job may run twice, since both libraries repeat a command whose reply was lost. Their ledgers are files, so the verdict does not
depend on the database.
"""

import fcntl
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from shipped.paced_jobs import numbers_in
from shipped.programs import STOCK, node, running

from harness import Failure, wait
from harness.ports import HOST

from .deployment import Deployment
from .diary import Diary, clock

# Between two jobs of a queue.
PAUSE_S = 0.05


class Jobs:
    def __init__(self, deployment: Deployment, diary: Diary, stack: ExitStack) -> None:
        self.gate = deployment.folder / "gate"
        self.gate.touch()
        bullmq, sidekiq = self.queues = [Queue(name, deployment.folder, diary) for name in ("BullMQ", "Sidekiq")]
        program = [*node("bullmq", "bullmq_jobs.js"), str(deployment.port), str(bullmq.done), str(bullmq.acknowledged)]
        bullmq.start(stack, f"NODE_EXTRA_CA_CERTS={deployment.certificate}", *program)
        variables = [f"SSL_CERT_FILE={deployment.certificate}", f"REDIS_URL=rediss://{HOST}:{deployment.port}"]
        variables += [f"LEDGER={sidekiq.done}", f"ACKNOWLEDGED={sidekiq.acknowledged}", f"GATE={self.gate}"]
        program = ["sidekiq", "--require", str(STOCK / "shipped" / "sidekiq_gate.rb"), "--concurrency", "3"]
        sidekiq.start(stack, *variables, *program, "--queue", "mail", "--queue", "reports")

    @contextmanager
    def closed_gate(self) -> Iterator[None]:
        """Meanwhile Sidekiq adds jobs, but takes none. ../shipped/sidekiq_gate.rb says why a kill needs that."""
        with self.gate.open("w") as gate:
            print("closed", file=gate, flush=True)
            fcntl.flock(gate, fcntl.LOCK_EX)
            yield
            gate.truncate(0)

    def judge(self) -> None:
        for queue in self.queues:
            queue.judge()


class Queue:
    """A program that adds a job for each number in its input. `sent` has the time of each number."""

    def __init__(self, name: str, folder: Path, diary: Diary) -> None:
        self.name, self.diary = name, diary
        self.done, self.acknowledged = folder / f"{name}-done", folder / f"{name}-acknowledged"
        self.done.touch()
        self.acknowledged.touch()
        self.sent: list[float] = []

    def start(self, stack: ExitStack, *command: str) -> None:
        self.program = stack.enter_context(running("env", *command))
        self._add()
        wait(f"the first job of {self.name}", lambda: numbers_in(self.done))
        self.diary.repeat(self._add, PAUSE_S)

    def _add(self) -> None:
        print(len(self.sent), file=self.program.stdin, flush=True)
        self.sent.append(time.time())

    def judge(self) -> None:
        def is_drained() -> bool:
            acknowledged = set(numbers_in(self.acknowledged))
            return len(self.sent) - 1 in acknowledged and acknowledged <= set(numbers_in(self.done))

        with suppress(Failure):
            wait("the last jobs", is_drained, poll_s=1)
        acknowledged, runs = set(numbers_in(self.acknowledged)), numbers_in(self.done)
        lost = sorted(acknowledged - set(runs))
        failures = {at: f"job {number}" for number, at in enumerate(self.sent) if number not in acknowledged}
        counts = f"{len(acknowledged)} jobs acknowledged, {len(failures)} not, {len(runs) - len(set(runs))} repeated runs"
        self.diary.say(f"{self.name}: {counts}, {len(lost)} lost")
        first = {number: clock(self.sent[number]) for number in lost[:10]}
        self.diary.expect("jobs", not lost, f"{self.name} has lost {len(lost)} jobs. The first were sent at {first}")
        self.diary.expect_service(f"jobs of {self.name}", failures)
