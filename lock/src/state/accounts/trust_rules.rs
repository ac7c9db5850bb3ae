//! Creation and replacement of trust rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Accounts;
use crate::ensure::ensure;
use crate::ids::{KeyId, LicenceId};
use crate::key_terms::KeyTerms;
use crate::limits::TRUST_RULES_MAX;
use crate::outcome::{Limit, Refusal};
use crate::trust_rule::{CreateTrustRule, TrustRule};

impl Accounts {
    /// Returns the id of the rule's API key. If that is not `replaces`, the caller must delete
    /// `replaces`.
    pub(crate) fn create_trust_rule(
        &mut self,
        create: CreateTrustRule,
        wall_ms: u64,
    ) -> Result<KeyId, Refusal> {
        let CreateTrustRule {
            licence,
            hash,
            terms,
            rule,
            replaces,
        } = create;
        self.licences
            .get(&licence)
            .ok_or(Refusal::LicenceNotFound)?;
        self.check_active(licence, wall_ms)?;
        if terms.has_expired(wall_ms) {
            return Err(Refusal::KeyExpired);
        }
        let is_own = |id| self.trust_rules.contains_key(&id) && self.owner(id) == Some(licence);
        let is_new = self.api_keys.get(&hash).is_none() && !self.index.deleted.contains(&hash);
        if !replaces.is_none_or(is_own) || !is_new {
            return Err(Refusal::ApiKeyNotFound);
        }
        let too_many = Refusal::LimitReached(Limit::TrustRules);
        if !rule.is_within_limits() {
            return Err(too_many);
        }
        self.check_conflicts(licence, &rule, &terms, replaces, wall_ms)?;
        // A wait does not record its token, so it can only stay if the same tokens are accepted.
        let is_same = |old: KeyId| {
            (self.key_terms.get(&old))
                .is_some_and(|old| old.has_rights_of(&terms) && old.expires_ms == terms.expires_ms)
                && (self.trust_rules.get(&old)).is_some_and(|old| old.has_conditions_of(&rule))
        };
        let id = match replaces {
            Some(old) if is_same(old) => {
                self.key_terms.insert(old, terms);
                self.changed_key_terms.insert(old);
                old
            }
            Some(_) => self.insert_key(licence, hash, Some(terms), wall_ms),
            None if self.trust_rules.len() >= TRUST_RULES_MAX => return Err(too_many),
            None => self.issue_key(licence, hash, Some(terms), wall_ms)?,
        };
        Arc::make_mut(&mut self.trust_rules).insert(id, Arc::new(rule));
        self.changed_trust_rules.insert(id);
        Ok(id)
    }

    fn check_conflicts(
        &self,
        licence: LicenceId,
        rule: &TrustRule,
        terms: &KeyTerms,
        replaces: Option<KeyId>,
        wall_ms: u64,
    ) -> Result<(), Refusal> {
        let conflicts = |other: &TrustRule, other_terms: &KeyTerms| {
            let is_alike = || other_terms.has_rights_of(terms) && other.keys == rule.keys;
            !other_terms.has_expired(wall_ms)
                && (other.has_conditions_of(rule) || other.overlaps(rule) && !is_alike())
        };
        for (&key, other) in self.trust_rules.iter() {
            if Some(key) != replaces
                && other.has_audience_of(rule)
                && let Some(owner) = self.owner(key)
                && (owner != licence
                    || (self.key_terms.get(&key)).is_none_or(|it| conflicts(other, it)))
            {
                return Err(Refusal::TrustRuleConflict {
                    licence: owner,
                    key,
                });
            }
        }
        Ok(())
    }

    fn owner(&self, key: KeyId) -> Option<LicenceId> {
        Some(self.index.keys.get(&key)?.licence)
    }

    /// Checks that every rule has an API key and is within its limits, and that each issuer and
    /// audience belong to one licence.
    pub(super) fn check_trust_rules(&self) -> Result<(), String> {
        ensure!(
            self.trust_rules.len() <= TRUST_RULES_MAX,
            "too many trust rules"
        );
        let mut owners = BTreeMap::new();
        for (key, rule) in self.trust_rules.iter() {
            let owner = self.owner(*key);
            ensure!(owner.is_some(), "a trust rule has no API key");
            ensure!(rule.is_within_limits(), "a trust rule is too large");
            let other = owners.insert((&rule.issuer, &rule.audience), owner);
            ensure!(
                other.is_none_or(|other| other == owner),
                "two licences trust the same issuer and audience"
            );
        }
        Ok(())
    }
}
