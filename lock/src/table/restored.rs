//! Converts the table of a backup into the initial table of a new cluster.

use std::sync::Arc;

use super::LockTable;
use super::TableView;
use crate::cluster_version::CLUSTER_VERSION_MAX;
use crate::ids::NodeId;
use crate::limits::MEMBERS_MAX;
use crate::lineage::{Ancestor, Lineage};
use crate::member::{Member, Role};
use crate::names::NodeName;
use crate::record::{ClaimId, FreezeRecord, Record, RecordKey};
use crate::state::accounts::revocations::Revocations;
use crate::state::dedup::clients::LogGap;
use crate::state::sessions::end_ms;
use crate::trust_rule::TrustRules;

/// The parameters of a restore from a backup. The caller supplies them, as the table has no clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restoration {
    /// The lowest fencing token to grant. It must exceed every token of the old cluster, including
    /// tokens granted after the backup.
    pub token_floor: u64,
    /// The pause in new grants after the restore, in ms: up to [`crate::limits::LEASE_MS_MAX`].
    pub hold_off_ms: u64,
}

impl LockTable {
    /// Returns `true` if the cluster has not served yet: its first leader records its disk at once.
    pub fn is_unused(&self) -> bool {
        self.members().all(|member| member.disk.is_none())
    }

    /// Returns the clusters that this cluster has succeeded.
    pub fn lineage(&self) -> &Lineage {
        &self.state.lineage
    }
}

impl TableView {
    /// Returns the table of a cluster that has lost all its data, for its successor to start from.
    pub fn of_lost_cluster(global_prefix: String) -> Self {
        let mut table = LockTable::new().view();
        table.meta.cluster.global_prefix = Some(global_prefix);
        table
    }

    /// Returns the clusters that this cluster has succeeded.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Returns the lineage of a successor of this table's `cluster`. `given` are the ancestors that the
    /// operator adds.
    pub fn successor_lineage(&self, cluster: [u8; 16], given: &[Ancestor]) -> Lineage {
        // If this table comes from a restored cluster that never served, that cluster has replaced
        // nothing. So its parent stays the direct ancestor.
        let is_unused = self.members.values().all(|member| member.disk.is_none());
        let parent = self.lineage.ancestors.first().filter(|_| is_unused);
        let lineage = self.lineage.of_successor(cluster, given);
        Lineage::new(parent.copied().into_iter().chain(lineage.ancestors))
    }

    /// Returns the recorded peer addresses of the members, as `host:port`.
    pub fn peer_addresses(&self) -> Vec<String> {
        let peers = self.members.values().map(|member| member.info.peer.clone());
        peers.filter(|peer| !peer.is_empty()).collect()
    }

    /// Sets the origin of the cluster that [`TableView::into_restored`] creates. If the restore is
    /// only a rehearsal (a *drill*), also deletes all API keys and withdraws all admitted names.
    #[must_use]
    pub fn with_lineage(mut self, lineage: Lineage) -> Self {
        if lineage.is_drill {
            for (hash, key) in self.api_keys.clone().into_entries() {
                self.api_keys.remove(&hash);
                self.key_terms.remove(&key.id);
                // Otherwise the node's settings or a repeated bootstrap would add the key again.
                if let Some(licence) = self.licences.get_mut(&key.licence) {
                    licence.remember_deleted(key.id, hash);
                }
            }
            self.trust_rules = TrustRules::default();
            self = self.with_admitted_names([]);
        }
        self.lineage = lineage;
        self
    }

    /// Returns the node id of the only member after a restore. The old cluster never used this id.
    pub fn restored_node(&self) -> NodeId {
        self.meta.cluster.next_node.max(1)
    }

    /// Returns the longest lease granted or extended in the last 24 to 48 h, in ms; 0 if none.
    /// Only tests read it, to pin a stored field of cluster version 5.
    pub fn longest_lease_ms(&self) -> u64 {
        self.meta.hold_off.longest_ms(self.meta.now_ms)
    }

    /// Returns the next fencing token.
    pub fn next_fencing_token(&self) -> u64 {
        self.meta.next_token
    }

    /// Returns the cluster version: see [`crate::cluster_version`].
    pub fn cluster_version(&self) -> u8 {
        self.meta.cluster.cluster_version
    }

    /// Returns the latest wall-clock time in any applied log entry, in ms since 1970.
    pub fn wall_ms(&self) -> u64 {
        self.meta.wall_ms
    }

