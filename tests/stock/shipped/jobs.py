"""What the workers of rq and Celery run. As a program it is Celery's worker.

usage: python -m shipped.jobs BROKER RESULTS [PREFIX]
"""

import sys
from typing import Any


def record(ledger: str, number: int) -> int:
    """A job leaves its number in a file, so the count of jobs does not depend on the database."""
    with open(ledger, "a") as file:
        file.write(f"{number}\n")
    return number


def total(numbers: list[int]) -> int:
    return sum(numbers)


def celery_app(broker: str, results: str, prefix: str = "") -> Any:
    from celery import Celery

    app = Celery(broker=broker, backend=results)
    if prefix:
        app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"global_keyprefix": prefix}
    app.task(name="record")(record)
    app.task(name="total")(total)
    return app


if __name__ == "__main__":
    celery_app(*sys.argv[1:]).worker_main(["worker", "--concurrency", "2"])
