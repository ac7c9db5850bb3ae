//! Access to the verifier for the fuzzers. Needs the feature `testing`.

use std::collections::HashMap;

use evermind_lock::command::{KeyHash, KeyId};
use evermind_lock::trust_rule::TrustRules;

use super::saved_keys::SavedKeys;
use super::verifier::Verifier;
use crate::contract::problem::Problem;

/// Returns the API key that `token` acts as. The rules must have inline keys, and count as rules of
/// one tenant.
pub fn verify(rules: TrustRules, token: &[u8], now_ms: u64) -> Result<KeyId, Problem> {
    let verifier = Verifier::default().with_rules(rules, HashMap::new(), &SavedKeys::default());
    Ok(verifier.verify(token, KeyHash([0; _]), now_ms)?.key)
}
