//! The rows of the table.

use serde::Serialize;

/// A row of the table: a server configuration and one kind of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// Evermind as its own clients use it: numbered operations, sent to the leader
    Evermind,
    /// Evermind without numbered operations
    EvermindRaw,
    /// Evermind through one Rust client at a follower, which all callers share
    EvermindShared,
    /// Evermind through one shared Rust client that does not batch
    EvermindUnbatched,
    /// The baseline: one group commit and two followers that sync; no consensus, no locks
    Limit,
    /// etcd over gRPC: a lease granted in advance, then a transaction and a delete
    Etcd,
    /// etcd over its JSON gateway
    EtcdHttp,
    /// `ZooKeeper`: an ephemeral node is created and deleted
    Zookeeper,
    /// `ZooKeeper` with `forceSync=no`: not durable
    ZookeeperNosync,
    /// Consul: a key is acquired and released with a session; --consul names its binary
    Consul,
    /// Redlock on three Redis, `appendfsync always`
    Redlock,
    /// Redlock, `appendfsync always`, all callers on one connection to each Redis
    RedlockShared,
    /// Redlock with `appendfsync everysec`: not durable
    RedlockEverysec,
    /// Redlock without persistence: not durable
    RedlockMemory,
    /// Advisory locks of one `PostgreSQL` server: not durable, not replicated
    Postgres,
}

impl Kind {
    /// All rows in the order of the table.
    pub(crate) const ALL: [Self; 15] = [
        Self::Evermind,
        Self::EvermindRaw,
        Self::EvermindShared,
        Self::EvermindUnbatched,
        Self::Limit,
        Self::Etcd,
        Self::EtcdHttp,
        Self::Zookeeper,
        Self::ZookeeperNosync,
        Self::Consul,
        Self::Redlock,
        Self::RedlockShared,
        Self::RedlockEverysec,
        Self::RedlockMemory,
        Self::Postgres,
    ];

    /// Returns the name for `--only`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Evermind => "evermind",
            Self::EvermindRaw => "evermind-raw",
            Self::EvermindShared => "evermind-shared",
            Self::EvermindUnbatched => "evermind-unbatched",
            Self::Limit => "limit",
            Self::Etcd => "etcd",
            Self::EtcdHttp => "etcd-http",
            Self::Zookeeper => "zookeeper",
            Self::ZookeeperNosync => "zookeeper-nosync",
            Self::Consul => "consul",
            Self::Redlock => "redlock",
            Self::RedlockShared => "redlock-shared",
            Self::RedlockEverysec => "redlock-everysec",
            Self::RedlockMemory => "redlock-memory",
            Self::Postgres => "postgres",
        }
    }

    /// Returns the name in the table.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Evermind => "Evermind",
            Self::EvermindRaw => "Evermind, not once-only",
            Self::EvermindShared => "Evermind, one shared Rust client",
            Self::EvermindUnbatched => "Evermind, one shared Rust client, unbatched",
            Self::Limit => "the bare limit (no consensus, no locks)",
            Self::Etcd => "etcd, gRPC",
            Self::EtcdHttp => "etcd, HTTP/JSON",
            Self::Zookeeper => "ZooKeeper",
            Self::ZookeeperNosync => "ZooKeeper, forceSync=no (not durable)",
            Self::Consul => "Consul",
            Self::Redlock => "Redlock, appendfsync always",
            Self::RedlockShared => "Redlock, appendfsync always, one shared client",
            Self::RedlockEverysec => "Redlock, everysec (not durable)",
            Self::RedlockMemory => "Redlock, no persistence (not durable)",
            Self::Postgres => "PostgreSQL, one server (not durable)",
        }
    }

    /// Returns the row that identifies the server configuration. Rows that differ only in their
    /// clients share them.
    pub(crate) fn servers(self) -> Self {
        match self {
            Self::EvermindRaw | Self::EvermindShared | Self::EvermindUnbatched => Self::Evermind,
            Self::RedlockShared => Self::Redlock,
            Self::EtcdHttp => Self::Etcd,
            own => own,
        }
    }

    /// Returns `true` if acknowledged writes survive a power cut.
    pub(crate) fn is_durable(self) -> bool {
        !matches!(
            self,
            Self::ZookeeperNosync | Self::RedlockEverysec | Self::RedlockMemory | Self::Postgres
        )
    }

    /// Returns `true` for lock services other than Evermind.
    pub(crate) fn is_other_system(self) -> bool {
        !matches!(self.servers(), Self::Evermind | Self::Limit)
    }

    /// Returns `true` if the servers compile their code while they run.
    pub(crate) fn is_java(self) -> bool {
        matches!(self, Self::Zookeeper | Self::ZookeeperNosync)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum as _;

    #[test]
    fn every_row_is_in_the_table_under_its_name() {
        assert_eq!(Kind::value_variants(), Kind::ALL);
        for kind in Kind::ALL {
            let value = kind.to_possible_value().expect("none is hidden");
            assert_eq!(value.get_name(), kind.name());
            assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
            assert_eq!(kind.title().contains("not durable"), !kind.is_durable());
            assert_eq!(kind.servers().servers(), kind.servers());
        }
    }
}
