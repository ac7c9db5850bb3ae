//! Trust rules: API keys without a secret. The steps are numbered as in [`CreateTrustRule`].

use std::collections::BTreeSet;

use evermind_lock::command::{CreateTrustRule, KeyId};
use evermind_lock::outcome::{Limit, Outcome, Refusal};
use evermind_lock::record::RecordKey;
use evermind_lock::trust_rule::KeySource;

use crate::records::{KeySourceRecord, TableRecord, TrustRuleRecord};
use crate::spec::limits::{CLAIMS_PER_TRUST_RULE_MAX, KEY_SOURCE_BYTES_MAX, TRUST_RULES_MAX};
use crate::spec::{Model, no};

fn record_of(create: &CreateTrustRule) -> TrustRuleRecord {
    let rule = &create.rule;
    let claims = rule.claims.iter();
    TrustRuleRecord {
        issuer: rule.issuer.to_string(),
        audience: rule.audience.to_string(),
        subject: rule.subject.to_string(),
        claims: claims
            .map(|(name, pattern)| (name.to_string(), pattern.to_string()))
            .collect(),
        keys: match rule.keys.clone() {
            KeySource::Discovery { ca } => KeySourceRecord::Discovery(ca),
            KeySource::Inline(jwks) => KeySourceRecord::Inline(jwks),
        },
    }
}

/// Returns `true` if the rules differ at most in their key sources.
fn has_same_tokens(a: &TrustRuleRecord, b: &TrustRuleRecord) -> bool {
    (&a.issuer, &a.audience, &a.subject, &a.claims)
        == (&b.issuer, &b.audience, &b.subject, &b.claims)
}

/// Returns the remainders that a pattern can have after it has matched `byte`.
fn after(pattern: &[u8], byte: u8) -> Vec<&[u8]> {
    match pattern {
        [b'*', next, ..] if byte == *next || byte == b':' => vec![],
        [b'*', rest @ ..] => vec![pattern, rest],
        [first, rest @ ..] if *first == byte => vec![rest],
        _ => vec![],
    }
}

/// Searches for a value that matches both patterns, one byte at a time.
fn share_a_value(a: &str, b: &str) -> bool {
    let mut open = vec![(a.as_bytes(), b.as_bytes())];
    let mut seen = BTreeSet::new();
    while let Some((a, b)) = open.pop() {
        if !seen.insert((a.len(), b.len())) {
            continue;
        }
        // Where both patterns have a `*`, that byte serves as an ordinary character.
        for &byte in a.first().into_iter().chain(b.first()) {
            for rest in after(a, byte) {
                open.extend(after(b, byte).into_iter().map(|other| (rest, other)));
            }
        }
    }
    seen.contains(&(0, 0))
}

/// Returns `true` unless the subject, or a claim that both rules name, separates their tokens.
fn share_a_token(a: &TrustRuleRecord, b: &TrustRuleRecord) -> bool {
    let mut common = a.claims.keys().filter(|name| b.claims.contains_key(*name));
    share_a_value(&a.subject, &b.subject)
        && common.all(|name| share_a_value(&a.claims[name], &b.claims[name]))
}

impl Model {
    pub(in crate::spec) fn create_trust_rule(&mut self, create: CreateTrustRule) -> Outcome {
        let rule = record_of(&create);
        if let Err(refusal) = self.check_trust_rule(&create, &rule) {
            return no(refusal);
        }
        let Some(old) = create.replaces else {
            // Step 5.
            if self.trust_rules.len() >= TRUST_RULES_MAX {
                return no(Refusal::LimitReached(Limit::TrustRules));
            }
            let outcome = self.issue_key(create.licence, create.hash, Some(create.terms));
            if let Outcome::ApiKeyCreated(key) = outcome {
                self.trust_rules.insert(key, rule);
            }
            return outcome;
        };
        // Step 6.
        let mut renamed = self.terms[&old].clone();
        renamed.name.clone_from(&create.terms.name);
        let key = if renamed == create.terms && has_same_tokens(&self.trust_rules[&old], &rule) {
            self.terms.insert(old, renamed);
            old
        } else {
            self.delete_key_by_id(create.licence, old);
            self.store_key(create.licence, create.hash, Some(create.terms))
        };
        self.trust_rules.insert(key, rule);
        Outcome::ApiKeyCreated(key)
    }

    fn check_trust_rule(
        &self,
        create: &CreateTrustRule,
        rule: &TrustRuleRecord,
    ) -> Result<(), Refusal> {
        // Step 1.
        if !self.licences.contains_key(&create.licence) {
            return Err(Refusal::LicenceNotFound);
        }
        if !self.is_active(create.licence) {
            return Err(Refusal::LicenceInactive);
        }
        let expires_ms = create.terms.expires_ms;
        if expires_ms.is_some_and(|date| date <= self.wall_ms) {
            return Err(Refusal::KeyExpired);
        }
        // Step 2.
        let licence_of = |key: &KeyId| self.keys[key].1.licence;
        let is_own =
            |key| self.trust_rules.contains_key(&key) && licence_of(&key) == create.licence;
        let is_known =
            self.hashes.contains_key(&create.hash) || self.deleted.contains(&create.hash);
        if is_known || !create.replaces.is_none_or(is_own) {
            return Err(Refusal::ApiKeyNotFound);
        }
        // Step 3.
        let source_bytes = match &rule.keys {
            KeySourceRecord::Discovery(None) => 0,
            KeySourceRecord::Discovery(Some(text)) | KeySourceRecord::Inline(text) => text.len(),
        };
        if source_bytes > KEY_SOURCE_BYTES_MAX || rule.claims.len() > CLAIMS_PER_TRUST_RULE_MAX {
            return Err(Refusal::LimitReached(Limit::TrustRules));
        }
        // Step 4.
        for (key, other) in &self.trust_rules {
            if create.replaces == Some(*key)
                || (&other.issuer, &other.audience) != (&rule.issuer, &rule.audience)
            {
                continue;
            }
            let licence = licence_of(key);
            let terms = &self.terms[key];
            let is_valid = terms.expires_ms.is_none_or(|date| date > self.wall_ms);
            let is_different = terms.prefix != create.terms.prefix
                || terms.permissions != create.terms.permissions
                || other.keys != rule.keys;
            let is_ambiguous = is_different && share_a_token(other, rule);
            if licence != create.licence
                || is_valid && (is_ambiguous || has_same_tokens(other, rule))
            {
                return Err(Refusal::TrustRuleConflict { licence, key: *key });
            }
        }
        Ok(())
    }

    pub(in crate::spec) fn trust_rule_records(
        &self,
    ) -> impl Iterator<Item = (RecordKey, TableRecord)> {
        self.trust_rules.iter().map(|(key, rule)| {
            let record = TableRecord::TrustRule(rule.clone());
            (RecordKey::TrustRule(*key), record)
        })
    }
}
