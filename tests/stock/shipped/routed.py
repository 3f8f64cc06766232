"""Applications on three shards. A check gets the ports of the three routers."""

import json
import operator
import os
import subprocess
import sys
from typing import Annotated, Any, TypedDict

from harness import PATIENCE_S, check, wait

from .jobs import celery_app
from .programs import expect, node, running, url

VALUES = {f"item-{i}": f"value-{i}" for i in range(30)}


def redis_py(ports: list[int]) -> None:
    from redis import Redis
    from redis.crc import key_slot

    def shards(*keys: str) -> int:
        return len({key_slot(key.encode()) * 3 // 16384 for key in keys})

    expect((shards(*VALUES), shards("debit", "credit")), (3, 2), "shards of the keys")
    client, other = (Redis.from_url(url(port), decode_responses=True) for port in ports[:2])
    pipeline = client.pipeline()
    for key, value in VALUES.items():
        pipeline.set(key, value).get(key)
    expect(pipeline.execute(), [reply for value in VALUES.values() for reply in (True, value)], "replies of a pipeline")

    # Another client changes one watched key in the first try, and the other in the second.
    disturbed, seen = ["debit", "credit"], []

    def transfer(transaction: Any) -> None:
        seen.append((int(transaction.get("debit")), int(transaction.get("credit"))))
        if disturbed:
            other.incr(disturbed.pop(0))
        transaction.multi()
        transaction.decrby("debit", 10).incrby("credit", 10)

    client.mset({"debit": 100, "credit": 0})
    expect(client.transaction(transfer, "debit", "credit"), [91, 11], "replies of a transaction")
    expect(seen, [(100, 0), (101, 0), (101, 1)], "what each try has read")


def celery(ports: list[int], prefix: str = "") -> None:
    from celery import chord, group

    settings = url(ports[0], 1), url(ports[1], 2), prefix
    with running(sys.executable, "-m", "shipped.jobs", *settings) as worker, celery_app(*settings) as app:
        wait("the worker", lambda: worker.poll() is not None or app.control.ping(timeout=1, limit=1))
        expect(worker.poll(), None, "the worker's exit status")
        record, numbers = app.tasks["record"], list(range(50))
        jobs = [record.delay(os.devnull, i) for i in numbers]
        expect([job.get(PATIENCE_S) for job in jobs], numbers, "results of tasks")
        expect(group(record.s(os.devnull, i) for i in numbers)().get(PATIENCE_S), numbers, "results of a group")
        total = chord([record.s(os.devnull, i) for i in numbers])(app.tasks["total"].s())
        expect(total.get(PATIENCE_S), sum(numbers), "the result of a chord")


def limits(ports: list[int]) -> None:
    from limits import parse, storage, strategies

    store = storage.storage_from_string(url(ports[1]))
    for kind in strategies.FixedWindowRateLimiter, strategies.MovingWindowRateLimiter, strategies.SlidingWindowCounterRateLimiter:
        hits = [kind(store).hit(parse("5/hour"), "user", kind.__name__) for _ in range(7)]
        expect(hits, [True] * 5 + [False] * 2, kind.__name__)


def cachelib(ports: list[int]) -> None:
    from cachelib.redis import RedisCache

    cache = RedisCache("127.0.0.1", ports[2])
    check(cache.set_many(VALUES), "set_many")
    expect(cache.get_many(*VALUES), list(VALUES.values()), "get_many")
    cache.delete_many(*VALUES)
    expect(cache.get_many(*VALUES), [None] * len(VALUES), "after delete_many")


def django(ports: list[int]) -> None:
    cache = _filled_django_cache("django.core.cache.backends.redis.RedisCache", ports[0])
    cache.delete_many(list(VALUES)[1:])
    expect(cache.get_many(VALUES), {"item-0": "value-0"}, "after delete_many")


def django_redis(ports: list[int]) -> None:
    cache = _filled_django_cache("django_redis.cache.RedisCache", ports[1])
    cache.set("other", "stays")
    expect(cache.delete_pattern("item-*"), len(VALUES), "delete_pattern")
    expect(cache.get_many([*VALUES, "other"]), {"other": "stays"}, "after delete_pattern")


def _filled_django_cache(backend: str, port: int) -> Any:
    from django.conf import settings
    from django.core.cache import cache

    settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": url(port, 1)}})
    cache.set_many(VALUES)
    expect(cache.get_many(VALUES), VALUES, "get_many")
    return cache


def keyv(ports: list[int]) -> None:
    command = [*node("keyv", "keyv.js"), url(ports[2]), json.dumps(VALUES)]
    seen = json.loads(subprocess.check_output(command, timeout=PATIENCE_S))
    expect(seen, {"errors": [], "saved": list(VALUES.values()), "deleted": [None] * len(VALUES)}, "what Keyv has seen")


def langgraph(ports: list[int]) -> None:
    """A graph stops to ask a question. Another saver, at another router, resumes it."""
    from langgraph.checkpoint.redis import RedisSaver
    from langgraph.graph import START, StateGraph
    from langgraph.types import Command, interrupt

    class Order(TypedDict):
        steps: Annotated[list[str], operator.add]

    plan = StateGraph(Order)
    plan.add_node("pack", lambda _: {"steps": ["packed"]}).add_node("ask", lambda _: {"steps": [interrupt("send it?")]})
    plan.add_edge(START, "pack").add_edge("pack", "ask")
    thread = {"configurable": {"thread_id": "order-1"}}
    with RedisSaver.from_conn_string(url(ports[0])) as saver:
        saver.setup()
        expect(plan.compile(saver).invoke({"steps": []}, thread)["steps"], ["packed"], "steps before the question")
    with RedisSaver.from_conn_string(url(ports[1])) as saver:
        saver.setup()
        graph = plan.compile(saver)
        expect(graph.invoke(Command(resume="sent"), thread), {"steps": ["packed", "sent"]}, "the resumed graph")
        expect([state.next for state in graph.get_state_history(thread)], [(), ("ask",), ("pack",), (START,)], "its history")
        saver.delete_thread("order-1")
        expect(list(saver.list(thread)), [], "checkpoints of a deleted thread")
