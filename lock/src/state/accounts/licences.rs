//! Creation, update, revocation and expiry of licences.

use super::Accounts;
use crate::command::{CreateLicence, UpdateLicence};
use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::licence::{Licence, Period, Usage};
use crate::limits::{ALLOWANCE_MAX, LICENCES_MAX};
use crate::names::{LicenceName, TenantId};
use crate::outcome::{Limit, Refusal};

impl Accounts {
    /// Creates a licence. A duplicate command returns the existing licence.
    pub(crate) fn create(
        &mut self,
        create: CreateLicence,
        wall_ms: u64,
    ) -> Result<LicenceId, Refusal> {
        if let Some(id) = self.index.by_key.get(&create.key) {
            return Ok(*id);
        }
        if create.expires_ms.is_some_and(|ms| ms <= wall_ms) {
            return Err(Refusal::LicenceInactive);
        }
        let licence = Licence {
            name: create.name,
            tenant: create.tenant,
            key: Some(create.key),
            limit: create.limit.map(|limit| limit.min(ALLOWANCE_MAX)),
            period: create.period,
            expires_ms: create.expires_ms,
            created_ms: wall_ms,
            revoked_ms: None,
            usage: Usage::new(create.period, wall_ms),
            deleted: Vec::new(),
        };
        self.add_licence(licence, wall_ms)
    }

    /// Returns a tenant's built-in licence, creating it if necessary. This licence owns the API
    /// keys that are defined in the node configuration.
    pub(super) fn built_in(
        &mut self,
        tenant: &TenantId,
        wall_ms: u64,
    ) -> Result<LicenceId, Refusal> {
        if let Some(id) = self.index.built_in.get(tenant) {
            return Ok(*id);
        }
        let licence = Licence {
            name: LicenceName::new("built-in").expect("`built-in` is a valid licence name"),
            tenant: tenant.clone(),
            key: None,
            limit: None,
            period: Period::Month,
            expires_ms: None,
            created_ms: wall_ms,
            revoked_ms: None,
            usage: Usage::new(Period::Month, wall_ms),
            deleted: Vec::new(),
        };
        self.add_licence(licence, wall_ms)
    }

    fn add_licence(&mut self, licence: Licence, wall_ms: u64) -> Result<LicenceId, Refusal> {
        // Built-in licences are exempt: there is at most one for each configured tenant.
        if self.licences.len() >= LICENCES_MAX && licence.key.is_some() {
            return Err(Refusal::LimitReached(Limit::Licences));
        }
        let id = LicenceId(self.next_licence);
        self.next_licence += 1;
        self.changed_licences.insert(id);
        self.index.add_licence(id, &licence, wall_ms);
        self.licences.insert(id, licence);
        Ok(id)
    }

    /// Updates a licence that is not revoked. An expiry date in the past is handled later, by
    /// [`Accounts::take_expired_licences`].
    pub(crate) fn update(&mut self, update: UpdateLicence) -> Result<(), Refusal> {
        let id = update.licence;
        let licence = self.licences.get_mut(&id);
        let licence = licence.ok_or(Refusal::LicenceNotFound)?;
        if licence.revoked_ms.is_some() {
            return Err(Refusal::LicenceInactive);
        }
        if let Some(name) = update.name {
            licence.name = name;
        }
        if let Some(limit) = update.limit {
            let before = licence.allowance();
            licence.limit = limit.map(|limit| limit.min(ALLOWANCE_MAX));
            self.index.change_allowance(licence, before);
        }
        if let Some(expires_ms) = update.expires_ms {
            let before = std::mem::replace(&mut licence.expires_ms, expires_ms);
            let expiries = &mut self.index.expiries;
            before.map(|before_ms| expiries.remove(&(before_ms, id.0)));
            if let Some(expires_ms) = expires_ms {
                expiries.insert((expires_ms, id.0), ());
            }
        }
        self.changed_licences.insert(id);
        Ok(())
    }

    /// If `update` makes an expired licence active again, returns that licence's API keys.
    /// Otherwise returns an empty list.
    pub(crate) fn keys_renewed_by(&self, update: &UpdateLicence, wall_ms: u64) -> Vec<KeyId> {
        let licence = self.licences.get(&update.licence);
        let has_expired = licence.is_some_and(|licence| {
            licence.revoked_ms.is_none() && !licence.status(wall_ms).is_active()
        });
        match update.expires_ms {
            Some(expires_ms) if has_expired && expires_ms.is_none_or(|ms| ms > wall_ms) => {
                self.keys_of(update.licence)
            }
            _ => Vec::new(),
        }
    }

