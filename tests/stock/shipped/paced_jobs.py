"""The job that the workers of rq and Celery run in ../home_regions.py. As a program it is Celery's worker.

usage: python -m shipped.paced_jobs URL

The environment names the worker's ledger in LEDGER, and that of the other region's worker in OTHER_LEDGER.
"""

import os
import sys
from pathlib import Path

from harness import wait

from .jobs import celery_app, record


def paced(number: int, share: int) -> int:
    """Leaves its number in the ledger, and returns its square.

    The two workers keep in step until each has started `share` jobs. So both get jobs, and ask for them at the same time.
    """
    own, other = os.environ["LEDGER"], os.environ["OTHER_LEDGER"]
    record(own, number)
    count = min(len(numbers_in(own)), share)
    wait(f"the other worker to start {count} jobs", lambda: len(numbers_in(other)) >= count)
    return number * number


def numbers_in(ledger: str | Path) -> list[int]:
    return [int(line) for line in Path(ledger).read_text().split()]


if __name__ == "__main__":
    app = celery_app(sys.argv[1], sys.argv[1])
    app.task(name="paced")(paced)
    app.worker_main(["worker", "--concurrency", "2", "--hostname", f"worker@{Path(os.environ['LEDGER']).name}"])
