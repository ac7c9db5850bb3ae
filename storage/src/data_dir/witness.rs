//! What a node remembers of its peers' data directories, so that an older copy of one is noticed.
//!
//! A data directory can go back in time: a volume is restored, a virtual machine is reset. Its node has then
//! forgotten votes and entries on which the cluster relies. It cannot notice that itself. But each start of a node
//! has a number and a random number, and a peer that has met a start knows that a copy from before it is one.
//! Within one start the peer compares the entries that were on disk.

use std::collections::BTreeMap;
use std::path::Path;

use evermind_lock::command::NodeId;
use serde::{Deserialize, Serialize};

use super::error::DataDirError;
use super::small_file::SmallFile;
use crate::disk::Disk;
use crate::entry::LogIdRecord;

const FILE: SmallFile = SmallFile {
    name: "peers",
    magic: b"EVMPEER\x01",
    magic_unreleased: None,
};

/// What a node says about its data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DiskHistory {
    /// The random id of the directory.
    pub disk: u128,
    /// How often the directory has been started, including this time.
    pub incarnation: u64,
    /// The random number of this start.
    pub start: u128,
    /// The random number of the start before; 0 at the first.
    pub previous_start: u128,
    /// The newest entry that was in the log or a snapshot at this start.
    pub last: Option<LogIdRecord>,
}

/// A data directory is not the one that a peer knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contradiction {
    /// It is another directory.
    OtherDisk,
    /// It is an older copy.
    OlderCopy,
}

/// The last known start of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    disk: u128,
    incarnation: u64,
    start: u128,
    /// The newest committed entry that is on the peer's disk.
    synced: Option<LogIdRecord>,
}

/// What a node knows about the data directories of its peers. One record for each member.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Witness(BTreeMap<NodeId, Known>);

impl Witness {
    /// Reads what was saved in the data directory `dir`. Blocks.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, DataDirError> {
        Ok(FILE.read(disk, dir)?.unwrap_or_default())
    }

    /// Saves it durably. Blocks.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DataDirError> {
        FILE.write(disk, dir, self)
    }

    /// Compares what a peer says with what is known, and records it. Returns whether it is new.
    ///
    /// # Errors
    /// If the directory cannot be the one that was met before.
    pub fn meet(&mut self, node: NodeId, now: &DiskHistory) -> Result<bool, Contradiction> {
        let mut synced = None;
        if let Some(known) = self.0.get(&node) {
            if known.disk != now.disk {
                return Err(Contradiction::OtherDisk);
            }
            if known.start == now.start {
                return Ok(false);
            }
            let is_next = now.incarnation == known.incarnation + 1;
            let is_older = now.incarnation <= known.incarnation
                || (is_next && now.previous_start != known.start)
                || now.last < known.synced;
            if is_older {
                return Err(Contradiction::OlderCopy);
            }
            synced = known.synced;
        }
        let known = Known {
            disk: now.disk,
            incarnation: now.incarnation,
            start: now.start,
            synced,
        };
        self.0.insert(node, known);
        Ok(true)
    }

    /// Returns the random number of a peer's last known start, if `now` is another start of the same
    /// data directory.
    pub fn earlier_start(&self, node: NodeId, now: &DiskHistory) -> Option<u128> {
        let known = self.0.get(&node)?;
        (known.disk == now.disk && known.start != now.start).then_some(known.start)
    }

    /// Records that a committed entry is on a peer's disk. Returns whether that is new.
    pub fn synced(&mut self, node: NodeId, entry: LogIdRecord) -> bool {
        let Some(known) = self.0.get_mut(&node) else {
            return false;
        };
        let is_new = known.synced < Some(entry);
        if is_new {
            known.synced = Some(entry);
        }
        is_new
    }

    /// The number of peers that it remembers.
    pub fn peers(&self) -> usize {
        self.0.len()
    }

    /// Forgets a node that was removed. Returns whether it was known.
    pub fn forget(&mut self, node: NodeId) -> bool {
        self.0.remove(&node).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64) -> LogIdRecord {
        LogIdRecord { term: 1, index }
    }

    /// A directory after some starts. The random number of start `n` is `salt + n`.
    fn history(incarnation: u64, salt: u128, last: u64) -> DiskHistory {
        let start = salt + u128::from(incarnation);
        DiskHistory {
            disk: 7,
            incarnation,
            start,
            previous_start: start - 1,
            last: Some(entry(last)),
        }
    }

    #[test]
    fn a_node_that_restarts_is_the_same() {
        let mut witness = Witness::default();
        assert_eq!(witness.meet(2, &history(1, 0, 0)), Ok(true));
        assert_eq!(witness.meet(2, &history(1, 0, 0)), Ok(false));
        assert!(witness.synced(2, entry(9)));
        assert_eq!(witness.meet(2, &history(2, 0, 9)), Ok(true));
        // This node was down during the third start.
        assert_eq!(witness.meet(2, &history(4, 0, 12)), Ok(true));
    }

    #[test]
    fn an_older_copy_is_refused() {
        let older = Err(Contradiction::OlderCopy);
        let mut witness = Witness::default();
        assert_eq!(witness.meet(2, &history(5, 0, 20)), Ok(true));
        assert!(witness.synced(2, entry(30)));

        // It was made before start 4, 5, or at the same time as this node met start 5.
        let from = |copied: u64, last| DiskHistory {
            previous_start: u128::from(copied),
            ..history(copied + 1, 100, last)
        };
        assert_eq!(witness.meet(2, &from(3, 30)), older);
        assert_eq!(witness.meet(2, &from(4, 30)), older);
        assert_eq!(witness.meet(2, &from(5, 29)), older);
        // A copy from before start 5 that was started twice.
        let twice = DiskHistory {
            previous_start: 105,
            ..history(6, 200, 30)
        };
        assert_eq!(witness.meet(2, &twice), older);
        assert_eq!(witness.meet(2, &from(5, 30)), Ok(true));
    }

    #[test]
    fn another_disk_is_refused() {
        let mut witness = Witness::default();
        assert_eq!(witness.meet(2, &history(1, 0, 0)), Ok(true));
        let other = DiskHistory {
            disk: 8,
            ..history(2, 0, 0)
        };
        assert_eq!(witness.meet(2, &other), Err(Contradiction::OtherDisk));
        assert!(witness.forget(2));
        assert_eq!(witness.meet(2, &other), Ok(true));
    }
}
