//! The committed log: the order of all operations, merged from the logs of the nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use evermind_lock::command::{Command, NodeId};
use evermind_lock::table::{ApplyBudget, EntryContext};
use evermind_storage::codec;
use evermind_storage::disk::Disk;
use evermind_storage::entry::{EntryRecord, LogIdRecord, PayloadRecord};
use evermind_storage::log::LogOpenError;
use evermind_storage::log::archive::{self, LogEvent, LogRange};

use crate::check::Check;
use crate::spec::Model;
use crate::verdict::Violation;

/// The entries of one node's log, including purged ones whose segments were kept.
#[derive(Debug, Clone, Default)]
pub struct NodeLog {
    /// The node that the log was read from.
    pub node: NodeId,
    /// Kept encoded: there are many entries, and most are only compared.
    entries: BTreeMap<u64, Box<[u8]>>,
    /// The highest commit index that the node recorded.
    committed: Option<u64>,
    /// Indexes of entries that the node truncated after recording them as committed.
    lost: Vec<u64>,
    /// The index range that the segments cover.
    pub reach: LogRange,
}

/// Reads a log from its first segment to its last.
struct Follow {
    log: NodeLog,
    committed: Option<u64>,
}

impl Follow {
    fn said(&mut self, said: LogEvent) {
        match said {
            LogEvent::Entry(entry) => {
                let record = EntryRecord::from(&entry);
                let bytes = codec::encode(&record).into_boxed_slice();
                self.log.entries.insert(record.index, bytes);
            }
            LogEvent::Truncated(after) => {
                let end = after.map_or(0, |after| after.index + 1);
                let cut = self.log.entries.split_off(&end);
                let committed = self.committed;
                let known = cut
                    .into_keys()
                    .take_while(|index| committed.is_some_and(|committed| *index <= committed));
                self.log.lost.extend(known);
            }
            LogEvent::Purged(upto) => {
                self.purged(upto);
                self.committed = self.committed.max(Some(upto.index));
            }
            LogEvent::Committed(committed) => {
                self.committed = self.committed.max(Some(committed.index));
            }
        }
    }

    /// If the log has the purged entry, everything below it is committed. If not, a snapshot has
    /// replaced the log, and entries that were not known to be committed do not count.
    fn purged(&mut self, upto: LogIdRecord) {
        let own = self.log.entries.get(&upto.index);
        let is_own = own.is_some_and(|bytes| decode(bytes).is_ok_and(|e| e.term == upto.term));
        if !is_own {
            let sure_below = self.committed.map_or(0, |committed| committed + 1);
            let mut unsure = self.log.entries.split_off(&sure_below);
            // Entries after the snapshot follow from it, and stay in the log.
            let mut above = unsure.split_off(&(upto.index + 1));
            self.log.entries.append(&mut above);
        }
    }
}

fn decode(bytes: &[u8]) -> Result<EntryRecord, codec::CodecError> {
    codec::decode(bytes)
}

impl NodeLog {
    /// Reads a node's segments from `dirs`: its log directory and the archive of purged segments.
    /// Missing directories are skipped.
    ///
    /// # Errors
    /// If a segment cannot be read, or is missing between two others.
    pub fn read(node: NodeId, disk: &dyn Disk, dirs: &[&Path]) -> Result<Self, LogOpenError> {
        let mut paths: Vec<PathBuf> = Vec::new();
        for dir in dirs {
            if disk.exists(dir).unwrap_or(false) {
                paths.extend(archive::segments(disk, dir)?);
            }
        }
        let mut follow = Follow {
            log: NodeLog {
                node,
                ..NodeLog::default()
            },
            committed: None,
        };
        let reach = archive::read(disk, &paths, |said| follow.said(said))?;
        follow.log.reach = reach;
        follow.log.committed = follow.committed;
        Ok(follow.log)
    }

    /// Drops the entries above the node's commit index. Use it for a node that left the cluster and
    /// never learned whether those entries were committed.
    #[must_use]
    pub fn known_committed(mut self) -> Self {
        let end = self.committed.map_or(0, |committed| committed + 1);
        self.entries.split_off(&end);
        self
    }

    /// Creates a log from `entries`.
    pub fn of(node: NodeId, entries: impl IntoIterator<Item = EntryRecord>) -> Self {
        let encode = |entry: EntryRecord| (entry.index, codec::encode(&entry).into_boxed_slice());
        Self {
            node,
            entries: entries.into_iter().map(encode).collect(),
            ..Self::default()
        }
    }

    /// The index of the first entry, or `None` if the log is empty.
    pub fn first_index(&self) -> Option<u64> {
        self.entries.keys().next().copied()
    }

    /// The index of the last entry, or `None` if the log is empty.
    pub fn last_index(&self) -> Option<u64> {
        self.entries.keys().next_back().copied()
    }

    /// The entry at `index`, or `None` if it is missing or cannot be decoded.
    pub fn entry(&self, index: u64) -> Option<EntryRecord> {
        decode(self.entries.get(&index)?).ok()
    }
}

