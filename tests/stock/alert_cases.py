"""For each alert: what the nodes report while all is well and while its cause lasts, and what the alert says then."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

# A number, a number for each minute, or None: there is no such series.
type Value = float | Callable[[int], float | None] | None

DAY_S = 86_400
NODES = (0, 1)


@dataclass(frozen=True)
class Series:
    """A metric, with labels as in `name{a="b"}`, at some of the two nodes of a cluster."""

    metric: str
    well: Value
    ill: Value
    nodes: Sequence[int] = (0,)


@dataclass(frozen=True)
class Case:
    """`up` is 1 unless `series` names it. In `summary`, NODE is the name of node 0, and NAME that of its cluster."""

    alert: str
    series: Sequence[Series]
    # None: this is no cause, and the alert must not fire.
    summary: str | None
    is_of_cluster: bool = False
    # Those of the alert, beside the labels of the node or cluster and `severity`.
    labels: Mapping[str, str] = field(default_factory=dict)
    # Only where the rule's description is a template.
    description: str | None = None


def always(metric: str, value: Value, nodes: Sequence[int] = (0,)) -> Series:
    return Series(metric, value, value, nodes)


def state(metric: str, well: str, ill: str) -> list[Series]:
    """A metric that has a series for the present state alone."""
    return [Series(f'{metric}{{state="{well}"}}', 1, None), Series(f'{metric}{{state="{ill}"}}', None, 1)]


def of_cluster(alert: str, series: Sequence[Series], summary: str | None) -> Case:
    return Case(alert, series, summary, is_of_cluster=True)


def zones(count: int, replicas: int, missing: int = 0) -> list[Series]:
    return [
        Series("shoal_cluster_can_lose_a_zone", 1, 0, NODES),
        always("redis_cluster_zones", count, NODES),
        Series("redis_connected_slaves", replicas + missing, replicas),
        Series("redis_cluster_replicas_missing", 0, missing, NODES),
    ]


def refused(error: str, description: str) -> Case:
    errors = Series(f'redis_errors_total{{err="{error}"}}', 5, lambda minute: 10 * minute)
    return Case(
        "ShoalCommandsRefused", [errors], f"NODE of NAME refuses commands with {error}", False, {"err": error}, description
    )


def certificate(whose: str, left_s: Value) -> Series:
    return Series(f"shoal_tls_{whose.lower()}_cert_expires_in_seconds", 30 * DAY_S, left_s)


def of_feed(metric: str, well: Value, ill: Value) -> Series:
    labels = ",".join(f'{name}="{value}"' for name, value in FEED.items())
    return Series(f"shoal_change_feed_{metric}{{{labels}}}", well, ill)


def feed_loss(*growing: str) -> Case:
    """The other counters keep a loss of long ago."""
    series = [of_feed(f"{name}_total", 1, (lambda minute: minute) if name in growing else 1) for name in FEED_LOSSES]
    return Case("ShoalChangeFeedLoss", series, "The change feed users has lost entries at NODE of NAME", labels=FEED)


FEED = {"stream": "users", "db": "0", "parts": "1"}
FEED_LOSSES = ("lost", "gaps", "trimmed")
ONE_POD_IS_GONE = Series("up", 1, None, (1,))
ZONE_LOSS = "The loss of one zone or machine would stop NAME, or some of its shards"
REPLICA = {"slave_ip": "10.0.0.2", "slave_port": "6379", "slave_state": "online"}
REPLICA_OFFSET = 'redis_connected_slave_offset_bytes{slave_ip="10.0.0.2",slave_port="6379",slave_state="online"}'

NODE_CASES = [
    Case("ShoalDown", [Series("up", 1, 0)], "NODE of NAME does not answer"),
    Case(
        "ShoalBackupBehind",
        [Series("shoal_backup_lag_milliseconds", 5000, 600_000)],
        "The newest moment in the backup of NODE of NAME is 10m 0s old",
    ),
    Case("ShoalBackupNotOk", [Series("shoal_backup_ok", 1, 0)], "NODE of NAME cannot write or restore its backup"),
    Case(
        "ShoalBackupGap",
        [Series("shoal_backup_gaps_total", 1, lambda minute: minute)],
        "The backup of NODE of NAME has a new gap",
    ),
    Case(
        "ShoalChangeFeedBehind",
        [of_feed("lag_milliseconds", 20, 90_000)],
        "The change feed users is 1m 30s behind at NODE of NAME",
        labels=FEED,
    ),
    # A failover each hour.
    Case("ShoalChangeFeedBehind", [of_feed("lag_milliseconds", 20, lambda minute: 20 if minute % 60 else 20_000)], None),
    *map(feed_loss, FEED_LOSSES),
    feed_loss(*FEED_LOSSES),
    of_cluster("ShoalAllNodesDown", [Series("up", 1, None, NODES)], "No node of NAME answers"),
    of_cluster("ShoalAllNodesDown", [Series("up", 1, 0, NODES)], "No node of NAME answers"),
    of_cluster("ShoalAllNodesDown", [ONE_POD_IS_GONE], None),
    of_cluster("ShoalNoTargets", [Series("up", 1, None, NODES)], None),
    of_cluster(
        "ShoalNodeMissing",
        [ONE_POD_IS_GONE, always("redis_cluster_known_nodes", 2)],
        "Prometheus does not find 1 of the nodes of NAME",
    ),
    # The node was removed from the cluster.
    of_cluster("ShoalNodeMissing", [ONE_POD_IS_GONE, Series("redis_cluster_known_nodes", 2, 1)], None),
    Case(
        "ShoalRestarting",
        # It answers only now and then, as a pod does that Kubernetes starts again and again.
        [Series("redis_start_time_seconds", 1, lambda minute: minute if minute % 5 == 2 else None)],
        "NODE of NAME has restarted 5 times in half an hour",
    ),
    Case("ShoalRestarting", [Series("redis_start_time_seconds", 1, 2)], None),
    of_cluster(
        "ShoalVersionsDiffer",
        [
            always('redis_instance_info{shoal_version="1.0.0"}', 1),
            Series('redis_instance_info{shoal_version="1.0.0"}', 1, None, (1,)),
            Series('redis_instance_info{shoal_version="1.1.0"}', None, 1, (1,)),
        ],
        "The nodes of NAME run 2 versions of Shoal",
    ),
]

CLUSTER_CASES = [
    Case("ShoalClusterDown", [Series("redis_cluster_state", 1, 0)], "NODE of NAME says that the state of the cluster is not ok"),
    of_cluster(
        "ShoalShardDown",
        [
            ONE_POD_IS_GONE,
            always("redis_cluster_state", 1),
            always("redis_cluster_slots_assigned", 16384),
            Series("redis_cluster_slots_ok", 16384, 8192),
        ],
        "1 of the nodes of NAME find no primary for some slots",
    ),
    of_cluster(
        "ShoalShardDown",
        [Series("redis_cluster_unserved_shards", 0, 1, NODES)],
        "2 of the nodes of NAME find no primary for some slots",
    ),
    # A new node has not joined yet.
    of_cluster("ShoalShardDown", [Series(f"redis_cluster_slots_{which}", 16384, 0) for which in ("ok", "assigned")], None),
    Case(
        "ShoalCannotFailOver",
        [Series("shoal_cluster_can_fail_over", 1, 0)],
        "NODE of NAME says that a failed primary would not be replaced",
    ),
    of_cluster("ShoalCannotLoseAZone", zones(3, replicas=1), ZONE_LOSS),
    of_cluster("ShoalCannotLoseAZone", zones(2, replicas=0, missing=1), ZONE_LOSS),
    of_cluster("ShoalCannotLoseAZone", zones(0, replicas=1), None),
    of_cluster("ShoalCannotLoseAZone", zones(3, replicas=0), None),
    of_cluster(
        "ShoalCopiesInOneZone",
        [Series("redis_cluster_shards_in_one_zone", 0, 2, NODES)],
        "2 of the shards of NAME have all their copies in one zone or on one machine",
    ),
    of_cluster(
        "ShoalBusOpen",
        [Series("shoal_cluster_bus_open", 0, 1, NODES)],
        "Clients of NAME need a password, but its cluster bus needs none",
    ),
]

REPLICA_CASES = [
    of_cluster(
        "ShoalReplicaMissing",
        [ONE_POD_IS_GONE, Series("redis_connected_slaves", 1, 0), Series("redis_cluster_replicas_missing", 0, 1)],
        "NAME lacks 1 of its replicas",
    ),
    # The replica was removed from the cluster.
    of_cluster(
        "ShoalReplicaMissing", [Series("redis_connected_slaves", 1, 0), always("redis_cluster_replicas_missing", 0)], None
    ),
    # Outside a cluster.
    of_cluster("ShoalReplicaMissing", [ONE_POD_IS_GONE, Series("redis_connected_slaves", 2, 1)], "NAME lacks 1 of its replicas"),
    # A backup each hour.
    of_cluster("ShoalReplicaMissing", [Series("redis_connected_slaves", 1, lambda minute: 2 if minute % 60 < 3 else 1)], None),
    Case(
        "ShoalReplicaDisconnected",
        # The address of the primary changes each minute.
        [
            Series('redis_master_link_up{master_host="10.0.0.2",master_port="6379"}', 1, lambda m: 0 if m % 2 else None),
            Series('redis_master_link_up{master_host="10.0.0.3",master_port="6379"}', None, lambda m: None if m % 2 else 0),
        ],
        "NODE of NAME has no link to its primary, or is not through its full sync",
    ),
    Case(
        "ShoalReplicaLags",
        [
            always("redis_master_repl_offset", lambda minute: 1000 * minute + 500),
            Series(REPLICA_OFFSET, lambda minute: 1000 * minute, lambda minute: 1000 * (minute - 2)),
        ],
        "The replica 10.0.0.2:6379 is more than a minute behind NODE of NAME",
        labels=REPLICA,
    ),
    Case(
        "ShoalWritesDropped",
        [Series("redis_unexpected_error_replies", 0, 3)],
        "NODE of NAME has dropped 3 writes of its primary or of its append-only file",
    ),
]

LIMIT_CASES = [
    *(
        Case(
            "ShoalMemoryLimitNear",
            [
                Series("redis_memory_used_bytes", 50, 100),
                always("redis_mem_not_counted_for_eviction_bytes", not_counted),
                always("redis_memory_max_bytes", limit),
            ],
            summary,
        )
        for not_counted, limit, summary in [(5, 100, "NODE of NAME uses 95% of maxmemory"), (20, 100, None), (5, 0, None)]
    ),
    *(
        Case(
            "ShoalMachineMemoryShort",
            [
                Series("redis_memory_used_rss_bytes", 50, 95),
                always("shoal_memory_limit_bytes", container),
                always("redis_total_system_memory_bytes", machine),
            ],
            "NODE of NAME takes 95% of the memory of its container or machine",
        )
        for container, machine in [(100, 1000), (0, 100)]
    ),
    refused("OOM", "Its memory is full. Delete keys, or raise the limit that the error names."),
    refused("MISCONF", "It cannot write its files. Make room on its disk, or mend what its log names."),
    refused("NOREPLICAS", "It has too few replicas to take writes. Start or add one."),
    Case("ShoalCommandsRefused", [always('redis_errors_total{err="MOVED"}', lambda minute: minute)], None),
    Case(
        "ShoalNodeRefuses",
        [
            Series('shoal_refused_commands{commands="none"}', 1, None),
            Series('shoal_refused_commands{commands="writes"}', None, 1),
        ],
        "NODE of NAME refuses commands on keys: writes",
        labels={"commands": "writes"},
    ),
    Case("ShoalNodeRefuses", [always('shoal_refused_commands{commands="all"}', 1), always("redis_loading_dump_file", 1)], None),
    Case(
        "ShoalClientLimitNear",
        [Series("redis_connected_clients", 50, 95), always("redis_config_maxclients", 100)],
        "NODE of NAME has 95% of the clients that maxclients allows",
    ),
]

FILE_CASES = [
    *(
        Case(
            "ShoalSaveFailed",
            [Series(f"redis_{what}_status", 1, 0)],
            "NODE of NAME cannot write its files, and may refuse writes",
        )
        for what in ("rdb_last_bgsave", "aof_last_write", "aof_last_bgrewrite")
    ),
    Case(
        "ShoalFlashFull",
        state("shoal_cold_state", "ok", "full"),
        "NODE of NAME can move no more values to flash",
        labels={"state": "full"},
    ),
    Case(
        "ShoalFlashFailing",
        state("shoal_cold_state", "ok", "failing"),
        "The flash of NODE of NAME gives errors, or does not answer",
        labels={"state": "failing"},
    ),
    *(
        Case(
            "ShoalCertificateExpiresSoon",
            [certificate(whose, 13 * DAY_S)],
            f"The {whose} certificate of NODE of NAME has less than 14 days left",
            labels={"certificate": whose},
        )
        for whose in ("server", "client", "CA")
    ),
    Case("ShoalCertificateExpiresNow", [certificate("server", 2 * DAY_S)], None),
    Case(
        "ShoalCertificateExpiresNow",
        # It expires in minute 60. From then on the scrape fails.
        [
            certificate("server", lambda minute: 60 * (60 - minute) if minute < 60 else None),
            Series("up", 1, lambda minute: 1 if minute < 60 else 0),
        ],
        "The server certificate of NODE of NAME has expired, or will within a day",
        labels={"certificate": "server"},
    ),
]

REGION_CASES = [
    Case(
        "ShoalRegionLags",
        [Series('shoal_region_lag_ms{region="us"}', 80, 31_000)],
        "Region us lacks changes of NODE of NAME that are 31000 ms old",
        labels={"region": "us"},
    ),
    Case(
        "ShoalRegionChangesMissing",
        [Series('shoal_region_missing_ms{region="us"}', 0, 31_000)],
        "Changes of region us have not reached NODE of NAME for 31000 ms",
        labels={"region": "us"},
    ),
    Case(
        "ShoalRegionsDiffer",
        [Series('shoal_region_slots_different{region="us"}', 0, 3)],
        "3 slots of NODE of NAME have other data than region us",
        labels={"region": "us"},
    ),
    *(
        Case(alert, state("shoal_region_state", "online", name), summary, labels={"state": name})
        for alert, name, summary in [
            ("ShoalRegionCopy", "copy", "NODE of NAME is a copy of a region that runs elsewhere, and takes no writes"),
            (
                "ShoalRegionMending",
                "mending",
                "NODE of NAME has lost data, and other regions have not brought all of it back yet",
            ),
            (
                "ShoalRegionBehind",
                "behind",
                "The region of NODE of NAME lacks changes that the others count on, and takes no writes",
            ),
        ]
    ),
    Case(
        "ShoalRegionClockWrong",
        [Series("shoal_region_clock_error_ms", 0, -3000)],
        "The system's clock of NODE of NAME differs by -3000 ms from the time of the regions",
    ),
    Case(
        "ShoalRegionLedgerLarge",
        [Series("shoal_region_ledger_bytes", 1024, 3072), always("shoal_region_ledger_limit_bytes", 4096)],
        "NODE of NAME keeps 3kiB for other regions",
    ),
    Case(
        "ShoalRegionClockAhead",
        [Series("shoal_region_clock_ahead_ms", 20, 1500)],
        "Changes come to NODE of NAME from 1500 ms in the future",
    ),
]

CASES = [*NODE_CASES, *CLUSTER_CASES, *REPLICA_CASES, *LIMIT_CASES, *FILE_CASES, *REGION_CASES]
