//! Forced releases, which are reported to the former holders.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collections::FairQueue;
use crate::description::ClaimId;
use crate::ensure::ensure;
use crate::ids::SessionId;
use crate::limits::{
    FORCED_RELEASES_MAX, FORCED_RELEASES_PER_LOCK_MAX, FORCED_RELEASES_PER_TENANT_MAX,
};
use crate::names::{Holder, Owner, Reason, Resource, TenantId};
use crate::outcome::Refusal;
use crate::state::changed::Changed;
use crate::state::tenant_usage::TenantUsage;
use crate::view::ForcedView;

/// The record of a forced release, kept so that the former holder can be told the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedRelease {
    pub(crate) fencing_token: u64,
    pub(crate) owner: Option<Owner>,
    pub(crate) reason: Reason,
    /// The cluster time after which this record expires, in ms.
    pub(crate) until_ms: u64,
    /// The session to notify of this forced release in keep-alive responses. For a multi-key grant,
    /// set only in the first key's record.
    pub(crate) session: Option<SessionId>,
}

/// The recent forced releases, by lock and holder id. When the store is full, the record that would
/// expire soonest is evicted.
#[derive(Debug, Default)]
pub(crate) struct ForcedReleases {
    records: Arc<BTreeMap<ClaimId, ForcedRelease>>,
    /// An index of the forced releases by tenant, expiry and fencing token.
    pub(crate) ends: FairQueue<TenantId, (u64, ClaimId)>,
    /// An index of the forced releases of session-held locks, by session and fencing token.
    of_session: BTreeMap<(SessionId, u64), ClaimId>,
    usage: TenantUsage,
    pub(crate) changed: Changed<ClaimId>,
}

impl ForcedReleases {
    pub(crate) fn restore(records: Arc<BTreeMap<ClaimId, ForcedRelease>>) -> Self {
        let mut all = Self::default();
        for (id, release) in records.iter() {
            all.index(id, release);
        }
        Self { records, ..all }
    }

    fn index(&mut self, id: &ClaimId, release: &ForcedRelease) {
        let tenant = &id.resource.tenant;
        let token = release.fencing_token;
        self.usage.change(tenant, 0, 1);
        self.ends
            .insert(tenant, release.until_ms, (token, id.clone()));
        if let Some(session) = release.session {
            self.of_session.insert((session, token), id.clone());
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
        self.index(&id, &release);
        Arc::make_mut(&mut self.records).insert(id.clone(), release);
        self.changed.added(id);
    }

    /// Returns the record to evict before a forced release of the lock `new` is recorded. Eviction
    /// is needed if that lock, its tenant or the cluster has reached its limit of such records.
    fn displaced_by<'a>(&'a self, new: &Resource) -> Option<&'a ClaimId> {
        let first = |tenant| self.ends.first(tenant).map(|(_, _, (_, id))| id);
        let tenant = &new.tenant;
        if self.of_lock(new).count() >= FORCED_RELEASES_PER_LOCK_MAX {
            let first = self
                .of_lock(new)
                .min_by_key(|(_, release)| (release.until_ms, release.fencing_token));
            first.map(|(id, _)| id)
        } else if self.usage.own(tenant) >= FORCED_RELEASES_PER_TENANT_MAX
            || !self.usage.has_room(tenant, 1, FORCED_RELEASES_MAX)
        {
            let is_full = self.records.len() >= FORCED_RELEASES_MAX;
            first(Some(tenant)).or_else(|| first(None).filter(|_| is_full))
        } else {
            None
        }
    }

    /// Returns the forced releases of a session's grants, highest fencing token first.
    pub(crate) fn of_session(&self, id: SessionId) -> impl Iterator<Item = ForcedView> {
        let all = self.of_session.range((id, 0)..=(id, u64::MAX)).rev();
        all.map(|((_, fencing_token), id)| ForcedView {
            key: id.resource.key.clone(),
            fencing_token: *fencing_token,
            reason: self.records[id].reason.clone(),
        })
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

    /// Returns the record that the grant with this fencing token was force-released, unless the
    /// record has expired. Used to answer a retried request.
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

    /// Deletes the record that a holder's lock was force-released. Called when that holder acquires
    /// the lock again.
    pub(crate) fn forget(&mut self, resource: &Resource, holder: &Holder) {
        self.remove(&ClaimId::new(resource, holder));
    }

    /// Removes the first record of a tenant, if it has expired.
    pub(crate) fn remove_expired(&mut self, tenant: &TenantId, now_ms: u64) {
        if let Some((.., (_, id))) = self.ends.due(Some(tenant), now_ms) {
            self.remove(&id.clone());
        }
    }

    fn remove(&mut self, id: &ClaimId) {
        if !self.records.contains_key(id) {
            return;
        }
        if let Some(release) = Arc::make_mut(&mut self.records).remove(id) {
            let tenant = &id.resource.tenant;
            let token = release.fencing_token;
            self.ends
                .remove(tenant, release.until_ms, (token, id.clone()));
            self.usage.change(tenant, 1, 0);
            if let Some(session) = release.session {
                self.of_session.remove(&(session, token));
            }
            self.changed.dropped(id.clone());
        }
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        let restored = Self::restore(Arc::clone(&self.records));
        restored.ends == self.ends
            && restored.of_session == self.of_session
            && restored.usage == self.usage
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(
            self.records.len() <= FORCED_RELEASES_MAX,
            "too many forced releases are remembered"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::Key;

    #[test]
    fn a_lock_and_a_tenant_displace_only_their_own_records() {
        let mut all = ForcedReleases::default();
        let mut token = 0;
        let mut force = |tenant: &str, key: &str| {
            token += 1;
            let resource = Resource {
                tenant: TenantId::new(tenant).unwrap(),
                key: Key::new(key).unwrap(),
            };
            let id = ClaimId::new(&resource, &Holder::new(&token.to_string()).unwrap());
            let release = ForcedRelease {
                fencing_token: token,
                owner: None,
                reason: Reason::new("stuck").unwrap(),
                until_ms: 1_000,
                session: None,
            };
            all.add(id.clone(), release);
            id
        };
        let quiet = force("quiet", "k");
        let of_lock: Vec<_> = (0..17).map(|_| force("quiet", "hot")).collect();
        let of_tenant: Vec<_> = (0..4_097)
            .map(|key| force("busy", &key.to_string()))
            .collect();
        let is_kept = |id| all.records.contains_key(id);
        assert!(
            [&quiet, &of_lock[1], &of_tenant[1]]
                .into_iter()
                .all(is_kept)
        );
        assert!(!is_kept(&of_lock[0]) && !is_kept(&of_tenant[0]));
        assert!(all.is_index_consistent());
    }
}
