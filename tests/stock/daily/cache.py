"""redis-py reads the counters through its client-side cache, which relies on CLIENT TRACKING."""

import time

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.cache import CacheConfig
from redis.retry import Retry

from harness import PATIENCE_S
from harness.ports import HOST

from .counters import KEYS, Counters
from .deployment import Deployment
from .diary import Diary, clock

# An invalidation takes time, and a router waits a second for a silent node before it flushes caches (docs/router.md).
STALE_MAX_S = 2
PAUSE_S = 0.25


class Cache:
    def __init__(self, deployment: Deployment, counters: Counters, diary: Diary) -> None:
        self.counters, self.diary = counters, diary
        self.client = Redis(
            HOST,
            deployment.port,
            ssl=True,
            ssl_ca_certs=str(deployment.certificate),
            protocol=3,
            cache_config=CacheConfig(),
            socket_timeout=PATIENCE_S,
            retry=Retry(NoBackoff(), 0),
        )
        self._failures: dict[float, str] = {}
        self._reads = self._cached = 0
        self._stale_max_s = 0.0
        diary.repeat(self._read_all, PAUSE_S)

    def _read_all(self) -> None:
        cache = self.client.get_cache()
        assert cache is not None
        cached = cache.size
        for key in KEYS:
            sent = time.time()
            try:
                value = int(self.client.get(key) or 0)
            except RedisError as error:
                self._failures[sent] = str(error)
                return
            self._expect_fresh(key, value, sent)
        self._reads += len(KEYS)
        self._cached += cached

    def _expect_fresh(self, key: str, value: int, sent: float) -> None:
        outdated = sent
        for increment in reversed(self.counters.history[key]):
            if increment.value <= value:
                break
            outdated = increment.acknowledged
        self._stale_max_s = max(self._stale_max_s, sent - outdated)
        self.diary.expect("cache", sent - outdated <= STALE_MAX_S, f"{key} is still {value}. It has changed at {clock(outdated)}")

    def judge(self) -> None:
        counts = f"{self._reads} reads, {self._cached} with the key in the cache, {len(self._failures)} failed"
        self.diary.say(f"cache: {counts}. The stalest value was outdated for {self._stale_max_s:.3f} s")
        self.diary.expect("cache", self._cached > self._reads / 2, "the client has hardly cached")
        self.diary.expect_service("reads", self._failures)
