//! Forced releases, which are reported to the former holders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::description::ClaimId;
use crate::ensure::ensure;
use crate::limits::{
    FORCED_RELEASES_MAX, FORCED_RELEASES_PER_IDENTITY_MAX, FORCED_RELEASES_PER_LOCK_MAX,
};
use crate::names::{Holder, Owner, Reason, Resource};
use crate::outcome::Refusal;
use crate::state::changed::Changed;
use crate::state::shares::Shares;

/// The record of a forced release, kept so that the former holder can be told the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedRelease {
    /// The fencing token of the grant that ended.
    pub(crate) fencing_token: u64,
    /// The former holder's owner label.
    pub(crate) owner: Option<Owner>,
    pub(crate) reason: Reason,
    /// The cluster time after which this record expires, in ms.
    pub(crate) until_ms: u64,
}

/// The recent forced releases, by lock and holder id. When full, evicts the first record to expire.
#[derive(Debug, Default)]
pub(crate) struct ForcedReleases {
    records: Arc<BTreeMap<ClaimId, ForcedRelease>>,
    /// An index by expiry and fencing token. A multi-key grant has one entry per key.
    ends: BTreeSet<(u64, u64, ClaimId)>,
    shares: Shares,
    pub(crate) changed: Changed<ClaimId>,
}

impl ForcedReleases {
    pub(crate) fn restore(records: Arc<BTreeMap<ClaimId, ForcedRelease>>) -> Self {
        Self {
            ends: ends(&records),
            shares: shares(&records),
            records,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &Arc<BTreeMap<ClaimId, ForcedRelease>> {
        &self.records
    }

    /// Records a forced release, evicting another record if a limit is reached.
    pub(crate) fn add(&mut self, id: ClaimId, release: ForcedRelease) {
        self.remove(&id);
        if let Some(first) = self.displaced_by(&id.resource).cloned() {
            self.remove(&first);
        }
        self.shares.change(&id.resource.identity, 0, 1);
        self.ends
            .insert((release.until_ms, release.fencing_token, id.clone()));
        Arc::make_mut(&mut self.records).insert(id.clone(), release);
        self.changed.added(id);
    }

    /// Returns the record to evict if the lock, the identity or the cluster is at its limit.
    fn displaced_by<'a>(&'a self, new: &Resource) -> Option<&'a ClaimId> {
        let mut by_end = self.ends.iter().map(|(_, _, id)| id);
        if self.of_lock(new).count() >= FORCED_RELEASES_PER_LOCK_MAX {
            let first = self
                .of_lock(new)
                .min_by_key(|(_, release)| (release.until_ms, release.fencing_token));
            first.map(|(id, _)| id)
        } else if self.shares.own(&new.identity) >= FORCED_RELEASES_PER_IDENTITY_MAX {
            by_end.find(|id| id.resource.identity == new.identity)
        } else {
            by_end
                .next()
                .filter(|_| self.records.len() >= FORCED_RELEASES_MAX)
        }
    }

    fn of_lock<'a>(
        &'a self,
        resource: &Resource,
    ) -> impl Iterator<Item = (&'a ClaimId, &'a ForcedRelease)> {
        let first = ClaimId::new(resource, &Holder::uuid([0; 16]));
        self.records
            .range(first..)
            .take_while(|(id, _)| id.resource == *resource)
    }

    /// Returns the refusal to send to `holder` if its lock was recently force-released.
    pub(crate) fn refusal(
        &self,
        resource: &Resource,
        holder: &Holder,
        now_ms: u64,
    ) -> Option<Refusal> {
        if self.records.is_empty() {
            return None;
        }
        let release = self.records.get(&ClaimId::new(resource, holder))?;
        (release.until_ms >= now_ms).then(|| Refusal::ForceReleased(release.reason.clone()))
    }

    /// Returns the forced release of a grant, for responding to a retry.
    pub(crate) fn of_grant(
        &self,
        resource: &Resource,
        fencing_token: u64,
        now_ms: u64,
    ) -> Option<&ForcedRelease> {
        self.of_lock(resource)
            .map(|(_, release)| release)
            .find(|release| release.fencing_token == fencing_token && release.until_ms >= now_ms)
    }

    /// Deletes a holder's forced-release record, for when the holder acquires the lock again.
    pub(crate) fn forget(&mut self, resource: &Resource, holder: &Holder) {
        self.remove(&ClaimId::new(resource, holder));
    }

    /// Removes one record that has expired. Returns whether there was one.
    pub(crate) fn remove_expired(&mut self, now_ms: u64) -> bool {
        let first = self.ends.first();
        let first = first.filter(|(until_ms, _, _)| *until_ms < now_ms);
        let Some((_, _, id)) = first.cloned() else {
            return false;
        };
        self.remove(&id);
        true
    }

    fn remove(&mut self, id: &ClaimId) {
        if !self.records.contains_key(id) {
            return;
        }
        if let Some(release) = Arc::make_mut(&mut self.records).remove(id) {
            let end = (release.until_ms, release.fencing_token, id.clone());
            self.ends.remove(&end);
            self.shares.change(&id.resource.identity, 1, 0);
            self.changed.dropped(id.clone());
        }
    }

    pub(crate) fn is_index_true(&self) -> bool {
        ends(&self.records) == self.ends && shares(&self.records) == self.shares
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(
            self.records.len() <= FORCED_RELEASES_MAX,
            "too many forced releases are remembered"
        );
        Ok(())
    }
}

fn ends(records: &BTreeMap<ClaimId, ForcedRelease>) -> BTreeSet<(u64, u64, ClaimId)> {
    let ends = records.iter();
    ends.map(|(id, release)| (release.until_ms, release.fencing_token, id.clone()))
        .collect()
}

fn shares(records: &BTreeMap<ClaimId, ForcedRelease>) -> Shares {
    let mut shares = Shares::default();
    for id in records.keys() {
        shares.change(&id.resource.identity, 0, 1);
    }
    shares
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::names::{IdentityId, Key};

    #[test]
    fn a_lock_and_an_identity_displace_only_their_own_records() {
        let mut all = ForcedReleases::default();
        let mut token = 0;
        let mut force = |identity: &str, key: &str| {
            token += 1;
            let resource = Resource {
                identity: IdentityId::new(identity).unwrap(),
                key: Key::new(key).unwrap(),
            };
            let id = ClaimId::new(&resource, &Holder::new(&token.to_string()).unwrap());
            let release = ForcedRelease {
                fencing_token: token,
                owner: None,
                reason: Reason::new("stuck").unwrap(),
                until_ms: 1_000,
            };
            all.add(id.clone(), release);
            id
        };
        let quiet = force("quiet", "k");
        let of_lock: Vec<_> = (0..17).map(|_| force("quiet", "hot")).collect();
        let of_identity: Vec<_> = (0..4_097)
            .map(|key| force("busy", &key.to_string()))
            .collect();
        let is_kept = |id| all.records.contains_key(id);
        assert!(
            [&quiet, &of_lock[1], &of_identity[1]]
                .into_iter()
                .all(is_kept)
        );
        assert!(!is_kept(&of_lock[0]) && !is_kept(&of_identity[0]));
        assert!(all.is_index_true());
    }
}
