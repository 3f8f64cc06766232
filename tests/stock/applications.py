#!/usr/bin/env python3
"""Applications that know no cluster, as their authors ship them, on a cluster of three shards: a job queue (celery), rate limiters
(limits) and a cache for sessions (cachelib). Each uses the router of another node, and a database of its own. Then a job queue of
scripts (BullMQ) on a single server with four workers.

usage: applications.py     with a Python that has celery, limits, cachelib and redis; node and npm
"""

import importlib.util
import json
import os
import subprocess
import sys
import tempfile

from apps import APPS
from harness import PATIENCE_S, TARGET, Cluster, check, peers, wait

# Not beside the other clients: it has an ioredis of its own.
BULLMQ = os.path.join(TARGET, "stock-bullmq")

TASKS = """
import os
from celery import Celery
app = Celery("tasks", broker=os.environ["BROKER"], backend=os.environ["RESULTS"])
# What belongs together is in one slot.
app.conf.broker_transport_options = {"global_keyprefix": "{jobs}"}
@app.task
def add(a, b):
    return a + b
"""


def job_queue(broker, results):
    with tempfile.TemporaryDirectory() as folder:
        with open(f"{folder}/tasks.py", "w") as file:
            file.write(TASKS)
        os.environ.update(BROKER=f"redis://127.0.0.1:{broker}/1", RESULTS=f"redis://127.0.0.1:{results}/2")
        spec = importlib.util.spec_from_file_location("tasks", f"{folder}/tasks.py")
        tasks = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(tasks)
        add, app = tasks.add, tasks.app
        command = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "--loglevel", "warning", "--concurrency", "1"]
        with open(f"{folder}/log", "wb") as log:
            worker = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        try:
            wait("the worker", lambda: app.control.ping(timeout=1))
            jobs = [add.delay(i, i) for i in range(50)]
            check([job.get(timeout=30) for job in jobs] == [2 * i for i in range(50)], "jobs and their results")
        finally:
            worker.terminate()
            worker.wait()


def rate_limiters(port):
    from limits import parse, storage, strategies
    store = storage.storage_from_string(f"redis://127.0.0.1:{port}")
    for kind in strategies.FixedWindowRateLimiter, strategies.MovingWindowRateLimiter, strategies.SlidingWindowCounterRateLimiter:
        limiter, limit = kind(store), parse("5/hour")
        hits = [limiter.hit(limit, "user", kind.__name__) for _ in range(7)]
        check(hits == [True] * 5 + [False] * 2, f"{kind.__name__}: {hits}")


def sessions(port):
    from cachelib.redis import RedisCache
    cache = RedisCache("127.0.0.1", port)
    names = [f"session-{i}" for i in range(30)]
    check(cache.set_many({name: name for name in names}), "sessions are saved")
    check(cache.get_many(*names) == names, "sessions are there")
    cache.delete_many(*names)
    check(cache.get_many(*names) == [None] * 30, "sessions are gone")


def scripted_job_queues() -> None:
    peers.npm_install(BULLMQ, "bullmq@5")
    with Cluster(1, ["--cluster-enabled", "no", "--workers", 4, "--workers-active", 4]) as single:
        server = single.nodes[0]
        check("cluster_enabled:0" in server.cli("INFO", "cluster"), "a single server")
        environment = {**os.environ, "NODE_PATH": os.path.join(BULLMQ, "node_modules")}
        command = ["node", os.path.join(APPS, "bullmq.js"), str(server.port)]
        seen = json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True, timeout=PATIENCE_S).stdout)
        check(not seen["errors"], f"BullMQ has errors: {seen['errors'][:3]}")
        check(list(seen["done"].values()) == [1] * seen["jobs"], "each job is done exactly once")
        check(seen["counts"] == {"completed": seen["jobs"]}, f"all jobs are completed: {seen['counts']}")
    print(f"BullMQ does each of {seen['jobs']} jobs once on a single server with four workers")


def main():
    with Cluster(3, ["--cluster-databases", 4]) as cluster:
        cluster.create(0)
        ports = [cluster.open_router(node) for node in cluster.nodes]
        job_queue(ports[0], ports[1])
        rate_limiters(ports[1])
        sessions(ports[2])
    print("a job queue, rate limiters and sessions work through the router")
    scripted_job_queues()


if __name__ == "__main__":
    main()