    /// Returns the number of held locks. Scans the whole table.
    pub fn held_locks(&self) -> usize {
        let now_ms = self.meta.now_ms;
        let locks = self.locks.iter();
        let held = locks.filter(|(_, lock)| {
            let mut grants = lock.grants.iter();
            grants.any(|grant| self.end_ms(lock, grant) >= now_ms)
        });
        held.count()
    }

    /// Returns the number of members.
    pub fn members(&self) -> usize {
        self.members.len()
    }

    /// Makes [`TableView::into_restored`] admit exactly these names as voters, up to
    /// [`MEMBERS_MAX`], instead of the names in the backup.
    #[must_use]
    pub fn with_admitted_names(mut self, names: impl IntoIterator<Item = NodeName>) -> Self {
        let voters = names.into_iter().map(|name| (name, Role::Voter));
        let roster = Arc::make_mut(&mut self.roster);
        roster.names.clear();
        roster.pending = voters.take(MEMBERS_MAX).collect();
        self
    }

    /// Converts a backup into the initial records of a new cluster, in unspecified order.
    ///
    /// - The node [`TableView::restored_node`] is the only member.
    /// - The cluster version is the highest, as in any new cluster. A running client may rely on a
    ///   feature that the old cluster got after the backup.
    /// - The admitted names are pending, so that empty nodes can join under them.
    /// - The first fencing token is recorded, and is higher than the old cluster's.
    /// - Every lease and session restarts with its full duration, because its client may have
    ///   extended it after the backup.
    /// - Freezes keep the remaining time that they had in the backup.
    /// - Waiters and the old nodes' unacknowledged operations are dropped.
    /// - Results stored under an idempotency key are kept.
    /// - The records of clients that use sequence numbers are dropped. Their retries are then
    ///   refused rather than applied twice: see `docs/reference/clients.md`.
    pub fn into_restored(
        self,
        restoration: Restoration,
    ) -> impl Iterator<Item = (RecordKey, Record)> + use<> {
        let now_ms = self.meta.now_ms;
        let node = self.restored_node();
        let member = Member {
            node,
            ..Member::default()
        };
        let token_floor = restoration.token_floor;
        crate::mutant!(RestoreReusesTokens: let token_floor = 0);
        let above_first = self.roster.first_token.saturating_add(1);
        let next_token = self.meta.next_token.max(token_floor).max(above_first);
        let roster = self.roster.restored(&self.members, next_token);
        let locks = self.locks.clone();
        let sessions = self.sessions.clone();
        let all = sessions.clone();
        let holds = move |id: &ClaimId| {
            crate::mutant!(RestoreDropsLocks: return None);
            let grants = &locks.get(&id.resource)?.grants;
            let grant = grants.of(&id.holder)?;
            (end_ms(&all, grants, grant) >= now_ms).then_some(())
        };
        let kept = self.into_records().filter_map(move |(key, record)| {
            let record = match record {
                Record::Meta(mut meta) => {
                    meta.next_token = next_token;
                    meta.cluster.cluster_version = CLUSTER_VERSION_MAX;
                    meta.hold_off = meta.hold_off.restored(now_ms, restoration.hold_off_ms);
                    meta.cluster.next_node = node.saturating_add(1);
                    meta.log_gap = LogGap::default();
                    meta.revocations = Revocations::default();
                    Record::Meta(meta)
                }
                Record::Lock(lock) => Record::Lock(lock.restored(now_ms, &sessions)?),
                Record::Session(session) => Record::Session(session.restored(now_ms)?),
                Record::SessionWith(session, additions) => {
                    Record::SessionWith(session.restored(now_ms)?, additions)
                }
                Record::Freeze(record) if record.is_in_force(now_ms) => {
                    Record::Freeze(FreezeRecord {
                        sweep: None,
                        ..record
                    })
                }
                Record::Idempotency(kept) if kept.request.is_open() => return None,
                Record::Node(_)
                | Record::Member(_)
                | Record::Roster(_)
                | Record::Client(_)
                | Record::Logouts(_)
                | Record::Freeze(_)
                | Record::Sweep(_)
                | Record::ForcedRelease(_) => return None,
                Record::Description(description) => {
                    if let RecordKey::Description(id) = &key {
                        holds(id)?;
                    }
                    Record::Description(description)
                }
                Record::Idempotency(_)
                | Record::ApiKey(_)
                | Record::KeyTerms(_)
                | Record::TrustRule(_)
                | Record::Audit(_)
                | Record::PinnedLimit(_)
                | Record::Receipt(_)
                | Record::Lineage(_)
                | Record::Licence(_) => record,
            };
            Some((key, record))
        });
        kept.chain([
            (RecordKey::Member(node), Record::Member(member)),
            (RecordKey::Roster, Record::Roster(roster)),
        ])
    }
}