    /// Revokes a licence, and returns its API keys. Returns an empty list if the licence was already
    /// revoked.
    pub(crate) fn revoke(&mut self, id: LicenceId, wall_ms: u64) -> Result<Vec<KeyId>, Refusal> {
        let licence = self.licences.get_mut(&id);
        let licence = licence.ok_or(Refusal::LicenceNotFound)?;
        if licence.revoked_ms.is_some() {
            return Ok(Vec::new());
        }
        let before = licence.allowance();
        licence.revoked_ms = Some(wall_ms);
        self.index.change_allowance(licence, before);
        if let Some(expires_ms) = licence.expires_ms {
            self.index.expiries.remove(&(expires_ms, id.0));
        }
        self.changed_licences.insert(id);
        Ok(self.keys_of(id))
    }

    /// Puts the licences and API keys that are valid again back into the expiry index, when the date
    /// goes back from `from_ms` to `to_ms`. Changes no record: usage follows at its next charge.
    pub(crate) fn rewind(&mut self, from_ms: u64, to_ms: u64) {
        let licences = self
            .licences
            .iter()
            .filter(|(_, licence)| licence.revoked_ms.is_none());
        let licences = licences.filter_map(|(id, licence)| Some((licence.expires_ms?, id.0)));
        let keys = self.key_terms.iter();
        let keys = keys.filter_map(|(id, terms)| Some((terms.expires_ms?, id.0)));
        for (index, mut expiries) in [
            (&mut self.index.expiries, licences.collect::<Vec<_>>()),
            (&mut self.index.key_expiries, keys.collect()),
        ] {
            expiries.retain(|(ms, _)| to_ms < *ms && *ms <= from_ms);
            // Insertions in order have fewer cache misses.
            expiries.sort_unstable();
            for at in expiries {
                index.insert(at, ());
            }
        }
    }

    /// Returns `true` if the expiry index has a licence or an API key that has expired.
    #[inline]
    pub(crate) fn has_expired(&self, wall_ms: u64) -> bool {
        let licence = self.index.expiries.first();
        let key = self.index.key_expiries.first();
        licence.is_some_and(|(at, ())| at.0 <= wall_ms)
            || key.is_some_and(|(at, ())| at.0 <= wall_ms)
    }

    /// Removes the expired API keys from the expiry index, and returns them in ascending order.
    pub(crate) fn take_expired_keys(&mut self, wall_ms: u64) -> Vec<KeyId> {
        let mut keys = self.index.key_expiries.remove_until(wall_ms);
        keys.sort_unstable();
        keys.into_iter().map(KeyId).collect()
    }

    /// Removes the expired licences from the expiry index, and returns their API keys in ascending
    /// order.
    pub(crate) fn take_expired_licences(&mut self, wall_ms: u64) -> Vec<KeyId> {
        let mut licences = self.index.expiries.remove_until(wall_ms);
        // Lookups in order have fewer cache misses.
        licences.sort_unstable();
        let mut keys = Vec::new();
        for licence in licences {
            if let Some(own) = self.index.keys_of.get(&LicenceId(licence)) {
                keys.extend_from_slice(own);
            }
        }
        keys.sort_unstable();
        keys
    }

    fn keys_of(&self, licence: LicenceId) -> Vec<KeyId> {
        let keys = self.index.keys_of.get(&licence);
        keys.cloned().unwrap_or_default()
    }

    /// Looks up a licence by the hash of its secret. Fails if the licence is unknown or inactive.
    pub(super) fn active_by_key(&self, key: &KeyHash, wall_ms: u64) -> Result<LicenceId, Refusal> {
        let id = self.index.by_key.get(key);
        let id = *id.ok_or(Refusal::LicenceUnknown)?;
        self.check_active(id, wall_ms).map(|()| id)
    }

    pub(super) fn check_active(&self, id: LicenceId, wall_ms: u64) -> Result<(), Refusal> {
        let licence = self.licences.get(&id);
        let licence = licence.ok_or(Refusal::LicenceUnknown)?;
        let is_active = licence.status(wall_ms).is_active();
        is_active.then_some(()).ok_or(Refusal::LicenceInactive)
    }
}
