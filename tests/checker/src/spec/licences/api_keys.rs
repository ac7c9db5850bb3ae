//! Creating and deleting API keys.

use evermind_lock::command::{KeyHash, KeyId, LicenceId};
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::licence::Period;
use evermind_lock::names::{LicenceName, TenantId};
use evermind_lock::outcome::{Limit, Outcome, Refusal, RevokeReason};

use crate::records::{ApiKeyRecord, LicenceRecord, UsageRecord};
use crate::spec::limits::shares::has_room;
use crate::spec::limits::{API_KEYS_MAX, API_KEYS_PER_LICENCE_MAX, DELETED_KEYS_REMEMBERED};
use crate::spec::{Model, no};

impl Model {
    /// Adds an API key that the operator configures. If there are too many, the oldest is dropped.
    pub(in crate::spec) fn add_configured_key(
        &mut self,
        hash: KeyHash,
        tenant: TenantId,
    ) -> Outcome {
        if self.hashes.contains_key(&hash) {
            return Outcome::Done;
        }
        if self.deleted.contains(&hash) {
            return no(Refusal::ApiKeyNotFound);
        }
        let is_built_in =
            |licence: &LicenceRecord| licence.key.is_none() && licence.tenant == tenant;
        let mut licences = self.licences.iter();
        let built_in = licences.find(|(_, licence)| is_built_in(licence));
        let licence = if let Some((id, _)) = built_in {
            *id
        } else {
            self.issue(LicenceRecord {
                name: LicenceName::new("built-in").expect("an allowed name"),
                tenant,
                key: None,
                limit: None,
                period: Period::Month,
                expires_ms: None,
                created_ms: self.wall_ms,
                revoked_ms: None,
                usage: UsageRecord::new(Period::Month, self.wall_ms),
                deleted: Vec::new(),
            })
        };
        let own = self.keys_of(licence);
        if own.len() >= API_KEYS_PER_LICENCE_MAX && self.is_active(licence) {
            self.drop_key(own[0]);
        }
        match self.add_key(licence, hash, None) {
            Ok(_) => Outcome::Done,
            Err(refusal) => no(refusal),
        }
    }

    pub(in crate::spec) fn create_key(
        &mut self,
        licence: &KeyHash,
        hash: KeyHash,
        terms: Option<KeyTerms>,
    ) -> Outcome {
        match self.active_with(licence) {
            Ok(licence) => self.issue_key(licence, hash, terms),
            Err(refusal) => no(refusal),
        }
    }

    pub(in crate::spec) fn issue_key(
        &mut self,
        licence: LicenceId,
        hash: KeyHash,
        terms: Option<KeyTerms>,
    ) -> Outcome {
        if !self.licences.contains_key(&licence) {
            return no(Refusal::LicenceNotFound);
        }
        if !self.is_active(licence) {
            return no(Refusal::LicenceInactive);
        }
        let used = (self.keys_of(licence).len(), self.keys.len());
        if !has_room(used, 1, API_KEYS_MAX) && !self.hashes.contains_key(&hash) {
            return no(Refusal::LimitReached(Limit::ApiKeys));
        }
        let date = terms.as_ref().and_then(|terms| terms.expires_ms);
        if date.is_some_and(|date| date <= self.wall_ms) {
            return no(Refusal::KeyExpired);
        }
        match self.add_key(licence, hash, terms) {
            Ok(id) => Outcome::ApiKeyCreated(id),
            Err(refusal) => no(refusal),
        }
    }

    fn add_key(
        &mut self,
        licence: LicenceId,
        hash: KeyHash,
        terms: Option<KeyTerms>,
    ) -> Result<KeyId, Refusal> {
        if !self.is_active(licence) {
            return Err(Refusal::LicenceInactive);
        }
        if let Some(id) = self.hashes.get(&hash) {
            let same = self.keys[id].1.licence == licence;
            return same.then_some(*id).ok_or(Refusal::ApiKeyNotFound);
        }
        if self.deleted.contains(&hash) {
            return Err(Refusal::ApiKeyNotFound);
        }
        let is_built_in = self.licences[&licence].key.is_none();
        if self.keys.len() >= API_KEYS_MAX && !is_built_in {
            return Err(Refusal::LimitReached(Limit::ApiKeys));
        }
        if self.keys_of(licence).len() >= API_KEYS_PER_LICENCE_MAX {
            return Err(Refusal::LimitReached(Limit::ApiKeysPerLicence));
        }
        Ok(self.store_key(licence, hash, terms))
    }

    pub(super) fn store_key(
        &mut self,
        licence: LicenceId,
        hash: KeyHash,
        terms: Option<KeyTerms>,
    ) -> KeyId {
        self.keys_made += 1;
        let id = KeyId(self.keys_made);
        let key = ApiKeyRecord {
            id,
            licence,
            created_ms: self.wall_ms,
            used_ms: None,
        };
        self.keys.insert(id, (hash, key));
        self.hashes.insert(hash, id);
        if let Some(terms) = terms {
            self.terms.insert(id, terms);
        }
        id
    }

    pub(in crate::spec) fn delete_key(&mut self, licence: &KeyHash, hash: KeyHash) -> Outcome {
        let licence = match self.active_with(licence) {
            Ok(licence) => licence,
            Err(refusal) => return no(refusal),
        };
        let key = self.hashes.get(&hash).copied();
        match key.filter(|key| self.keys[key].1.licence == licence) {
            Some(key) => self.delete(licence, key),
            None => self.deleted_before(licence, |(_, deleted)| *deleted == hash),
        }
    }

    pub(in crate::spec) fn delete_key_by_id(&mut self, licence: LicenceId, key: KeyId) -> Outcome {
        if !self.licences.contains_key(&licence) {
            return no(Refusal::LicenceNotFound);
        }
        match self.keys.get(&key) {
            Some((_, known)) if known.licence == licence => self.delete(licence, key),
            _ => self.deleted_before(licence, |(deleted, _)| *deleted == key),
        }
    }

    /// Deleting a key twice succeeds twice.
    fn deleted_before(
        &self,
        licence: LicenceId,
        is_it: impl Fn(&(KeyId, KeyHash)) -> bool,
    ) -> Outcome {
        if self.licences[&licence].deleted.iter().any(is_it) {
            Outcome::Done
        } else {
            no(Refusal::ApiKeyNotFound)
        }
    }

    fn delete(&mut self, licence: LicenceId, key: KeyId) -> Outcome {
        let hash = self.keys[&key].0;
        if let Some(licence) = self.licences.get_mut(&licence) {
            let remembered = match licence.key {
                None => API_KEYS_PER_LICENCE_MAX,
                Some(_) => DELETED_KEYS_REMEMBERED,
            };
            if licence.deleted.len() >= remembered {
                let (_, oldest) = licence.deleted.remove(0);
                self.deleted.remove(&oldest);
            }
            licence.deleted.push((key, hash));
            self.deleted.insert(hash);
        }
        self.drop_key(key);
        Outcome::Done
    }

    fn drop_key(&mut self, key: KeyId) {
        let reason = if self.trust_rules.contains_key(&key) {
            RevokeReason::RuleDeleted
        } else {
            RevokeReason::KeyDeleted
        };
        self.end_waits_of_key(key, reason);
        if let Some((hash, _)) = self.keys.remove(&key) {
            self.hashes.remove(&hash);
            self.terms.remove(&key);
            self.trust_rules.remove(&key);
        }
    }
}
