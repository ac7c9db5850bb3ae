# Each alert fires when it should, and stays silent otherwise.
rule_files:
  - alerts.yaml
evaluation_interval: 15s
tests:
  # Two of three nodes are killed at 2 min, and return at 5 min. Another cluster is healthy.
  - interval: 15s
    input_series:
      - series: evermind_has_leader{job="evermind",instance="n1"}
        values: 1x8 0x11 1x20
      - series: evermind_has_leader{job="evermind",instance="n2"}
        values: 1x8 stale _x10 1x20
      - series: evermind_has_leader{job="evermind",instance="n3"}
        values: 1x8 stale _x10 1x20
      - series: evermind_has_leader{job="evermind-2",instance="m1"}
        values: 1x40
      - series: up{job="evermind",instance="n1"}
        values: 1x40
      - series: up{job="evermind",instance="n2"}
        values: 1x8 0x11 1x20
      - series: up{job="evermind",instance="n3"}
        values: 1x8 0x11 1x20
    alert_rule_test:
      - eval_time: 1m
        alertname: EvermindNoLeader
      - eval_time: 4m
        alertname: EvermindNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: evermind}
            exp_annotations: {summary: No node can serve lock requests}
      - eval_time: 7m
        alertname: EvermindNoLeader

  # All nodes are killed: no metrics can be scraped.
  - interval: 15s
    input_series:
      - series: evermind_has_leader{job="evermind",instance="n1"}
        values: 1x8 stale _x40
      - series: up{job="evermind",instance="n1"}
        values: 1x8 0x41
    alert_rule_test:
      - eval_time: 10m
        alertname: EvermindNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: evermind}
            exp_annotations: {summary: No node can serve lock requests}

  # One partitioned node does not page.
  - interval: 15s
    input_series:
      - series: evermind_has_leader{instance="n1"}
        values: 0x40
      - series: evermind_has_leader{instance="n2"}
        values: 1x40
      - series: evermind_failure_tolerance{instance="n2"}
        values: 0x40
      - series: evermind_voters{instance="n2"}
        values: 3x40
    alert_rule_test:
      - eval_time: 8m
        alertname: EvermindNoLeader
      - eval_time: 4m
        alertname: EvermindNoFailureTolerance
      - eval_time: 8m
        alertname: EvermindNoFailureTolerance
        exp_alerts:
          - exp_labels: {severity: warning, instance: n2}
            exp_annotations: {summary: The failure of one more node stops the cluster}

  # A single node has no tolerance, and is its own leader. The other cluster has a new leader every 3 minutes.
  - interval: 15s
    input_series:
      - series: evermind_failure_tolerance{instance="alone"}
        values: 0x80
      - series: evermind_voters{instance="alone"}
        values: 1x80
      - series: evermind_failovers_total{instance="n1"}
        values: 1x11 2x11 3x11 4x11 5x11 6x20
    alert_rule_test:
      - eval_time: 18m
        alertname: EvermindNoFailureTolerance
      - eval_time: 6m
        alertname: EvermindFrequentFailovers
      - eval_time: 15m
        alertname: EvermindFrequentFailovers
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The leader has failed 5 times in 15 minutes}

  # Half of the syncs take between 50 and 100 ms.
  - interval: 1m
    input_series:
      - series: evermind_disk_sync_seconds_bucket{instance="n1",le="0.05"}
        values: 0+50x30
      - series: evermind_disk_sync_seconds_bucket{instance="n1",le="0.1"}
        values: 0+100x30
      - series: evermind_disk_sync_seconds_bucket{instance="n1",le="+Inf"}
        values: 0+100x30
      - series: evermind_disk_sync_seconds_bucket{instance="n2",le="0.05"}
        values: 0+100x30
      - series: evermind_disk_sync_seconds_bucket{instance="n2",le="+Inf"}
        values: 0+100x30
      - series: evermind_replication_lag_seconds{peer="2"}
        values: 0.2x30
      - series: evermind_peer_last_contact_seconds{peer="2"}
        values: 0.1x30
      - series: evermind_replication_lag_seconds{peer="3"}
        values: 20x30
      - series: evermind_peer_last_contact_seconds{peer="3"}
        values: 0.1x30
      # A node that is down.
      - series: evermind_replication_lag_seconds{peer="4"}
        values: 20x30
      - series: evermind_peer_last_contact_seconds{peer="4"}
        values: 20x30
      - series: evermind_limit_usage_ratio{limit="locks",instance="n1"}
        values: 0.9x30
      - series: evermind_limit_usage_ratio{limit="clients",instance="n1"}
        values: 0.5x30
    alert_rule_test:
      - eval_time: 20m
        alertname: EvermindSlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: The disk of n1 takes 99ms to make a write durable}
      - eval_time: 20m
        alertname: EvermindNodeBehind
        exp_alerts:
          - exp_labels: {severity: warning, peer: "3"}
            exp_annotations: {summary: "Node 3 answers heartbeats, but is 20s behind; check the MTU and the bandwidth"}
      - eval_time: 20m
        alertname: EvermindLimitNear
        exp_alerts:
          - exp_labels: {severity: warning, limit: locks}
            exp_annotations: {summary: 90% of the limit on locks is used}

  # 2 % of leases expire; then 0.1 %.
  - interval: 1m
    input_series:
      - series: evermind_grants_total{instance="n1"}
        values: 0+100x40 4000+1000x40
      - series: evermind_leases_ended_total{instance="n1",how="expired"}
        values: 0+2x40 80+1x40
    alert_rule_test:
      - eval_time: 30m
        alertname: EvermindLeasesExpire
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: More than 1 % of leases expire instead of being released}
      - eval_time: 75m
        alertname: EvermindLeasesExpire

  # A deadlock lasts for 30 s, and another one from 2 min to 5 min. n2 is cut off meanwhile.
  - interval: 15s
    input_series:
      - series: evermind_deadlocks{instance="n1"}
        values: 0 1 1 0x4 1x11 0x20
      - series: evermind_has_leader{instance="n1"}
        values: 1x40
      - series: evermind_deadlocks{instance="n2"}
        values: 0x7 1x32
      - series: evermind_has_leader{instance="n2"}
        values: 1x9 0x30
    alert_rule_test:
      - eval_time: 30s
        alertname: EvermindDeadlock
      - eval_time: 4m
        alertname: EvermindDeadlock
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Sessions wait for each other's locks; deadlocks: 1"}
      - eval_time: 7m
        alertname: EvermindDeadlock

  # The clock starts at 0.
  - interval: 1m
    input_series:
      - series: evermind_tls_certificate_expiry_timestamp_seconds{instance="n1"}
        values: 864000x200
      - series: evermind_tls_certificate_expiry_timestamp_seconds{instance="n2"}
        values: 8640000x200
      - series: evermind_backup_last_success_timestamp_seconds{instance="n1"}
        values: 60x60 3660x140
      - series: evermind_backup_interval_seconds{instance="n1"}
        values: 3600x200
      - series: evermind_disk_free_bytes{instance="n1"}
        values: 1000000000-10000000x90
      - series: evermind_disk_free_bytes{instance="n2"}
        values: 1000000000x200
      - series: evermind_disk_free_bytes{instance="one-large-write"}
        values: 10000000000x45 8000000000x155
    alert_rule_test:
      - eval_time: 0m
        alertname: EvermindCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: The TLS certificate of n1 expires in 10d 0h 0m 0s}
      - eval_time: 2h
        alertname: EvermindBackupOld
      - eval_time: 190m
        alertname: EvermindBackupOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The newest backup is 2h 9m 0s old}
      - eval_time: 80m
        alertname: EvermindDiskFull
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: The disk of n1 will be full within 4 hours}

  # An issuer is down for n1 from 10 min to 30 min, and for n2 only briefly.
  - interval: 1m
    input_series:
      - series: evermind_trust_rules_failing{instance="n1"}
        values: 0x9 2x19 0x10
      - series: evermind_trust_rules_failing{instance="n2"}
        values: 0x12 2x3 0x23
    alert_rule_test:
      - eval_time: 14m
        alertname: EvermindIssuerDown
      - eval_time: 15m
        alertname: EvermindIssuerDown
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: n1 cannot fetch the signing keys of a token issuer}
      - eval_time: 30m
        alertname: EvermindIssuerDown

  # A backup of n1 fails after 10 min, and the next one succeeds after 30 min.
  - interval: 1m
    input_series:
      - series: evermind_backup_failing{instance="n1"}
        values: 0x9 1x19 0x10
      - series: evermind_backup_failing{instance="n2"}
        values: 0x40
    alert_rule_test:
      - eval_time: 14m
        alertname: EvermindBackupFailed
      - eval_time: 15m
        alertname: EvermindBackupFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: n1 cannot save or list backups}
      - eval_time: 30m
        alertname: EvermindBackupFailed

  # The disk of n1 stalls from 1 min to 3 min. The disk of n2 stalls for one scrape.
  - interval: 15s
    input_series:
      - series: evermind_disk_stalled{instance="n1"}
        values: 0x3 1x8 0x10
      - series: evermind_disk_stalled{instance="n2"}
        values: 0x7 1 0x14
    alert_rule_test:
      - eval_time: 2m
        alertname: EvermindDiskStalled
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1}
            exp_annotations: {summary: The disk of n1 is stalled}
      - eval_time: 4m
        alertname: EvermindDiskStalled

  # Both clusters have late heartbeats and stalled writes. In b, the network is not the cause.
  - interval: 15s
    input_series:
      - series: evermind_peer_round_trip_seconds{job="a",instance="a1",peer="2"}
        values: 0.21x20
      - series: evermind_heartbeat_interval_seconds{job="a",instance="a1"}
        values: 0.175x20
      - series: evermind_writes_stalled{job="a",instance="a1"}
        values: 1x20
      - series: evermind_peer_round_trip_seconds{job="b",instance="b1",peer="2"}
        values: 0.21x20
      - series: evermind_heartbeat_interval_seconds{job="b",instance="b1"}
        values: 0.175x20
      - series: evermind_writes_stalled{job="b",instance="b1"}
        values: 1x20
      - series: evermind_scheduling_delay_seconds{job="a",instance="a1"}
        values: 0.001x20
      - series: evermind_scheduling_delay_seconds{job="b",instance="b1"}
        values: 0.08x20
      - series: evermind_disk_stalled{job="b",instance="b1"}
        values: 1x20
      - series: evermind_disk_sync_seconds_sum{job="b",instance="b1"}
        values: 0+8x20
      - series: evermind_disk_sync_seconds_count{job="b",instance="b1"}
        values: 0+10x20
      - series: evermind_disk_free_bytes{job="b",instance="b1"}
        values: 3145728x20
    alert_rule_test:
      - eval_time: 3m
        alertname: EvermindSlowLink
        exp_alerts:
          - exp_labels: {severity: warning, job: a, instance: a1, peer: "2"}
            exp_annotations: {summary: "The link between a1 and node 2 is slow or loses packets"}
      - eval_time: 3m
        alertname: EvermindWritesStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: a, instance: a1}
            exp_annotations: {summary: "Heartbeats arrive, but the writes of a1 do not commit; check the MTU and the bandwidth"}
      - eval_time: 3m
        alertname: EvermindCpuStarved
        exp_alerts:
          - exp_labels: {severity: warning, job: b, instance: b1}
            exp_annotations: {summary: "b1 waits 80ms for the CPU"}
      - eval_time: 3m
        alertname: EvermindVerySlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, job: b, instance: b1}
            exp_annotations: {summary: "The disk of b1 takes 800ms for an average sync"}
      - eval_time: 3m
        alertname: EvermindDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: critical, job: b, instance: b1}
            exp_annotations: {summary: "The disk of b1 has only 3MiB free"}

  # Without thresholds, a job may go 25 h without a success, and hold its lock for 6 h.
  - interval: 4m
    input_series:
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="nightly"}
        values: 3600x420
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="nightly"}
        values: 1x420
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="nightly"}
        values: 0+240x420
    alert_rule_test:
      - eval_time: 6h
        alertname: EvermindJobHeldTooLong
      - eval_time: 6h8m
        alertname: EvermindJobHeldTooLong
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: nightly}
            exp_annotations: {summary: The job nightly of t has held its lock for 6h 8m 0s}
      - eval_time: 26h
        alertname: EvermindJobOverdue
      - eval_time: 26h8m
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: nightly}
            exp_annotations: {summary: The job nightly of t has not succeeded for 1d 1h 8m 0s}

  # The cluster's threshold is 10 min. `weekly` has its own, `retired` gets Inf at 20 min, `new` has
  # never succeeded, and `future` has a success from a wrong clock. `recovers` succeeds at 20 min.
  - interval: 1m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind"}
        values: 600x30
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="weekly"}
        values: 691200x30
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="retired"}
        values: _x20 Inf Inf Inf Inf Inf Inf
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="weekly"}
        values: 60x30
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="weekly"}
        values: 1x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="weekly"}
        values: 0x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="retired"}
        values: 60x30
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="retired"}
        values: 1x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="retired"}
        values: 0x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="new"}
        values: 0x30
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="new"}
        values: 300x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="new"}
        values: 0x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="future"}
        values: 4680x30
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="future"}
        values: 1x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="future"}
        values: 0x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="recovers"}
        values: 60x19 1200x10
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="recovers"}
        values: 1x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="recovers"}
        values: 0x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind-2",instance="n1",tenant="t",key="elsewhere"}
        values: 60x30
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind-2",instance="n1",tenant="t",key="elsewhere"}
        values: 1x30
      - series: evermind_job_held_seconds{job="evermind-2",instance="n1",tenant="t",key="elsewhere"}
        values: 0x30
    alert_rule_test:
      - eval_time: 17m
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: retired}
            exp_annotations: {summary: The job retired of t has not succeeded for 16m 0s}
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: recovers}
            exp_annotations: {summary: The job recovers of t has not succeeded for 16m 0s}
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: future}
            exp_annotations: {summary: The job future of t has not succeeded for 1h 1m 0s}
      - eval_time: 22m
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: new}
            exp_annotations: {summary: The job new of t has not succeeded for 17m 0s}
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: future}
            exp_annotations: {summary: The job future of t has not succeeded for 56m 0s}

  # The only node exports nothing from 10 to 14 min. No alert ends, and no alert begins.
  - interval: 1m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="stuck"}
        values: 120x30
      - series: evermind:job_max_held_seconds{job="evermind",tenant="t",key="stuck"}
        values: 60x30
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="healthy"}
        values: 3600x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="stuck"}
        values: 60x9 stale _x3 60x10
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="stuck"}
        values: 1x9 stale _x3 1x10
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="stuck"}
        values: 0+60x9 stale _x3 840+60x10
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="healthy"}
        values: 60x9 stale _x3 60x10
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="healthy"}
        values: 1x9 stale _x3 1x10
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="healthy"}
        values: 0x9 stale _x3 0x10
    alert_rule_test:
      - eval_time: 13m30s
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: stuck}
            exp_annotations: {summary: The job stuck of t has not succeeded for 12m 30s}
      - eval_time: 13m30s
        alertname: EvermindJobHeldTooLong
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: stuck}
            exp_annotations: {summary: The job stuck of t has held its lock for 9m 0s}
      - eval_time: 13m30s
        alertname: EvermindJobMissing
      - eval_time: 15m
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: stuck}
            exp_annotations: {summary: The job stuck of t has not succeeded for 14m 0s}
      - eval_time: 15m
        alertname: EvermindJobHeldTooLong
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: stuck}
            exp_annotations: {summary: The job stuck of t has held its lock for 15m 0s}

  # One node lacks the success, because its history is incomplete.
  - interval: 1m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="nightly"}
        values: 600x20
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="nightly"}
        values: 0+60x20
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="nightly"}
        values: 1x20
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="nightly"}
        values: 0x20
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n2",tenant="t",key="nightly"}
        values: 0x20
      - series: evermind_job_first_seen_timestamp_seconds{job="evermind",instance="n2",tenant="t",key="nightly"}
        values: 1x20
      - series: evermind_job_held_seconds{job="evermind",instance="n2",tenant="t",key="nightly"}
        values: 0x20
    alert_rule_test:
      - eval_time: 18m
        alertname: EvermindJobOverdue

  # A job with a threshold has never run. The cluster is down from 10 min on.
  - interval: 1m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind"}
        values: 600x20
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="typo"}
        values: 600x20
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="retired"}
        values: Inf Inf Inf Inf Inf Inf
      - series: evermind_has_leader{job="evermind",instance="n1"}
        values: 1x9 stale
      - series: up{job="evermind",instance="n1"}
        values: 1x9 0x10
      - series: evermind_jobs_omitted{job="evermind",instance="n1",tenant="t",prefix="cron/"}
        values: 7x9
      - series: evermind_jobs_omitted{job="evermind",instance="n1",tenant="t",prefix="ci/"}
        values: 0x9
    alert_rule_test:
      - eval_time: 5m
        alertname: EvermindJobMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: typo}
            exp_annotations: {summary: "The job typo of t has no metrics"}
      - eval_time: 18m
        alertname: EvermindJobMissing
      - eval_time: 5m
        alertname: EvermindJobsOmitted
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, prefix: cron/}
            exp_annotations: {summary: 7 locks under cron/ of t are not monitored}

  # A restore after 20 min ends the series of all jobs. `back` runs again, and `retired` has Inf, as
  # have all jobs of the second cluster.
  - interval: 4m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="retired"}
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
      - series: evermind:job_max_age_seconds{job="evermind-2"}
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="gone"}
        values: 0x5 stale
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="retired"}
        values: 0x5 stale
      - series: evermind_job_held_seconds{job="evermind-2",instance="n1",tenant="t",key="gone"}
        values: 0x5 stale
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="back"}
        values: 0x5 stale _ 0x420
      - series: evermind_jobs_exported{job="evermind",instance="n1",tenant="t",prefix="cron/"}
        values: 3x5 0 0 1x420
      - series: evermind_jobs_exported{job="evermind",instance="n1",tenant="t",prefix="corn/"}
        values: 0x420
    alert_rule_test:
      - eval_time: 40m
        alertname: EvermindJobMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: gone}
            exp_annotations: {summary: The job gone of t has no metrics}
      - eval_time: 27h
        alertname: EvermindJobMissing
      - eval_time: 24h
        alertname: EvermindJobPrefixEmpty
      - eval_time: 26h
        alertname: EvermindJobPrefixEmpty
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, prefix: corn/}
            exp_annotations: {summary: No job has run under the monitored prefix corn/ of t}

  # n1 refuses one script at 5 min. n2 refused some long ago, and restarts.
  - interval: 1m
    input_series:
      - series: evermind_redis_refused_scripts_total{job="evermind",instance="n1"}
        values: 0x4 1x25
      - series: evermind_redis_refused_scripts_total{job="evermind",instance="n2"}
        values: 7x4 0x25
    alert_rule_test:
      - eval_time: 4m
        alertname: EvermindRedisScriptRefused
      - eval_time: 6m
        alertname: EvermindRedisScriptRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, instance: n1}
            exp_annotations: {summary: n1 has refused a Lua script of a Redis client}
      - eval_time: 25m
        alertname: EvermindRedisScriptRefused

  # A freeze is 24 hours old at 10 min, and is removed at 21 min. n2 is cut off, and still has it.
  - interval: 1m
    input_series:
      - series: evermind_indefinite_freeze_age_seconds{job="evermind",instance="n1"}
        values: 85800+60x20 0x9
      - series: evermind_indefinite_freeze_age_seconds{job="evermind",instance="n2"}
        values: 85800+60x30
      - series: evermind_has_leader{job="evermind",instance="n1"}
        values: 1x30
      - series: evermind_has_leader{job="evermind",instance="n2"}
        values: 0x30
    alert_rule_test:
      - eval_time: 10m
        alertname: EvermindFreezeForgotten
      - eval_time: 20m
        alertname: EvermindFreezeForgotten
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind}
            exp_annotations: {summary: A freeze without an end has been in force for 1d 0h 10m 0s}
      - eval_time: 25m
        alertname: EvermindFreezeForgotten

  # An operator ends the hold-off at 11 min. n2 is cut off, and still has it.
  - interval: 1m
    input_series:
      - series: evermind_hold_off_seconds{job="evermind",instance="n1"}
        values: 86400-60x10 0x9
      - series: evermind_hold_off_seconds{job="evermind",instance="n2"}
        values: 86400-60x20
      - series: evermind_has_leader{job="evermind",instance="n1"}
        values: 1x20
      - series: evermind_has_leader{job="evermind",instance="n2"}
        values: 0x20
    alert_rule_test:
      - eval_time: 4m
        alertname: EvermindHoldOff
      - eval_time: 10m
        alertname: EvermindHoldOff
        exp_alerts:
          - exp_labels: {severity: critical, job: evermind}
            exp_annotations: {summary: The restored cluster grants no locks for another 23h 50m 0s}
      - eval_time: 12m
        alertname: EvermindHoldOff

  # A job fails at 5 min, and succeeds at 20 min. Its node exports nothing from 10 to 14 min, and n2
  # misses the success. `first` has never succeeded, and `silent` has never reported an outcome.
  - interval: 1m
    input_series:
      - series: evermind_job_last_failure_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="report"}
        values: 0x4 300x4 stale _x3 300x16
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="report"}
        values: 60x9 stale _x3 60x5 1200x10
      - series: evermind_job_last_failure_timestamp_seconds{job="evermind",instance="n2",tenant="t",key="report"}
        values: _x16 300x14
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n2",tenant="t",key="report"}
        values: _x16 60x14
      - series: evermind_job_last_failure_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="first"}
        values: 0x4 300x25
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="first"}
        values: 0x30
      - series: evermind_job_last_failure_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="silent"}
        values: 0x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="silent"}
        values: 0x30
    alert_rule_test:
      - eval_time: 4m
        alertname: EvermindJobFailed
      - eval_time: 5m
        alertname: EvermindJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: report}
            exp_annotations: {summary: "The job report of t has failed; evermind lock history --failed shows why"}
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: first}
            exp_annotations: {summary: "The job first of t has failed; evermind lock history --failed shows why"}
      - eval_time: 13m30s
        alertname: EvermindJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: report}
            exp_annotations: {summary: "The job report of t has failed; evermind lock history --failed shows why"}
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: first}
            exp_annotations: {summary: "The job first of t has failed; evermind lock history --failed shows why"}
      - eval_time: 20m
        alertname: EvermindJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: first}
            exp_annotations: {summary: "The job first of t has failed; evermind lock history --failed shows why"}

  # Two jobs fail at 1 min. One is retired. The other is in a cluster whose jobs have no schedule.
  - interval: 1m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind",tenant="t",key="retired"}
        values: Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3
      - series: evermind:job_max_age_seconds{job="evermind-2"}
        values: Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3 Inf _x3
      - series: evermind_job_last_failure_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="retired"}
        values: 60x65
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="retired"}
        values: 0x65
      - series: evermind_job_last_failure_timestamp_seconds{job="evermind-2",instance="n1",tenant="t",key="deploy"}
        values: 60x65
      - series: evermind_job_last_success_timestamp_seconds{job="evermind-2",instance="n1",tenant="t",key="deploy"}
        values: 0x65
    alert_rule_test:
      - eval_time: 60m
        alertname: EvermindJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: retired}
            exp_annotations: {summary: "The job retired of t has failed; evermind lock history --failed shows why"}
          - exp_labels: {severity: warning, job: evermind-2, tenant: t, key: deploy}
            exp_annotations: {summary: "The job deploy of t has failed; evermind lock history --failed shows why"}
      - eval_time: 62m
        alertname: EvermindJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind-2, tenant: t, key: deploy}
            exp_annotations: {summary: "The job deploy of t has failed; evermind lock history --failed shows why"}

  # A wait times out after 4 min. n2 is cut off, and still has it. The second cluster allows 10 min.
  - interval: 1m
    input_series:
      - series: evermind_longest_wait_seconds{job="evermind",instance="n1"}
        values: 0+60x4 240x4 0x5
      - series: evermind_has_leader{job="evermind",instance="n1"}
        values: 1x15
      - series: evermind_longest_wait_seconds{job="evermind",instance="n2"}
        values: 0+60x15
      - series: evermind_has_leader{job="evermind",instance="n2"}
        values: 1 0x14
      - series: evermind_longest_wait_seconds{job="evermind-2",instance="m1"}
        values: 0+60x15
      - series: evermind_has_leader{job="evermind-2",instance="m1"}
        values: 1x15
      - series: evermind:max_wait_seconds{job="evermind-2"}
        values: 600x15
    alert_rule_test:
      - eval_time: 2m
        alertname: EvermindLongWait
      - eval_time: 3m
        alertname: EvermindLongWait
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind}
            exp_annotations: {summary: "A request has waited 3m 0s for a lock; evermind doctor names the lock"}
      - eval_time: 9m
        alertname: EvermindLongWait
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind}
            exp_annotations: {summary: "A request has waited 4m 0s for a lock; evermind doctor names the lock"}
      - eval_time: 11m
        alertname: EvermindLongWait
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind-2}
            exp_annotations: {summary: "A request has waited 11m 0s for a lock; evermind doctor names the lock"}

  # At 5 min, a key has 7 days left. Only n1 knows it, and restarts from 10 to 14 min. The key is
  # deleted at 20 min. A licence expires at 2 min while it is in use, and is renewed at 10 min.
  - interval: 1m
    input_series:
      - series: evermind_api_key_expiry_timestamp_seconds{job="evermind",instance="n1"}
        values: 605100.5x9 stale _x3 605100.5x5 stale
      - series: evermind_api_key_expiry_timestamp_seconds{job="evermind",instance="n2"}
        values: 9000000x30
      - series: evermind_licence_expiry_timestamp_seconds{job="evermind",instance="n1"}
        values: 120x9 9000000x20
      - series: evermind_licence_expiry_timestamp_seconds{job="evermind",instance="n2"}
        values: 121x9 9000000x20
    alert_rule_test:
      - eval_time: 4m
        alertname: EvermindApiKeyExpires
      - eval_time: 6m
        alertname: EvermindApiKeyExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind}
            exp_annotations: {summary: "An API key in use is valid only until 1970-01-08 00:05:00 +0000 UTC; evermind doctor names the key"}
      - eval_time: 13m30s
        alertname: EvermindApiKeyExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind}
            exp_annotations: {summary: "An API key in use is valid only until 1970-01-08 00:05:00 +0000 UTC; evermind doctor names the key"}
      - eval_time: 25m
        alertname: EvermindApiKeyExpires
      - eval_time: 9m
        alertname: EvermindLicenceExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind}
            exp_annotations: {summary: "A licence in use is valid only until 1970-01-01 00:02:00 +0000 UTC; evermind doctor names the licence"}
      - eval_time: 10m
        alertname: EvermindLicenceExpires

  # Two jobs stop running. One is frozen until 20 min.
  - interval: 1m
    input_series:
      - series: evermind:job_max_age_seconds{job="evermind"}
        values: 300x30
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="frozen"}
        values: 60x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="frozen"}
        values: 0x30
      - series: evermind_job_frozen{job="evermind",instance="n1",tenant="t",key="frozen"}
        values: 1x19 0x10
      - series: evermind_job_last_success_timestamp_seconds{job="evermind",instance="n1",tenant="t",key="other"}
        values: 60x30
      - series: evermind_job_held_seconds{job="evermind",instance="n1",tenant="t",key="other"}
        values: 0x30
      - series: evermind_job_frozen{job="evermind",instance="n1",tenant="t",key="other"}
        values: 0x30
    alert_rule_test:
      - eval_time: 19m
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: other}
            exp_annotations: {summary: The job other of t has not succeeded for 18m 0s}
      - eval_time: 24m
        alertname: EvermindJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: other}
            exp_annotations: {summary: The job other of t has not succeeded for 23m 0s}
          - exp_labels: {severity: warning, job: evermind, tenant: t, key: frozen}
            exp_annotations: {summary: The job frozen of t has not succeeded for 23m 0s}
