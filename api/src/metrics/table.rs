//! Every metric, with its meaning. docs/metrics.md, the dashboard and the responses are made from this table.

/// How the values of a metric relate to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Only rises, from 0 at the start of the node. Its name in Prometheus ends in `_total`.
    Counter,
    Gauge,
    Histogram,
}

/// A metric.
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
    HAS_LEADER = "evermind_has_leader" Gauge [] "1 if this node knows a leader and can serve lock requests",
    IS_LEADER = "evermind_is_leader" Gauge [] "1 if this node leads",
    LEADER_CHANGES = "evermind_leader_changes" Counter [] "How often this node has got another leader",
    TERM = "evermind_raft_term" Gauge [] "The current Raft term",
    APPLIED_INDEX = "evermind_raft_applied_index" Gauge [] "The last log entry that this node has applied",
    VOTERS = "evermind_voters" Gauge [] "The nodes that vote",
    FAILURE_TOLERANCE = "evermind_failure_tolerance" Gauge [] "How many more voters can fail before the cluster stops; only the leader has it",
    REPLICATION_LAG = "evermind_replication_lag_entries" Gauge ["peer"] "The log entries that a node lacks; only the leader has it",
    LAST_CONTACT = "evermind_peer_last_contact_seconds" Gauge ["peer"] "The time since a node last answered the leader; only the leader has it",
    GRANTS = "evermind_grants" Counter [] "Locks that were granted, counted by the leader",
    LEASES_ENDED = "evermind_leases_ended" Counter ["how"] "Grants that have ended, counted by the leader: released, expired (its client was too slow or has failed), or forced",
    LEASES = "evermind_leases" Gauge [] "Locks and permits that are held",
    WAITERS = "evermind_waiters" Gauge [] "Requests in the queues of locks",
    LIMIT_USAGE = "evermind_limit_usage_ratio" Gauge ["limit"] "How much of a bound of the cluster is used, from 0 to 1",
    LOCK_WAIT = "evermind_lock_wait_seconds" Histogram [] "How long clients of this node waited for the locks that they got",
    REQUESTS = "evermind_http_requests" Counter ["operation", "outcome"] "HTTP requests, by outcome: ok, disconnected, or the code of the failure",
    REQUEST_DURATION = "evermind_http_request_duration_seconds" Histogram ["operation"] "The time to a successful response. Acquires that waited for their lock are left out",
    DISK_SYNC = "evermind_disk_sync_seconds" Histogram [] "How long the disk took to make writes durable; each change of a lock waits for it",
    DISK_STALLED = "evermind_disk_stalled" Gauge [] "1 if a write to the data directory has been pending for 3 s or longer; the node then is not ready and does not lead",
    DISK_FREE = "evermind_disk_free_bytes" Gauge [] "The free space of the file system with the data",
    CERTIFICATE_EXPIRY = "evermind_tls_certificate_expiry_timestamp_seconds" Gauge [] "Earliest expiry in the TLS certificate chain of this node, including its CA, in seconds since 1970",
    BACKUP_LAST = "evermind_backup_last_success_timestamp_seconds" Gauge [] "When this node last saved a regular backup (until then, when their directory was made), in seconds since 1970",
    BACKUP_INTERVAL = "evermind_backup_interval_seconds" Gauge [] "The time between two regular backups",
    BACKUP_FAILURES = "evermind_backup_failures" Counter [] "Scheduled backups that failed or timed out",
    BUILD_INFO = "evermind_build_info" Gauge ["version", "level"] "1; the labels say which program runs, and what the log may contain",
    CPU = "process_cpu_seconds" Counter [] "The CPU time of this process",
    MEMORY = "process_resident_memory_bytes" Gauge [] "The memory that this process uses",
    OPEN_FILES = "process_open_fds" Gauge [] "The open files and connections",
    OPEN_FILES_MAX = "process_max_fds" Gauge [] "The open files and connections that the system allows",
}
