//! Trust rules, and requests under their keys.

use evermind_lock::command::{Action, CreateTrustRule, KeyId, LicenceId};
use evermind_lock::key_terms::{KeyTerms, Permissions};
use evermind_lock::limits::{CLAIMS_PER_TRUST_RULE_MAX, KEY_SOURCE_BYTES_MAX};
use evermind_lock::names::TrustText;
use evermind_lock::trust_rule::{KeySource, Pattern, TrustRule};

use super::accounts::{key_terms, licence};
use crate::names;
use crate::step::Step;

/// Patterns with each kind of `*`. About 50 % of the pairs overlap.
const PATTERNS: [&str; 6] = ["o/*", "o/a*", "o/*:x", "o/*/b:*", "o/a:y", "p/*"];

fn pattern(text: &str) -> Pattern {
    Pattern::try_from(text.to_owned()).expect("a pattern")
}

/// Returns the key of a rule that exists, if there is one.
pub(crate) fn existing(step: &mut Step<'_>) -> Option<KeyId> {
    let keys: Vec<_> = step.table.trust_rules().keys().copied().collect();
    (!keys.is_empty()).then(|| step.choices.pick(&keys))
}

pub(crate) fn create(step: &mut Step<'_>) -> Action {
    let mut create = CreateTrustRule {
        licence: licence(step),
        // Some of these hashes belong to other keys.
        hash: names::api_key(step.choices.sample(&[(1, 1..=20), (9, 17..=99)])),
        terms: terms(step),
        rule: rule(step),
        replaces: step.choices.maybe(10, 0..=14).map(KeyId),
    };
    if step.choices.percent(70)
        && let Some(key) = existing(step)
    {
        imitate(step, key, &mut create);
    }
    Action::CreateTrustRule(Box::new(create))
}

/// Makes `create` equal to the rule of `key` in most parts, and mostly its replacement.
fn imitate(step: &mut Step<'_>, key: KeyId, create: &mut CreateTrustRule) {
    let other = create.clone();
    create.licence = licence_of(step, key);
    create.rule = TrustRule::clone(&step.table.trust_rules()[&key]);
    let keys = step.table.api_keys_of(create.licence);
    let terms = keys.into_iter().find(|view| view.id == key);
    create.terms = terms.and_then(|view| view.terms).expect("a rule has terms");
    if step.choices.percent(65) {
        create.replaces = Some(key);
    } else if step.choices.percent(70) {
        // Equal patterns are refused whatever the rights, which would hide the test for overlaps.
        create.rule.subject = pattern(step.choices.pick(&PATTERNS));
    }
    match step.choices.within(0..=12) {
        0 => create.licence = other.licence,
        2 => create.rule.issuer = other.rule.issuer,
        3 => create.rule.audience = other.rule.audience,
        4 => create.rule.subject = other.rule.subject,
        5 => create.rule.claims = other.rule.claims,
        6 => create.terms.name = other.terms.name,
        1 | 7..=9 => create.terms = other.terms,
        _ => create.rule.keys = other.rule.keys,
    }
}

pub(crate) fn delete(step: &mut Step<'_>) -> Action {
    let Some(key) = existing(step) else {
        return create(step);
    };
    let licence = licence_of(step, key);
    Action::DeleteApiKeyById { licence, key }
}

fn licence_of(step: &Step<'_>, key: KeyId) -> LicenceId {
    let found = step.table.api_key_by_id(key);
    found.expect("a rule has a key").licence
}

/// Most rules may acquire, so that requests wait under them.
fn terms(step: &mut Step<'_>) -> KeyTerms {
    if step.choices.percent(40) {
        return key_terms(step);
    }
    KeyTerms {
        name: None,
        expires_ms: None,
        prefix: None,
        permissions: Permissions::DEFAULT,
    }
}

fn rule(step: &mut Step<'_>) -> TrustRule {
    let choices = &mut step.choices;
    let text = |number| TrustText::new(&format!("text-{number}")).expect("a text");
    let claims_max = CLAIMS_PER_TRUST_RULE_MAX as u64;
    let claims = choices.weighted(&[(8, 0), (8, 1), (1, claims_max), (1, claims_max + 1)]);
    let bytes_max = KEY_SOURCE_BYTES_MAX;
    let source =
        "k".repeat(choices.weighted(&[(8, 1), (8, 2), (1, bytes_max), (1, bytes_max + 1)]));
    TrustRule {
        issuer: text(choices.within(0..=1)),
        audience: text(choices.within(0..=2)),
        subject: pattern(choices.pick(&PATTERNS)),
        claims: (0..claims)
            .map(|name| (text(name), pattern(choices.pick(&PATTERNS))))
            .collect(),
        keys: match choices.within(0..=2) {
            0 => KeySource::Discovery { ca: None },
            1 => KeySource::Discovery { ca: Some(source) },
            _ => KeySource::Inline(source),
        },
    }
}