/// The committed entries of a cluster, from the first one on, without a gap.
#[derive(Debug, Clone, Default)]
pub struct Committed {
    first_index: u64,
    entries: Vec<Box<[u8]>>,
    apply_budget: ApplyBudget,
}

/// One committed entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedEntry {
    /// The entry's index and term, and its timestamp if it has a command.
    pub at: EntryContext,
    /// The command; `None` for blank and membership entries.
    pub command: Option<Command>,
}

impl CommittedEntry {
    /// Converts a stored log record.
    pub fn new(record: EntryRecord) -> Self {
        let (stamp, command) = match record.payload {
            PayloadRecord::Normal(proposal) => (
                Some(proposal.stamp),
                Some(Arc::unwrap_or_clone(proposal.command)),
            ),
            PayloadRecord::Blank | PayloadRecord::Membership(_) => (None, None),
        };
        Self {
            at: EntryContext {
                log_index: record.index,
                term: record.term,
                stamp,
            },
            command,
        }
    }
}

impl Committed {
    /// Sets the per-entry work budget that the cluster was configured with.
    #[must_use]
    pub fn with_budget(mut self, budget: ApplyBudget) -> Self {
        self.apply_budget = budget;
        self
    }

    /// The per-entry work budget of the cluster.
    pub fn apply_budget(&self) -> ApplyBudget {
        self.apply_budget
    }

    /// Creates an empty reference model with this log's work budget.
    pub fn model(&self) -> Model {
        let ApplyBudget { expire, command } = self.apply_budget;
        Model::new().with_budget(expire, command)
    }

    /// Merges the logs of the nodes. Up to `committed_index`, which every node has applied, each
    /// entry must be in at least one log, and equal in all logs that have it.
    ///
    /// # Errors [`Check::ReplicaAgreement`] with the first index that violates this.
    pub fn merge(logs: &[NodeLog], committed_index: u64) -> Result<Self, Violation> {
        for log in logs {
            if let Some(index) = log.lost.iter().find(|index| **index <= committed_index) {
                let what = format!(
                    "node {} removed entry {index} after recording it as committed",
                    log.node
                );
                return Err(Violation::new(Check::ReplicaAgreement, what));
            }
        }
        let first = logs.iter().filter_map(NodeLog::first_index).min();
        // The first entry of a new cluster has index 0 or 1: anything above is a gap.
        let first_index = match first {
            Some(first @ (0 | 1)) => first,
            Some(first) => {
                let what = format!("no log has the entries before index {first}");
                return Err(Violation::new(Check::ReplicaAgreement, what));
            }
            None => {
                return Err(Violation::new(
                    Check::ReplicaAgreement,
                    "all logs are empty",
                ));
            }
        };
        let mut entries = Vec::new();
        for index in first_index..=committed_index {
            let mut found: Option<(NodeId, &[u8])> = None;
            for log in logs {
                let Some(bytes) = log.entries.get(&index) else {
                    continue;
                };
                match found {
                    Some((_, other)) if other == bytes.as_ref() => {}
                    Some((node, other)) => {
                        let what = format!(
                            "nodes {node} and {} have different entries at index {index}: {} and {}",
                            log.node,
                            shown(other),
                            shown(bytes)
                        );
                        return Err(Violation::new(Check::ReplicaAgreement, what));
                    }
                    None => found = Some((log.node, bytes)),
                }
            }
            let Some((_, bytes)) = found else {
                let what =
                    format!("no log has entry {index}, but the commit index is {committed_index}");
                return Err(Violation::new(Check::ReplicaAgreement, what));
            };
            entries.push(bytes.into());
        }
        let committed = Self {
            first_index,
            entries,
            apply_budget: ApplyBudget::default(),
        };
        committed.check_terms()?;
        Ok(committed)
    }

    fn check_terms(&self) -> Result<(), Violation> {
        let mut before = 0;
        for entry in self.iter() {
            if entry.at.term < before {
                let what = format!(
                    "entry {} of term {} follows one of term {before}",
                    entry.at.log_index, entry.at.term
                );
                return Err(Violation::new(Check::ReplicaAgreement, what));
            }
            before = entry.at.term;
        }
        Ok(())
    }

    /// The index of the first entry: 0 or 1.
    pub fn first_index(&self) -> u64 {
        self.first_index
    }

    /// The index of the last entry, or `None` if the log is empty.
    pub fn last_index(&self) -> Option<u64> {
        let last = (self.entries.len() as u64).checked_sub(1)?;
        Some(self.first_index + last)
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns `true` if the log has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Iterates over the entries in log order.
    pub fn iter(&self) -> impl Iterator<Item = CommittedEntry> {
        self.entries.iter().map(|bytes| {
            let record = decode(bytes).expect("encoded when it was read");
            CommittedEntry::new(record)
        })
    }
}

fn shown(bytes: &[u8]) -> String {
    match decode(bytes).map(CommittedEntry::new) {
        Ok(CommittedEntry { at, command }) => {
            let what = command.map_or("no command".into(), |command| command.to_string());
            format!("'{what}' of term {}", at.term)
        }
        Err(error) => error.to_string(),
    }
}
