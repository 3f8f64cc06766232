# Alert rules for nodes of Shoal, scraped as the job "shoal". The nodes of one cluster, or a primary and its replicas, have the
# same value in the label `shoal_cluster`. Alerts about a whole cluster keep that label, and `namespace` for routing.
groups:
  - name: shoal
    rules:
      # ------------------------------------------------------------ What the alerts remember
      # A pod that is gone is no target, so it has no `up` that could be 0.
      - record: cluster:shoal_targets:count
        expr: count by (namespace, shoal_cluster) (up{job="shoal"})

      # Only for servers that do not say how many replicas are missing: those outside a cluster.
      - record: cluster:shoal_replicas:sum
        expr: >
          sum by (namespace, shoal_cluster) (redis_connected_slaves{job="shoal"})
            unless on (namespace, shoal_cluster) redis_cluster_replicas_missing{job="shoal"}

      # A backup with `redis-cli --rdb` counts as a replica while it runs.
      - record: cluster:shoal_replicas:min10m
        expr: min_over_time(cluster:shoal_replicas:sum[10m])

      # An expired certificate makes the scrape fail, so the last value stays while the node does not answer.
      - record: instance:shoal_certificate_expiry:timestamp_seconds
        expr: >
          time() + (
              label_replace(shoal_tls_server_cert_expires_in_seconds{job="shoal"}, "certificate", "server", "", "")
              or label_replace(shoal_tls_client_cert_expires_in_seconds{job="shoal"}, "certificate", "client", "", "")
              or label_replace(shoal_tls_ca_cert_expires_in_seconds{job="shoal"}, "certificate", "CA", "", "")
          )
          or (instance:shoal_certificate_expiry:timestamp_seconds and ignoring (certificate) up{job="shoal"} == 0)

      # ------------------------------------------------------------ Nodes
      - alert: ShoalDown
        expr: up{job="shoal"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} does not answer"
          description: "Start the node if it has stopped. If it runs, Prometheus's page of targets says why the scrape fails."

      - alert: ShoalAllNodesDown
        expr: >
          max_over_time(cluster:shoal_targets:count[7d])
            unless on (namespace, shoal_cluster) up{job="shoal"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.shoal_cluster }} answers"
          description: >-
            Start the nodes. In Kubernetes, kubectl describe statefulset and kubectl describe pod say why they do not run.
            If you have removed or renamed the cluster, silence this alert: it ends 7 days after the last target has gone.

      - alert: ShoalNoTargets
        expr: absent(up{job="shoal"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus knows no node of Shoal, so nothing is watched"
          description: "Start the nodes. If they run, check that Prometheus finds them, and that their job is named shoal."

      - alert: ShoalNodeMissing
        expr: >
          max by (namespace, shoal_cluster) (redis_cluster_known_nodes{job="shoal"})
            - on (namespace, shoal_cluster) cluster:shoal_targets:count > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus does not find {{ $value }} of the nodes of {{ $labels.shoal_cluster }}"
          description: >-
            CLUSTER NODES lists all members. Start those that are gone, or remove them with shoal-cli cluster del-node.
            If they run, add them to the targets.

      - alert: ShoalRestarting
        expr: changes(redis_start_time_seconds{job="shoal"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} has restarted {{ $value }} times in half an hour"
          description: "Read the end of the log of its last run. If that names no reason, see whether it was killed for its memory."

      - alert: ShoalVersionsDiffer
        expr: >
          count by (namespace, shoal_cluster) (
            count by (namespace, shoal_cluster, shoal_version) (redis_instance_info{job="shoal"})
          ) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.shoal_cluster }} run {{ $value }} versions of Shoal"
          description: "An upgrade may have stopped halfway. Finish it, or go back. INFO server has the version of a node."

      # ------------------------------------------------------------ Cluster
      - alert: ShoalClusterDown
        expr: redis_cluster_state{job="shoal"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} says that the state of the cluster is not ok"
          description: "It refuses commands with keys. Run shoal-cli cluster explain at this node: it says what is missing, and what helps."

      # With `cluster-require-full-coverage no` the state stays ok. A node that knows no slot at all has not joined yet.
      - alert: ShoalShardDown
        expr: >
          count by (namespace, shoal_cluster) (
            (redis_cluster_slots_ok{job="shoal"} < 16384 and redis_cluster_slots_assigned{job="shoal"} > 0)
            or redis_cluster_unserved_shards{job="shoal"} > 0
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} of the nodes of {{ $labels.shoal_cluster }} find no primary for some slots"
          description: >-
            Keys in these slots can be neither read nor written. shoal-cli cluster explain names the nodes to start.
            If all copies of a shard are lost for good, shoal-cli cluster fix gives its slots to others, without the keys.

      - alert: ShoalCannotFailOver
        expr: shoal_cluster_can_fail_over{job="shoal"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} says that a failed primary would not be replaced"
          description: "That takes three nodes, and a majority of the voters. Start failed nodes again, or add one."

      # The metric is also 0 where there are no zones, and no placement helps a cluster in one zone or without replicas.
      - alert: ShoalCannotLoseAZone
        expr: >
          count by (namespace, shoal_cluster) (
            shoal_cluster_can_lose_a_zone{job="shoal"} == 0 and redis_cluster_zones{job="shoal"} > 1
          )
          and on (namespace, shoal_cluster)
            (redis_connected_slaves{job="shoal"} > 0 or redis_cluster_replicas_missing{job="shoal"} > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one zone or machine would stop {{ $labels.shoal_cluster }}, or some of its shards"
          description: >-
            One zone has most of the voters, or all living copies of a shard. shoal-cli cluster explain --loss-zone ZONE says
            what a loss would do. Start failed nodes, and spread the nodes over three zones or more.

      - alert: ShoalCopiesInOneZone
        expr: max by (namespace, shoal_cluster) (redis_cluster_shards_in_one_zone{job="shoal"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of the shards of {{ $labels.shoal_cluster }} have all their copies in one zone or on one machine"
          description: >-
            One failure can take all copies. shoal-cli cluster explain names the shards. Move a replica to another zone,
            or let two replicas exchange their primaries with CLUSTER REPLICATE.

      - alert: ShoalBusOpen
        expr: count by (namespace, shoal_cluster) (shoal_cluster_bus_open{job="shoal"} == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.shoal_cluster }} need a password, but its cluster bus needs none"
          description: "Whoever reaches the port of the bus can join the cluster. Set cluster-secret or tls-cluster at all nodes."

      # ------------------------------------------------------------ Replicas
      - alert: ShoalReplicaMissing
        expr: >
          max by (namespace, shoal_cluster) (redis_cluster_replicas_missing{job="shoal"}) > 0
            or max_over_time(cluster:shoal_replicas:min10m[7d]) - cluster:shoal_replicas:sum > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.shoal_cluster }} lacks {{ $value }} of its replicas"
          description: >-
            Start or replace them. In a cluster, shoal-cli cluster explain says what is wrong. Outside a cluster this alert
            compares with the last 7 days, so silence it for that long if you have removed a replica.

      # A primary that comes back at another address must not begin the wait anew.
      - alert: ShoalReplicaDisconnected
        expr: min without (master_host, master_port) (redis_master_link_up{job="shoal"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} has no link to its primary, or is not through its full sync"
          description: "Its copy is old or incomplete. Its log says why. Check that the primary runs, and that masterauth is right."

      - alert: ShoalReplicaLags
        expr: >
          redis_connected_slave_offset_bytes{job="shoal", slave_state="online"}
            < ignoring (slave_ip, slave_port, slave_state) group_left () redis_master_repl_offset{job="shoal"} offset 1m
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The replica {{ $labels.slave_ip }}:{{ $labels.slave_port }} is more than a minute behind {{ $labels.instance }}
            of {{ $labels.shoal_cluster }}
          description: "Its reads are that old, and a failover may lose these writes. Check its processor, its disk and the network."

      - alert: ShoalWritesDropped
        expr: redis_unexpected_error_replies{job="shoal"} > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.shoal_cluster }} has dropped {{ $value }} writes of its primary or of its
            append-only file
          description: "Its log says why. A read-only replica makes a full sync automatically; any other copy still differs. CONFIG RESETSTAT clears this alert."

      # ------------------------------------------------------------ Memory and clients
      - alert: ShoalMemoryLimitNear
        expr: >
          (redis_memory_used_bytes{job="shoal"} - redis_mem_not_counted_for_eviction_bytes{job="shoal"})
            / (redis_memory_max_bytes{job="shoal"} > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} uses {{ $value | humanizePercentage }} of maxmemory"
          description: >-
            With maxmemory-policy noeviction, writes are refused at 100%. Otherwise keys are evicted, which a cache may be
            meant to do. Delete keys, raise maxmemory, or add a shard.

      - alert: ShoalMachineMemoryShort
        expr: >
          redis_memory_used_rss_bytes{job="shoal"}
            / (shoal_memory_limit_bytes{job="shoal"} > 0 or redis_total_system_memory_bytes{job="shoal"} > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.shoal_cluster }} takes {{ $value | humanizePercentage }} of the memory of its
            container or machine
          description: "At 100% the system kills it. Give it more memory, or lower maxmemory. MEMORY STATS says what takes the memory."

      - alert: ShoalCommandsRefused
        expr: rate(redis_errors_total{job="shoal", err=~"OOM|MISCONF|NOREPLICAS"}[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} refuses commands with {{ $labels.err }}"
          description: >-
            {{ if eq $labels.err "OOM" }}Its memory is full. Delete keys, or raise the limit that the error names.
            {{- else if eq $labels.err "MISCONF" }}It cannot write its files. Make room on its disk, or mend what its log names.
            {{- else }}It has too few replicas to take writes. Start or add one.{{ end }}

      # The node's own verdict, also while no client asks. Loading is no fault, and other alerts name some causes sooner.
      - alert: ShoalNodeRefuses
        expr: >
          shoal_refused_commands{job="shoal", commands!="none"} == 1
          unless on (namespace, instance) (
            redis_loading_dump_file{job="shoal"} == 1
            or ALERTS{alertname=~"ShoalClusterDown|ShoalCommandsRefused|ShoalRegionBehind|ShoalRegionCopy"}
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} refuses commands on keys: {{ $labels.commands }}"
          description: "Its page /ready names the cause. In a cluster, shoal-cli cluster explain also says what helps."

      - alert: ShoalClientLimitNear
        expr: redis_connected_clients{job="shoal"} / redis_config_maxclients{job="shoal"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.shoal_cluster }} has {{ $value | humanizePercentage }} of the clients that
            maxclients allows
          description: "At 100% new clients are refused. CLIENT LIST says who holds the connections. Close some, or raise maxclients."

      # ------------------------------------------------------------ Files
      - alert: ShoalSaveFailed
        expr: >
          redis_rdb_last_bgsave_status{job="shoal"} == 0
            or redis_aof_last_write_status{job="shoal"} == 0
            or redis_aof_last_bgrewrite_status{job="shoal"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} cannot write its files, and may refuse writes"
          description: "Its log says why. Often the disk is full. Mend that, and repeat the BGSAVE or BGREWRITEAOF that has failed."

      - alert: ShoalFlashFull
        expr: shoal_cold_state{job="shoal", state="full"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} can move no more values to flash"
          description: "MEMORY DOCTOR says whether the folder or the memory is too small. Raise cold-size or maxmemory, or delete keys."

      - alert: ShoalFlashFailing
        expr: shoal_cold_state{job="shoal", state="failing"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The flash of {{ $labels.instance }} of {{ $labels.shoal_cluster }} gives errors, or does not answer"
          description: "Reads of values there may fail with IOERR. Let a replica take over, and check the disk of cold-dir."

      - alert: ShoalBackupBehind
        expr: shoal_backup_lag_milliseconds{job="shoal"} / 1000 > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The newest moment in the backup of {{ $labels.instance }} of {{ $labels.shoal_cluster }} is {{ $value | humanizeDuration }} old"
          description: "backup_state and backup_last_error in INFO backup say why, at the shard's primary."

      - alert: ShoalBackupNotOk
        expr: shoal_backup_ok{job="shoal"} == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} cannot write or restore its backup"
          description: "backup_state and backup_last_error in INFO backup say why. A replica could not go on with the backup after a failover."

      - alert: ShoalBackupGap
        expr: increase(shoal_backup_gaps_total{job="shoal"}[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} of {{ $labels.shoal_cluster }} has a new gap"
          description: "shoal-cli backup list shows which moments can be restored. If the store was away, a larger backup-buffer bridges more."

      # ------------------------------------------------------------ Change feeds
      # The limit is that of CLUSTER EXPLAIN. A failover of the stream's shard is over before the alert fires.
      - alert: ShoalChangeFeedBehind
        expr: shoal_change_feed_lag_milliseconds{job="shoal"} / 1000 > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The change feed {{ $labels.stream }} is {{ $value | humanizeDuration }} behind at {{ $labels.instance }} of {{ $labels.shoal_cluster }}"
          description: "state and last_error in INFO changes say whether its stream can be written. If it can, check the replicas, or give the feed more parts. Entries are dropped when change-buffer is full."

      - alert: ShoalChangeFeedLoss
        expr: >
          increase(shoal_change_feed_lost_total{job="shoal"}[30m]) > 0
            or increase(shoal_change_feed_gaps_total{job="shoal"}[30m]) > 0
            or increase(shoal_change_feed_trimmed_total{job="shoal"}[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The change feed {{ $labels.stream }} has lost entries at {{ $labels.instance }} of {{ $labels.shoal_cluster }}"
          description: "Consumers that keep a copy must read the keys again. See INFO changes. For lost, raise change-buffer. For gaps after a failover, use durability in-sync. For trimmed, add consumers, or raise maxlen or maxmemory."

      # ------------------------------------------------------------ Certificates
      # cert-manager and certbot renew a certificate of 90 days when 30 are left. Lower the times for one that is short-lived.
      - alert: ShoalCertificateExpiresSoon
        expr: instance:shoal_certificate_expiry:timestamp_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} of {{ $labels.shoal_cluster }} has less than 14 days left"
          description: "Put a new one in the place of the file. Shoal loads it without a restart, or its log says why not."

      - alert: ShoalCertificateExpiresNow
        expr: instance:shoal_certificate_expiry:timestamp_seconds - time() < 86400
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} of {{ $labels.shoal_cluster }} has expired, or
            will within a day
          description: "Then clients and other nodes cannot connect. Put a new one in the place of the file. Shoal loads it without a restart."

      # ------------------------------------------------------------ Regions
      - alert: ShoalRegionLags
        expr: shoal_region_lag_ms{job="shoal"} > 30000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} lacks changes of {{ $labels.instance }} of {{ $labels.shoal_cluster }} that are {{ $value }} ms old"
          description: "They are lost if this region is. Run shoal-cli region status: it says what is wrong with the link."

      - alert: ShoalRegionChangesMissing
        expr: shoal_region_missing_ms{job="shoal"} > 30000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Changes of region {{ $labels.region }} have not reached {{ $labels.instance }} of {{ $labels.shoal_cluster }} for {{ $value }} ms"
          description: "Its reads may be that old. Run shoal-cli region status in that region: it says what is wrong with the link."

      - alert: ShoalRegionsDiffer
        expr: shoal_region_slots_different{job="shoal"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.instance }} of {{ $labels.shoal_cluster }} have other data than region {{ $labels.region }}"
          description: "shoal-cli region check names the keys. With --repair and a region's name it gives them the values of that region."

      - alert: ShoalRegionCopy
        expr: shoal_region_state{job="shoal", state="copy"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} is a copy of a region that runs elsewhere, and takes no writes"
          description: >-
            shoal-cli region detach makes it a plain server or cluster. If the region is gone for good, shoal-cli region resume
            with its own name lets the copy take its place.

      - alert: ShoalRegionMending
        expr: shoal_region_state{job="shoal", state="mending"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} has lost data, and other regions have not brought all of it back yet"
          description: "Clients may read old values meanwhile. Check with shoal-cli region status that a link to another region is up."

      - alert: ShoalRegionClockWrong
        expr: shoal_region_clock_error_ms{job="shoal"} != 0
        labels: {severity: warning}
        annotations:
          summary: "The system's clock of {{ $labels.instance }} of {{ $labels.shoal_cluster }} differs by {{ $value }} ms from the time of the regions"
          description: "The node uses the time of the regions meanwhile. Set the clock of its machine, and check NTP there."

      - alert: ShoalRegionBehind
        expr: shoal_region_state{job="shoal", state="behind"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The region of {{ $labels.instance }} of {{ $labels.shoal_cluster }} lacks changes that the others count on, and takes no writes"
          description: "Copy out what it has not sent. Then run shoal-cli region leave there, FLUSHALL, and shoal-cli region join."

      - alert: ShoalRegionLedgerLarge
        expr: shoal_region_ledger_bytes{job="shoal"} > shoal_region_ledger_limit_bytes{job="shoal"} / 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.shoal_cluster }} keeps {{ $value | humanize1024 }}B for other regions"
          description: >-
            That grows until they are back, and maxmemory does not limit it. At region-ledger-max writes are refused.
            Mend the link, or give up a lost region with shoal-cli region forget.

      - alert: ShoalRegionClockAhead
        expr: shoal_region_clock_ahead_ms{job="shoal"} > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Changes come to {{ $labels.instance }} of {{ $labels.shoal_cluster }} from {{ $value }} ms in the future"
          description: >-
            The clock of one region is wrong. Of two writes that have not seen each other, the earlier one may win.
            clock_offset_ms in INFO regions says which region it is. Check NTP there.
