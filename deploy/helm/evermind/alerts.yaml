# Alerts for Prometheus. docs/operate/alerts.md has the runbook for each.
# Each cluster needs a scrape job of its own, whose name begins with `evermind`.
# The rules need a scrape interval of at most 1 minute.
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

      - alert: EvermindHoldOff
        # The nodes are ready during the hold-off, so no other alert shows this outage.
        expr: max by (job) (evermind_hold_off_seconds and evermind_has_leader == 1) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The restored cluster grants no locks for another {{ $value | humanizeDuration }}

      - alert: EvermindNoFailureTolerance
        # A cluster of one node never tolerates a failure.
        expr: evermind_failure_tolerance == 0 and evermind_voters > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The failure of one more node stops the cluster

      - alert: EvermindFrequentFailovers
        expr: max by (job) (increase(evermind_failovers_total[15m])) >= 4
        # Later than the alerts that name a cause.
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The leader has failed {{ $value | humanize }} times in 15 minutes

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

      - alert: EvermindVerySlowDisk
        expr: irate(evermind_disk_sync_seconds_sum[5m]) / irate(evermind_disk_sync_seconds_count[5m]) > 0.1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for an average sync

      - alert: EvermindCpuStarved
        expr: avg_over_time(evermind_scheduling_delay_seconds[90s]) > 0.025
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for the CPU"

      - alert: EvermindSlowLink
        # A node without CPU time also answers late.
        expr: >-
          max_over_time(evermind_peer_round_trip_seconds[90s]) > ignoring (peer) group_left evermind_heartbeat_interval_seconds
          unless on (job) max_over_time(evermind_scheduling_delay_seconds[90s]) > 0.025
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The link between {{ $labels.instance }} and node {{ $labels.peer }} is slow or loses packets

      - alert: EvermindWritesStalled
        expr: evermind_writes_stalled == 1 unless on (job) max_over_time(evermind_disk_stalled[90s]) == 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: Heartbeats arrive, but the writes of {{ $labels.instance }} do not commit; check the MTU and the bandwidth

      - alert: EvermindNodeBehind
        # Later than the alerts for a disk or a CPU, which have the same effect.
        expr: max_over_time(evermind_replication_lag_seconds[90s]) > 5 and min_over_time(evermind_peer_last_contact_seconds[90s]) < 3
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} answers heartbeats, but is {{ $value | humanizeDuration }} behind; check the MTU and the bandwidth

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

      - alert: EvermindLongWait
        # The threshold is the recorded series, or else 3 minutes. The gauge keeps a wait for 5 minutes
        # after its end, and leaves out the standbys of elections and the time behind a freeze.
        expr: >-
          max by (job) (evermind_longest_wait_seconds and evermind_has_leader == 1) >= (
            max by (job) (evermind:max_wait_seconds)
            or 0 * max by (job) (evermind_longest_wait_seconds) + 180
          )
        labels:
          severity: warning
        annotations:
          summary: A request has waited {{ $value | humanizeDuration }} for a lock; evermind doctor names the lock

      - alert: EvermindFreezeForgotten
        expr: max by (job) (evermind_indefinite_freeze_age_seconds and evermind_has_leader == 1) > 24 * 3600
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: A freeze without an end has been in force for {{ $value | humanizeDuration }}

      - alert: EvermindCertificateExpires
        expr: evermind_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}

      - alert: EvermindApiKeyExpires
        # Only one node may know that the key is in use, and that node may restart.
        expr: floor(min by (job) (last_over_time(evermind_api_key_expiry_timestamp_seconds[5m]))) < time() + 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: An API key in use is valid only until {{ $value | humanizeTimestamp }}; evermind doctor names the key

      - alert: EvermindLicenceExpires
        expr: floor(min by (job) (last_over_time(evermind_licence_expiry_timestamp_seconds[5m]))) < time() + 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: A licence in use is valid only until {{ $value | humanizeTimestamp }}; evermind doctor names the licence

      - alert: EvermindIssuerDown
        expr: evermind_trust_rules_failing > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot fetch the signing keys of a token issuer'

      - alert: EvermindRedisScriptRefused
        # One refusal is enough: a client that cannot renew its lock may not notice that.
        expr: increase(evermind_redis_refused_scripts_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has refused a Lua script of a Redis client'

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

      - alert: EvermindDiskAlmostFull
        expr: evermind_disk_free_bytes < 128 * 1024 * 1024
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free

      - alert: EvermindDiskFull
        # One large write bends the trend of a whole hour, so the disk must still be filling.
        expr: >-
          predict_linear(evermind_disk_free_bytes[1h], 4 * 3600) < 0
          and predict_linear(evermind_disk_free_bytes[10m], 4 * 3600) < 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} will be full within 4 hours

  # These rules need `--monitor-jobs`. In them, `job` is the cluster, and `key` is the monitored job.
  # A job's threshold is the first of these that exists: the recorded series with its labels, the
  # recorded series without a `key`, and the number in the rule. docs/operate/monitoring.md has
  # examples. A node exports no job while it restarts, so each rule looks back for 5 minutes.
  - name: evermind-jobs
    rules:
      - alert: EvermindJobFailed
        # No success follows the last failure of a retired job, so its alert ends after an hour.
        expr: >-
          max by (job, tenant, key) (last_over_time(evermind_job_last_failure_timestamp_seconds[5m]))
          > max by (job, tenant, key) (last_over_time(evermind_job_last_success_timestamp_seconds[5m]))
          unless (
            max by (job, tenant, key) (last_over_time(evermind_job_last_failure_timestamp_seconds[5m])) < time() - 3600
            and max by (job, tenant, key) (evermind:job_max_age_seconds) == Inf
          )
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.key }} of {{ $labels.tenant }} has failed; evermind lock history --failed shows why

      - alert: EvermindJobOverdue
        # A job that has never succeeded counts from its first use. Without `abs`, a date from a wrong
        # clock would silence the alert until that date. A frozen job is stopped on purpose.
        expr: >-
          abs(time() - (
            max by (job, tenant, key) (last_over_time(evermind_job_last_success_timestamp_seconds[5m])) > 0
            or min by (job, tenant, key) (last_over_time(evermind_job_first_seen_timestamp_seconds[5m]))
          )) > (
            max by (job, tenant, key) (evermind:job_max_age_seconds)
            or 0 * max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[5m]))
              + on (job) group_left () max by (job) (evermind:job_max_age_seconds{key=""})
            or 0 * max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[5m])) + 25 * 3600
          )
          unless max by (job, tenant, key) (last_over_time(evermind_job_frozen[5m])) == 1
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.key }} of {{ $labels.tenant }} has not succeeded for {{ $value | humanizeDuration }}

      - alert: EvermindJobHeldTooLong
        expr: >-
          max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[5m])) > (
            max by (job, tenant, key) (evermind:job_max_held_seconds)
            or 0 * max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[5m]))
              + on (job) group_left () max by (job) (evermind:job_max_held_seconds{key=""})
            or 0 * max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[5m])) + 6 * 3600
          )
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.key }} of {{ $labels.tenant }} has held its lock for {{ $value | humanizeDuration }}

      - alert: EvermindJobMissing
        # A job without a series cannot be overdue. This covers the jobs that have a threshold or were
        # seen recently, unless they are retired. An outage has its own alert.
        expr: >-
          (
            max by (job, tenant, key) (evermind:job_max_age_seconds{key!=""})
            or max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[26h]))
              unless on (job) evermind:job_max_age_seconds{key=""} == Inf
          ) < Inf
          unless max by (job, tenant, key) (last_over_time(evermind_job_held_seconds[5m]))
          unless on (job) max by (job) (evermind_has_leader or 0 * up{job=~"evermind.*"}) == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.key }} of {{ $labels.tenant }} has no metrics

      - alert: EvermindJobPrefixEmpty
        expr: max by (job, tenant, prefix) (last_over_time(evermind_jobs_exported[5m])) == 0
        for: 25h
        labels:
          severity: warning
        annotations:
          summary: No job has run under the monitored prefix {{ $labels.prefix }} of {{ $labels.tenant }}

      - alert: EvermindJobsOmitted
        expr: max by (job, tenant, prefix) (last_over_time(evermind_jobs_omitted[5m])) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} locks under {{ $labels.prefix }} of {{ $labels.tenant }} are not monitored"
