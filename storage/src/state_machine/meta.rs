//! The log position of a checkpoint or snapshot.

use serde::{Deserialize, Serialize};

use crate::entry::{LogIdRecord, StoredMembershipRecord};
use crate::types::{LogId, SnapshotMeta, StoredMembership};

/// The last applied entry, membership and cluster time of a checkpoint or snapshot. Its encoding is
/// part of the disk and peer formats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateMeta {
    /// The newest applied entry; `None` for an empty table.
    pub last_applied: Option<LogIdRecord>,
    /// The cluster membership as of `last_applied`.
    pub membership: StoredMembershipRecord,
    /// The cluster time as of `last_applied`, in ms.
    pub cluster_ms: u64,
}

impl StateMeta {
    /// Returns the newest applied entry.
    pub fn last_applied(&self) -> Option<LogId> {
        self.last_applied.map(LogId::from)
    }

    /// Returns the cluster membership as of the newest applied entry.
    pub fn membership(&self) -> StoredMembership {
        self.membership.clone().into()
    }

    /// Returns the last applied entry and the membership as openraft's snapshot metadata.
    pub fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last_applied(),
            last_membership: self.membership(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;
    use crate::entry::MembershipRecord;

    #[test]
    fn the_bytes_of_this_version_never_change() {
        let meta = StateMeta {
            last_applied: Some(LogIdRecord { term: 3, index: 9 }),
            membership: StoredMembershipRecord {
                log_id: Some(LogIdRecord { term: 1, index: 2 }),
                membership: MembershipRecord {
                    configs: vec![[1, 2, 3].into()],
                    nodes: [1, 2, 3, 4].into(),
                },
            },
            cluster_ms: 200,
        };
        let bytes = [5, 1, 3, 9, 1, 1, 2, 1, 3, 1, 2, 3, 4, 1, 2, 3, 4, 200];
        assert_eq!(codec::encode(&meta), bytes);
        assert_eq!(codec::decode::<StateMeta>(&bytes).ok(), Some(meta));
    }
}
