//! The most expensive state and input of the command that creates a trust rule.

use evermind_lock::command::{Action, CreateTrustRule, KeyHash};
use evermind_lock::key_terms::{KeyTerms, Permissions};
use evermind_lock::limits::{
    CLAIMS_PER_TRUST_RULE_MAX, KEY_SOURCE_BYTES_MAX, STARS_PER_PATTERN_MAX, TRUST_RULES_MAX,
    TRUST_TEXT_BYTES_MAX,
};
use evermind_lock::names::TrustText;
use evermind_lock::outcome::Outcome;
use evermind_lock::trust_rule::{KeySource, Pattern, TrustRule};

use crate::world::{Tenant, World, bytes, text};

/// Returns one of the largest rules, whose patterns repeat `segment`. Only the end of their last
/// claim separates the rules, so a comparison reads all patterns.
fn largest_rule(w: &mut World, tenant: &Tenant, segment: &str) -> Box<CreateTrustRule> {
    let name = |number| TrustText::new(&text(number, TRUST_TEXT_BYTES_MAX)).unwrap();
    let head = format!("o/{}", segment.repeat(STARS_PER_PATTERN_MAX));
    let tail = |number| text(number, TRUST_TEXT_BYTES_MAX - head.len());
    let pattern = |number| Pattern::try_from(format!("{head}{}", tail(number))).unwrap();
    let claims = (1..CLAIMS_PER_TRUST_RULE_MAX).map(|number| (name(number), pattern(0)));
    let claims = claims.chain([(name(CLAIMS_PER_TRUST_RULE_MAX), pattern(w.number()))]);
    Box::new(CreateTrustRule {
        licence: tenant.licence,
        hash: KeyHash(bytes(w.number())),
        terms: KeyTerms {
            name: None,
            expires_ms: None,
            prefix: None,
            permissions: Permissions::DEFAULT,
        },
        rule: TrustRule {
            issuer: name(0),
            audience: name(0),
            subject: pattern(0),
            claims: claims.collect(),
            keys: KeySource::Inline(text(0, KEY_SOURCE_BYTES_MAX)),
        },
        replaces: None,
    })
}

/// The last rule that fits is compared with all others, and replaces a key with heavy waits.
pub(crate) fn replace_trust_rule(w: &mut World) -> Action {
    let mut tenant = w.tenant();
    // The licence has no room for its first key besides all rules.
    w.must(Action::DeleteApiKeyById {
        licence: tenant.licence,
        key: tenant.key,
    });
    for _ in 1..TRUST_RULES_MAX {
        let create = largest_rule(w, &tenant, "a/");
        let Outcome::ApiKeyCreated(key) = w.must(Action::CreateTrustRule(create)) else {
            unreachable!("the outcome of creating a rule");
        };
        tenant.key = key;
    }
    w.crowded_keys(&tenant, &tenant, None);
    let mut create = largest_rule(w, &tenant, "*/");
    create.replaces = Some(tenant.key);
    Action::CreateTrustRule(create)
}
