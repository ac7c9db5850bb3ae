//! The definition of every metric. docs/reference/metrics.md, the dashboard and `/metrics` are generated from
//! this table.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A counter that starts at 0 when the node starts. The exported name ends in `_total`.
    Counter,
    Gauge,
    Histogram,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) labels: &'static [&'static str],
    pub(crate) help: &'static str,
}

macro_rules! metrics {
    ($($id:ident = $name:literal $kind:ident [$($label:literal),*] $help:literal,)*) => {
        $(pub(crate) const $id: Metric = Metric {
            name: $name,
            kind: Kind::$kind,
            labels: &[$($label),*],
            help: $help,
        };)*

        #[cfg(test)]
        pub(crate) const ALL: &[Metric] = &[$($id,)*];
    };
}

metrics! {
    HAS_LEADER = "evermind_has_leader" Gauge [] "1 if this node has a leader and can serve lock requests",
    IS_LEADER = "evermind_is_leader" Gauge [] "1 if this node is the leader",
    FAILOVERS = "evermind_failovers" Counter [] "Leader changes seen by this node, other than leadership transfers",
    TERM = "evermind_raft_term" Gauge [] "The current Raft term",
    APPLIED_INDEX = "evermind_raft_applied_index" Gauge [] "Index of the last log entry that this node has applied",
    VOTERS = "evermind_voters" Gauge [] "Number of voting members",
    FAILURE_TOLERANCE = "evermind_failure_tolerance" Gauge [] "Number of additional voters that can fail without losing quorum; reported only by the leader",
    REPLICATION_LAG = "evermind_replication_lag_entries" Gauge ["peer"] "Number of log entries that a member is behind the leader; reported only by the leader",
    REPLICATION_LAG_TIME = "evermind_replication_lag_seconds" Gauge ["peer"] "Age of the oldest log entry that a member lacks; reported only by the leader",
    ROUND_TRIP = "evermind_peer_round_trip_seconds" Gauge ["peer"] "95th percentile of the round-trip times of the last 128 heartbeats to a member; reported only by the leader",
    HEARTBEAT_INTERVAL = "evermind_heartbeat_interval_seconds" Gauge [] "Time between two heartbeats, which depends on the election timeout",
    WRITES_STALLED = "evermind_writes_stalled" Gauge [] "1 if this node's writes do not commit within 5 s although it had a leader; the node is then not ready",
    SCHEDULING_DELAY = "evermind_scheduling_delay_seconds" Gauge [] "Median time by which this node's timers were late in the last 13 s; it grows if the node gets too little CPU time",
    LAST_CONTACT = "evermind_peer_last_contact_seconds" Gauge ["peer"] "Time since a member last responded to the leader; reported only by the leader",
    GRANTS = "evermind_grants" Counter [] "Locks granted, counted by the leader",
    LEASES_ENDED = "evermind_leases_ended" Counter ["how"] "Grants that were released, expired (not extended in time) or force-released, counted by the leader",
    ACCEPTED_RELEASES = "evermind_accepted_releases" Counter [] "Releases that this node accepted before their commit",
    LEASES = "evermind_leases" Gauge [] "Number of locks and permits currently held",
    WAITERS = "evermind_waiters" Gauge [] "Number of acquires waiting in lock queues",
    LONGEST_WAIT = "evermind_longest_wait_seconds" Gauge [] "Longest wait that is in progress or has ended in the last 5 minutes, without standbys and the time in a freeze; 0 if none has lasted 10 s",
    KEY_EXPIRY = "evermind_api_key_expiry_timestamp_seconds" Gauge [] "Earliest expiry among the API keys that were used in the last 8 days, as Unix time; a key counts until a day after its expiry",
    LICENCE_EXPIRY = "evermind_licence_expiry_timestamp_seconds" Gauge [] "Earliest expiry among the licences that were used in the last 8 days, as Unix time; a licence counts until a day after its expiry",
    FREEZES = "evermind_freezes" Gauge [] "Number of freezes in force",
    HOLD_OFF = "evermind_hold_off_seconds" Gauge [] "Time until a restored cluster grants locks; 0 at all other times",
    FREEZE_AGE = "evermind_indefinite_freeze_age_seconds" Gauge [] "Age of the oldest freeze that has no end; 0 if there is none",
    DEADLOCKS = "evermind_deadlocks" Gauge [] "Number of groups of sessions that wait for each other's locks",
    DEADLOCK_SEARCHES_INCOMPLETE = "evermind_deadlock_searches_incomplete" Gauge [] "Number of tenants with too many waits for a complete search, whose deadlocks may be missing from the count",
    LIMIT_USAGE = "evermind_limit_usage_ratio" Gauge ["limit"] "Used fraction of a cluster-wide limit, or of this node's connections for lock clients, from 0 to 1",
    LOCK_WAIT = "evermind_lock_wait_seconds" Histogram [] "Wait time of the acquires granted through this node",
    REQUESTS = "evermind_http_requests" Counter ["operation", "outcome"] "HTTP requests, the operations of batches and Redis lock commands, by outcome: ok, queued, disconnected, or the error code",
    REQUEST_DURATION = "evermind_http_request_duration_seconds" Histogram ["operation"] "Latency of successful requests, excluding acquires that waited for their lock",
    REFUSED_SCRIPTS = "evermind_redis_refused_scripts" Counter [] "Lua scripts that the Redis listener refused because they do not compile, use an unavailable global or command, or exceed a limit",
    FAILING_RULES = "evermind_trust_rules_failing" Gauge [] "Trust rules whose signing keys this node could not fetch at its last attempt; keys that it already has stay in use",
    DISK_SYNC = "evermind_disk_sync_seconds" Histogram [] "Latency of disk syncs; every lock operation waits for one",
    DISK_STALLED = "evermind_disk_stalled" Gauge [] "1 if a write or a read in the data directory has been pending for 3 s or longer, or if the node lacks the space to help a peer",
    DISK_FREE = "evermind_disk_free_bytes" Gauge [] "Free space on the file system of the data directory",
    CERTIFICATE_EXPIRY = "evermind_tls_certificate_expiry_timestamp_seconds" Gauge [] "Earliest expiry in the TLS certificate chain of this node, including its CA, as Unix time",
    BACKUP_LAST = "evermind_backup_last_success_timestamp_seconds" Gauge [] "Unix time of the newest scheduled backup that this node has saved or found; before the first backup, the creation time of the backup directory, or the node's start for a bucket",
    BACKUP_INTERVAL = "evermind_backup_interval_seconds" Gauge [] "Interval between scheduled backups",
    BACKUP_FAILURES = "evermind_backup_failures" Counter [] "Scheduled backups, and scans of the backup directory or bucket, that failed or timed out",
    BACKUP_FAILING = "evermind_backup_failing" Gauge [] "1 if this node's last scheduled backup, or its last scan of the backup directory or bucket, failed or timed out",
    JOB_LAST_SUCCESS = "evermind_job_last_success_timestamp_seconds" Gauge ["tenant", "key"] "Unix time of the last release of a monitored job that reported a success; 0 if none is recorded",
    JOB_LAST_FAILURE = "evermind_job_last_failure_timestamp_seconds" Gauge ["tenant", "key"] "Unix time at which a monitored job or one of its stages last reported a failure, let its lease expire or was force-released; 0 if no failure is recorded",
    JOB_FIRST_SEEN = "evermind_job_first_seen_timestamp_seconds" Gauge ["tenant", "key"] "Unix time since which the history has known the lock of a monitored job",
    JOB_HELD = "evermind_job_held_seconds" Gauge ["tenant", "key"] "Time for which the oldest holder has held the lock of a monitored job; 0 if every holder has released it",
    JOB_WAITERS = "evermind_job_waiters" Gauge ["tenant", "key"] "Number of acquires that wait for the lock of a monitored job",
    JOB_FROZEN = "evermind_job_frozen" Gauge ["tenant", "key"] "1 if a freeze covers the lock of a monitored job",
    JOBS_EXPORTED = "evermind_jobs_exported" Gauge ["tenant", "prefix"] "Number of locks under a monitored prefix that have metrics; it stays 0 if the tenant or the prefix is mistyped",
    JOBS_OMITTED = "evermind_jobs_omitted" Gauge ["tenant", "prefix"] "Number of locks under a monitored prefix that have no metrics, because at most 1,000 jobs are exported",
    BUILD_INFO = "evermind_build_info" Gauge ["version", "cluster_version"] "Always 1; the labels are the binary's version and the cluster version",
    CPU = "process_cpu_seconds" Counter [] "User and system CPU time of this process",
    MEMORY = "process_resident_memory_bytes" Gauge [] "Resident memory of this process",
    OPEN_FILES = "process_open_fds" Gauge [] "Number of open file descriptors, including connections",
    OPEN_FILES_MAX = "process_max_fds" Gauge [] "Maximum number of open file descriptors",
}
