//! JSON Web Tokens and key sets. The target signs each token itself, so that mutations reach the
//! code behind the signature check.
//!
//! An input has up to six lines:
//!
//! 1. A digit that selects the signing key.
//! 2. The header.
//! 3. The claims.
//! 4. The key set of the first rule, in which `<n>`, `<x>` and `<y>` are the numbers of the signing
//!    key. If the line is empty, the set has just that key.
//! 5. The arguments of [`nested_json::generate`]. Its JSON replaces the first `@` in lines 2 to 4.
//! 6. Damage to the signed token. It needs an empty line 4, because anyone can sign for a weak key.

mod model;
#[allow(dead_code, reason = "the end-to-end tests use the rest")]
#[path = "../../harness/src/jwt.rs"]
mod signer;

use std::sync::{Arc, LazyLock};

use arbitrary::{Arbitrary, Unstructured};
use evermind_api::fuzzing::verify;
use evermind_lock::command::KeyId;
use serde_json::{Value, json};

use self::signer::Key;
use crate::damage::{Damage, damaged};
use crate::memory::Memory;
use crate::{nested_json, runtime};

/// Allowed memory per byte. The worst case is `{"":` and `}`: 5 bytes for a B-tree node of 632
/// bytes. The verifier holds two copies of a header.
const BYTES_PER_BYTE: usize = 300;
/// The longest error message: a sentence, and 256 bytes of a claim.
const DETAIL_BYTES_MAX: usize = 512;

/// The signing keys with their JWKs. The second rule trusts only the first key.
static KEYS: LazyLock<[(Key, Value); 6]> = LazyLock::new(|| {
    ["EdDSA", "EdDSA", "ES256", "ES384", "RS256", "PS512"].map(|algorithm| {
        let key = Key::new("k", algorithm);
        let jwk = key.jwk();
        (key, jwk)
    })
});

/// Runs one input.
pub fn run(input: &[u8]) {
    let mut lines = input.splitn(6, |byte| *byte == b'\n');
    let lines: [&[u8]; 6] = std::array::from_fn(|_| lines.next().unwrap_or_default());
    if let [leaf, rounds, layers @ ..] = lines[4] {
        let nested = nested_json::generate(*leaf, *rounds, layers);
        runtime::on_worker_stack(|| check(lines, &nested));
    } else {
        check(lines, "@");
    }
}

fn check([choice, header, claims, key_set, _, damages]: [&[u8]; 6], nested: &str) {
    let expand = |line: &[u8]| {
        let parts: Vec<_> = line.splitn(2, |byte| *byte == b'@').collect();
        parts.join(nested.as_bytes())
    };
    let header = expand(header);
    let claims = expand(claims);
    let (key, jwk) = &KEYS[usize::from(*choice.first().unwrap_or(&0)) % KEYS.len()];
    let signed = key.sign_bytes(&header, &claims).into_bytes();
    let mut token = signed.clone();
    let mut key_sets = [jwk, &KEYS[0].1].map(|jwk| json!({ "keys": [jwk] }).to_string());
    if key_set.is_empty() {
        let damages = Vec::<Damage>::arbitrary_take_rest(Unstructured::new(damages));
        for damage in damages.iter().flatten().take(4) {
            damaged(std::slice::from_mut(&mut token), damage);
        }
    } else {
        key_sets[0] = with_numbers(&expand(key_set), jwk);
    }

    let rules = (0..).map(KeyId).zip(model::rules(&key_sets).map(Arc::new));
    let rules = Arc::new(rules.collect());
    let memory = Memory::watch();
    let result = verify(rules, model::terms, &token, model::NOW_MS);
    memory.at_most(BYTES_PER_BYTE * (token.len() + key_sets[0].len() + key_sets[1].len()));

    let is_intact = token == signed && token.len() <= model::TOKEN_BYTES_MAX;
    let expected = model::accepting_rule(&header, &claims, &key_sets, jwk).filter(|_| is_intact);
    match result {
        Ok(id) => assert_eq!(Some(id), expected, "an invalid token was accepted"),
        Err(problem) => {
            let detail = problem.detail();
            assert!(detail.len() <= DETAIL_BYTES_MAX, "{detail}");
            let must_pass =
                expected.is_some() && key_set.is_empty() && model::is_plain(&header, &claims);
            assert!(!must_pass, "a valid token was refused: {detail}");
        }
    }
}

fn with_numbers(key_set: &[u8], jwk: &Value) -> String {
    let mut text = String::from_utf8_lossy(key_set).into_owned();
    for name in ["n", "x", "y"] {
        text = text.replace(&format!("<{name}>"), jwk[name].as_str().unwrap_or_default());
    }
    text
}
