//! The limits that trust rules count towards. Generated histories have too few rules for them.

use evermind_checker::records::difference;
use evermind_checker::stored::TableState;
use evermind_lock::command::{Action, CreateTrustRule, KeyHash, KeyId, LicenceId};
use evermind_lock::key_terms::{KeyTerms, Permissions};
use evermind_lock::names::{TenantId, TrustText};
use evermind_lock::outcome::{Limit, Outcome, Refusal};
use evermind_lock::trust_rule::{KeySource, Pattern, TrustRule};

use crate::request_records::{Both, licence};

/// The most rules of a cluster, and the most API keys of a licence.
const MAX: u64 = 1_024;

fn hash(number: u64) -> KeyHash {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    KeyHash(bytes)
}

fn rule(licence: u64, number: u64) -> Box<CreateTrustRule> {
    let text = TrustText::new(&licence.to_string()).unwrap();
    Box::new(CreateTrustRule {
        licence: LicenceId(licence),
        hash: hash(number),
        terms: KeyTerms {
            name: None,
            expires_ms: None,
            prefix: None,
            permissions: Permissions::DEFAULT,
        },
        rule: TrustRule {
            issuer: text.clone(),
            audience: text,
            subject: Pattern::try_from(number.to_string()).unwrap(),
            claims: [].into(),
            keys: KeySource::Discovery { ca: None },
        },
        replaces: None,
    })
}

fn configured_key(number: u64) -> Action {
    Action::AddApiKey {
        hash: hash(number),
        tenant: TenantId::new("team").unwrap(),
    }
}

fn created(key: u64) -> Outcome {
    Outcome::ApiKeyCreated(KeyId(key))
}

fn refused(limit: Limit) -> Outcome {
    Outcome::Refused(Refusal::LimitReached(limit))
}

impl Both {
    fn create(&mut self, rule: Box<CreateTrustRule>) -> Outcome {
        self.apply(Action::CreateTrustRule(rule))
    }

    fn compare_records(&self) {
        self.table.check_invariants();
        let stored = TableState::of(&self.table, 0).records;
        assert_eq!(difference(&stored, &self.model.records()), None);
    }
}

#[test]
fn a_cluster_full_of_rules_takes_only_replacements() {
    let mut both = Both::new();
    both.apply(licence(1, None));
    both.apply(licence(2, None));
    for number in 1..=MAX {
        assert_eq!(both.create(rule(1 + number % 2, number)), created(number));
    }
    let mut next = rule(1, MAX + 1);
    assert_eq!(both.create(next.clone()), refused(Limit::TrustRules));
    next.replaces = Some(KeyId(2));
    let mut rotation = next.clone();
    rotation.rule = rule(1, 2).rule;
    rotation.rule.keys = KeySource::Inline("new".to_owned());
    assert_eq!(both.create(rotation), created(2));
    assert_eq!(both.create(next.clone()), created(MAX + 1));
    next.replaces = Some(KeyId(MAX + 1));
    next.hash = hash(MAX + 2);
    next.terms.expires_ms = Some(u64::MAX);
    assert_eq!(both.create(next), created(MAX + 2));
    both.compare_records();
}

#[test]
fn a_rule_is_one_of_the_api_keys_of_its_licence() {
    let mut both = Both::new();
    both.apply(configured_key(1));
    assert_eq!(both.create(rule(1, 2)), created(2));
    for number in 3..=MAX {
        both.apply(configured_key(number));
    }
    let mut replacement = rule(1, MAX + 1);
    assert_eq!(
        both.create(replacement.clone()),
        refused(Limit::ApiKeysPerLicence)
    );
    replacement.replaces = Some(KeyId(2));
    replacement.rule = rule(1, 2).rule;
    assert_eq!(both.create(replacement), created(2));
    assert_eq!(both.table.trust_rules().len(), 1);
    // Configured keys displace the oldest keys of the built-in licence.
    both.apply(configured_key(MAX + 1));
    both.apply(configured_key(MAX + 2));
    assert!(both.table.trust_rules().is_empty());
    both.compare_records();
}
