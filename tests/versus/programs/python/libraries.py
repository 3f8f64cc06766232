"""The units of work for Python. Each function returns what does one unit, and what checks the result of all."""

import multiprocessing
from collections.abc import Callable

from redis import Redis

Work = tuple[Callable[[int], None], Callable[[], None]]

USERS, PAGES = 100, 1000


def check(is_true: object, what: str) -> None:
    if not is_true:
        raise AssertionError(what)


def jobs(url: str, clients: int, total: int) -> Work:
    """Adds a job and waits for its result. Each client has a worker, which forks for each job."""
    from rq import Queue, Worker

    queue = Queue(connection=Redis.from_url(url))
    workers = [Worker(["default"], connection=Redis.from_url(url)) for _ in range(clients)]
    for worker in workers:
        # A worker cannot be pickled, which Python's default way to start a process needs.
        multiprocessing.get_context("fork").Process(target=worker.work, kwargs={"logging_level": "ERROR"}, daemon=True).start()
    added = []

    def unit(number: int) -> None:
        added.append(job := queue.enqueue("operator.neg", number))
        result = job.latest_result(timeout=60)
        check(result and result.return_value == -number, "a job has its result")

    return unit, lambda: check([len(job.results()) for job in added] == [1] * total, "each job is done once")


def limiter(url: str, clients: int, total: int) -> Work:
    from limits import RateLimitItemPerHour, storage, strategies

    quota = total // USERS * 9 // 10
    window, limit = strategies.MovingWindowRateLimiter(storage.RedisStorage(url)), RateLimitItemPerHour(quota)
    allowed = []

    def unit(number: int) -> None:
        allowed.append(window.hit(limit, f"user:{number % USERS}"))

    return unit, lambda: check(sum(allowed) == USERS * quota, "each user gets the quota")


def lock(url: str, clients: int, total: int) -> Work:
    client = Redis.from_url(url)

    def unit(number: int) -> None:
        with client.lock(f"order:{number}"):
            pass

    return unit, lambda: check([client.lock("order:0").acquire(blocking=False) for _ in range(2)] == [True, False], "one holder")


def cache(url: str, clients: int, total: int) -> Work:
    """Reads a page and five fragments. Every tenth unit writes the page again."""
    from django.conf import settings
    from django.core.cache import cache

    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url}})
    pages = {f"page:{at}": f"{at:1000}" for at in range(PAGES)}
    fragments = {f"fragment:{at}": f"{at:200}" for at in range(5)}
    cache.set_many(pages | fragments)

    def unit(number: int) -> None:
        key = f"page:{number % PAGES}"
        check(cache.get(key) == pages[key] and cache.get_many(fragments) == fragments, "the cache has the values")
        if number % 10 == 0:
            cache.set(key, pages[key])

    return unit, lambda: check(cache.get_many(pages) == pages, "the cache has all pages")


LIBRARIES = {"rq": jobs, "limits": limiter, "lock": lock, "django-redis": cache}
