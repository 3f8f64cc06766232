"""Ends that are not in the middle of a load: while the server loads, and of replicas. Each gives back an `Outcome`."""

import time

from compare import judge, read
from harness import Failure, wait
from jobs import LOGS
from load import Load
from outcome import Outcome

EXPIRING = 2_000
# A rest after each key, and a look at signals after each KiB: as redis-server's own tests make loading long.
LOADS_SLOWLY = ("key-load-delay", "1", "loading-process-events-interval-bytes", "1024")


def loading(run):
    """The server is ended in order, started again, and ended while it loads."""
    server, plan = run.server, run.plan
    server.start()
    load = Load(server.port, plan.depths)
    load.fill(server.connect())
    load.start()
    time.sleep(plan.before_s)
    load.stop()
    server.end("SHUTDOWN SAVE")
    server.launch(*[f"--{word}" if word in LOADS_SLOWLY[::2] else word for word in LOADS_SLOWLY])
    time.sleep(plan.during_s)
    server.end(plan.end)
    server.start()
    return Outcome.of(load, judge(load, read(server.connect())), load.acknowledged(), load.acknowledged())


def replica_in_sync(run):
    """A replica that has saved a whole copy takes another one, and is ended meanwhile. Either of them must be there."""
    replica, plan = run.server, run.plan
    primary = run.another(["--save", ""])
    primary.start()
    replica.start("--repl-diskless-load", plan.diskless_load)
    load = Load(primary.port, plan.depths)
    load.fill(primary.connect())
    load.start()
    time.sleep(plan.before_s)
    whole = load.acknowledged()
    connection = replica.connect()
    connection.call("REPLICAOF", "127.0.0.1", primary.port)
    wait("the first full sync", lambda: connection.info("master_link_status") == "up")
    connection.call("REPLICAOF", "NO", "ONE")
    if plan.policy in LOGS:
        wait("the log to begin", lambda: connection.info("aof_enabled") == "1"
             and connection.info("aof_rewrite_in_progress") == "0" and connection.info("aof_rewrite_scheduled") == "0")
    else:
        wait("a save", lambda: connection.info("rdb_bgsave_in_progress") == "0" and connection.call("SAVE"))
    # A write of its own: the primary cannot go on where it was.
    connection.call("SET", "own", "1")
    if plan.is_slow_to_load:
        # So that the end finds it loading, and not only waiting for the copy.
        connection.call("CONFIG", "SET", *LOADS_SLOWLY)
    connection.call("REPLICAOF", "127.0.0.1", primary.port)
    time.sleep(plan.during_s)
    replica.end(plan.end)
    load.stop()
    if "Writes do not stop" in replica.log():
        raise Failure("the replica went on with its primary's writes while it synced its log for the last time")
    replica.start()
    return Outcome.of(load, judge(load, read(replica.connect())), whole, whole)


def replica_returns(run):
    """While a replica is away, its primary takes back that keys expire. When it returns both must have the same."""
    replica, plan = run.server, run.plan
    primary = run.another(["--save", ""])
    primary.start()
    replica.start()
    follow = ["--replicaof", f"127.0.0.1 {primary.port}"]
    to_primary, to_replica = primary.connect(), replica.connect()
    to_replica.call("REPLICAOF", "127.0.0.1", primary.port)
    wait("the full sync", lambda: to_replica.info("master_link_status") == "up")
    # Long enough for the replica to end first, on its slow disk.
    expire_ms = 5_000 + 100 * plan.delay_ms
    begun = time.monotonic()
    names = [f"expiring:{i}" for i in range(EXPIRING)]
    to_primary.calls([["SET", name, "1", "PX", int(expire_ms)] for name in names])
    wait("the replica to follow", lambda: to_replica.call("DBSIZE") == EXPIRING)
    if plan.policy not in LOGS:
        wait("a save", lambda: to_replica.info("rdb_bgsave_in_progress") == "0" and to_replica.call("SAVE"))
    replica.end(plan.end)
    kept = [name for name, is_kept in zip(names, to_primary.calls([["PERSIST", name] for name in names])) if is_kept]
    time.sleep(max(0, begun + expire_ms / 1000 + 0.1 - time.monotonic()))
    replica.start(*follow)
    to_replica = replica.connect()
    wait("the replica to return", lambda: to_replica.info("master_link_status") == "up"
         and to_replica.info("slave_repl_offset") == to_primary.info("master_repl_offset"))
    there = sum(to_replica.calls([["EXISTS", name] for name in kept]))
    if not kept:
        raise Failure("all keys expired before the replica had ended: the machine is too slow for this run")
    lost = len(kept) - there
    return Outcome(lost, f"the replica lacks {lost} of {len(kept)} keys that its primary has" if lost else None)


SCENARIOS = {"loading": loading, "sync-replica": replica_in_sync, "replica-returns": replica_returns}
