# Alerts for Prometheus. docs/operate/alerts.md has the runbook for each.
# Each cluster needs a scrape job of its own, whose name begins with `evermind`.
# `promtool test rules deploy/observe/alerts.test.yaml` shows when each one fires.
groups:
  - name: evermind
    rules:
      - alert: EvermindNoLeader
        # Aggregated over all nodes, because a partitioned node has no leader while the others keep
        # serving. A node that is down exports no metric, and its `up` is 0.
        expr: max by (job) (evermind_has_leader or 0 * up{job=~"evermind.*"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: No node can serve lock requests

      - alert: EvermindNoFailureTolerance
        # A cluster of one node never tolerates a failure.
        expr: evermind_failure_tolerance == 0 and evermind_voters > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The failure of one more node stops the cluster

      - alert: EvermindLeaderChanges
        expr: max by (job) (increase(evermind_leader_changes_total[15m])) >= 4
        labels:
          severity: warning
        annotations:
          summary: The leader has changed {{ $value | humanize }} times in 15 minutes

      - alert: EvermindDiskStalled
        # A write that never completes is in no bucket of `evermind_disk_sync_seconds`.
        expr: evermind_disk_stalled == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.instance }} is stalled

      - alert: EvermindSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(evermind_disk_sync_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to make a write durable

      - alert: EvermindNodeBehind
        expr: evermind_replication_lag_entries > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} is {{ $value | humanize }} log entries behind the leader

      - alert: EvermindLimitNear
        expr: max by (job, limit) (evermind_limit_usage_ratio) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the limit on {{ $labels.limit }} is used"

      - alert: EvermindLeasesExpire
        expr: >-
          sum by (job) (increase(evermind_leases_ended_total{how="expired"}[10m]))
          > 0.01 * sum by (job) (increase(evermind_grants_total[10m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: More than 1 % of leases expire instead of being released

      - alert: EvermindDeadlock
        # A node without a leader reports its last state for ever.
        expr: max by (job) (evermind_deadlocks and evermind_has_leader == 1) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Sessions wait for each other's locks; deadlocks: {{ $value }}"

      - alert: EvermindCertificateExpires
        expr: evermind_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}

      - alert: EvermindBackupFailed
        expr: evermind_backup_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot save or list backups'

      - alert: EvermindBackupOld
        # Only the leader takes backups.
        expr: time() - max by (job) (evermind_backup_last_success_timestamp_seconds) > 2 * max by (job) (evermind_backup_interval_seconds)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The newest backup is {{ $value | humanizeDuration }} old

      - alert: EvermindDiskFull
        expr: predict_linear(evermind_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} will be full within 4 hours
