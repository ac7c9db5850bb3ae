//! Access to the verifier for the fuzzers. Needs the feature `testing`.

use evermind_lock::command::{KeyHash, KeyId, LicenceId};
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::trust_rule::TrustRules;

use super::saved_keys::SavedKeys;
use super::verifier::{Rights, Verifier};
use crate::contract::problem::Problem;

/// Returns the API key that `token` acts as. The rules must have inline keys, and count as rules of
/// one licence. `terms` returns the restrictions of each rule.
pub fn verify(
    rules: TrustRules,
    terms: fn(KeyId) -> KeyTerms,
    token: &[u8],
    now_ms: u64,
) -> Result<KeyId, Problem> {
    let rights = |id| Rights {
        licence: LicenceId(1),
        terms: terms(id),
    };
    let rights = rules.keys().map(|&id| (id, rights(id))).collect();
    let verifier = Verifier::default().with_rules(rules, rights, &SavedKeys::default());
    Ok(verifier.verify(token, KeyHash([0; _]), now_ms)?.key)
}
