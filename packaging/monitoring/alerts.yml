# Alert rules for nodes of Shoal, scraped as the job "shoal".
groups:
  - name: shoal
    rules:
      - alert: ShoalDown
        expr: up{job="shoal"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: ShoalClusterDown
        expr: redis_cluster_state{job="shoal"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} says that the state of the cluster is not ok"
          description: "CLUSTER INFO names shards without a node. shoal-cli cluster check explains more."

      - alert: ShoalCannotFailOver
        expr: shoal_cluster_can_fail_over{job="shoal"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} could not replace a failed primary"
          description: "It needs a majority of its voters. Start failed nodes again, or add one."

      - alert: ShoalReplicaMissing
        expr: >
          sum by (job) (redis_connected_slaves{job="shoal"})
            < max_over_time(sum by (job) (redis_connected_slaves{job="shoal"})[1h:1m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas are connected, and there were more an hour ago"

      - alert: ShoalReplicaDisconnected
        expr: redis_master_link_up{job="shoal"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no link to its primary {{ $labels.master_host }}:{{ $labels.master_port }}"

      - alert: ShoalWritesDropped
        expr: redis_unexpected_error_replies{job="shoal"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has dropped {{ $value }} writes of its primary or of its append-only file"
          description: "Its log says why. A read-only replica syncs anew by itself; any other copy still differs. CONFIG RESETSTAT ends this alert."

      - alert: ShoalMemoryLimitNear
        expr: redis_memory_used_bytes{job="shoal"} / (redis_memory_max_bytes{job="shoal"} > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxmemory"
          description: "With maxmemory-policy noeviction, writes are refused at 100%. Otherwise keys are evicted."

      - alert: ShoalMachineMemoryShort
        expr: redis_memory_used_rss_bytes{job="shoal"} / (shoal_memory_limit_bytes{job="shoal"} or redis_total_system_memory_bytes{job="shoal"}) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizePercentage }} of the memory of its container or machine"

      - alert: ShoalClientLimitNear
        expr: redis_connected_clients{job="shoal"} / redis_config_maxclients{job="shoal"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of the clients that maxclients allows"

      - alert: ShoalSaveFailed
        expr: redis_rdb_last_bgsave_status{job="shoal"} == 0 or redis_aof_last_write_status{job="shoal"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its files, and may refuse writes"
          description: "Its log says why. Often the disk is full."

      - alert: ShoalRegionLags
        expr: shoal_region_lag_ms{job="shoal"} > 30000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} lacks changes of {{ $labels.instance }} that are {{ $value }} ms old"
          description: "They are lost if this region is. shoal-cli region status says why."

      - alert: ShoalRegionChangesMissing
        expr: shoal_region_missing_ms{job="shoal"} > 30000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Changes of region {{ $labels.region }} have not reached {{ $labels.instance }} for {{ $value }} ms"
          description: "Its reads may be that old. shoal-cli region status in that region says why."

      - alert: ShoalRegionCopy
        expr: shoal_region_state{job="shoal", state="copy"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is a copy of a region that runs elsewhere, and takes no writes"

      - alert: ShoalRegionMending
        expr: shoal_region_state{job="shoal", state="mending"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost data, and no other region has filled its slots again yet"

      - alert: ShoalRegionClockWrong
        expr: shoal_region_clock_error_ms{job="shoal"} != 0
        labels: {severity: warning}
        annotations:
          summary: "The system's clock of {{ $labels.instance }} differs by {{ $value }} ms from the time of the regions"

      - alert: ShoalRegionBehind
        expr: shoal_region_state{job="shoal", state="behind"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The region of {{ $labels.instance }} lacks changes that the others count on, and takes no writes"

      - alert: ShoalRegionLedgerLarge
        expr: shoal_region_ledger_bytes{job="shoal"} > shoal_region_ledger_limit_bytes{job="shoal"} / 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps {{ $value | humanize1024 }}B for other regions"
          description: "That grows until they are back. At region-ledger-max it is dropped, and their slots are filled again later. maxmemory does not limit it."

      - alert: ShoalRegionClockAhead
        expr: shoal_region_clock_ahead_ms{job="shoal"} > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Changes come to {{ $labels.instance }} from {{ $value }} ms in the future"
          description: "The clock of one region is wrong. Of two writes that have not seen each other, the earlier one may win."
