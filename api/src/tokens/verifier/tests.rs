use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use evermind_lock::key_terms::Permissions;
use evermind_lock::trust_rule::{KeySource, Pattern};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};

use super::*;

/// The Ed25519 key of RFC 8037, appendix A.1: the public key, and the private key as PKCS #8.
const PUBLIC_KEY: &str = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
const PRIVATE_KEY: &[u8] = b"302e020100300506032b657004220420\
    9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
const HASH: KeyHash = KeyHash([0; _]);
const RULES: u8 = 5;

/// Returns a verifier whose rules have one key each. Only the last key has signed [`token`].
fn verifier() -> Verifier {
    let rule = |number: u8| {
        let other_key = BASE64URL_NOPAD.encode(&[number; 32]);
        let x = if number == RULES {
            PUBLIC_KEY
        } else {
            &other_key
        };
        let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": x, "kid": number.to_string() });
        let rule = TrustRule {
            issuer: TrustText::new("issuer").unwrap(),
            audience: TrustText::new("audience").unwrap(),
            subject: Pattern::try_from(number.to_string()).unwrap(),
            claims: BTreeMap::new(),
            keys: KeySource::Inline(json!({ "keys": [key] }).to_string()),
        };
        (KeyId(number.into()), Arc::new(rule))
    };
    let rules: TrustRules = Arc::new((1..=RULES).map(rule).collect());
    let rights = |id: &KeyId| {
        let licence = LicenceId(1);
        let terms = KeyTerms {
            name: None,
            expires_ms: None,
            prefix: None,
            permissions: Permissions::DEFAULT,
        };
        (*id, Rights { licence, terms })
    };
    let rights = rules.keys().map(rights).collect();
    Verifier::default().with_rules(rules, rights, &SavedKeys::default())
}

/// Returns a [`verifier`] whose rules differ only in their keys, and in the claim `number`.
fn verifier_by_claim() -> Verifier {
    let mut verifier = verifier();
    for rule in Arc::make_mut(&mut verifier.rules).values_mut() {
        let rule = Arc::make_mut(rule);
        let same_subject = Pattern::try_from(RULES.to_string()).unwrap();
        let own_number = std::mem::replace(&mut rule.subject, same_subject);
        rule.claims = [(TrustText::new("number").unwrap(), own_number)].into();
    }
    verifier
}

fn token(subject: u8, key_id: Option<u8>) -> Vec<u8> {
    token_with(subject, key_id, &Value::Null)
}

fn token_with(subject: u8, key_id: Option<u8>, number: &Value) -> Vec<u8> {
    let mut header = Header::new(Algorithm::EdDSA);
    header.kid = key_id.map(|id| id.to_string());
    let claims = json!({
        "iss": "issuer", "aud": "audience", "sub": subject.to_string(), "exp": 1, "number": number,
    });
    let key = EncodingKey::from_ed_der(&HEXLOWER.decode(PRIVATE_KEY).unwrap());
    encode(&header, &claims, &key).unwrap().into_bytes()
}

/// Returns the rule that accepts a token.
fn rule_of(verifier: &Verifier, text: &[u8]) -> Option<KeyId> {
    verifier.verify(text, HASH, 0).ok().map(|token| token.key)
}

#[test]
fn the_keys_of_the_matching_rule_are_found_among_many_sources() {
    let last = Some(KeyId(RULES.into()));
    assert_eq!(rule_of(&verifier(), &token(RULES, None)), last);
    assert_eq!(rule_of(&verifier(), &token(RULES, Some(RULES))), last);
    assert_eq!(rule_of(&verifier(), &token(RULES, Some(1))), None);
}

#[test]
fn a_claim_can_select_the_source() {
    let text = token_with(RULES, None, &json!(RULES));
    let last = Some(KeyId(RULES.into()));
    assert_eq!(rule_of(&verifier_by_claim(), &text), last);
}

#[test]
fn an_array_is_not_compared_before_the_signature() {
    let rule_with = |key_id| {
        let text = token_with(RULES, key_id, &json!([RULES]));
        rule_of(&verifier_by_claim(), &text)
    };
    assert_eq!(rule_with(None), None);
    assert_eq!(rule_with(Some(RULES)), Some(KeyId(RULES.into())));
}

#[test]
fn a_source_with_the_key_id_precedes_those_without_ids() {
    let verifier = verifier_by_claim();
    let mut rules = verifier.rules;
    for (id, rule) in Arc::make_mut(&mut rules).range_mut(..KeyId(RULES.into())) {
        let x = BASE64URL_NOPAD.encode(&[id.0.to_le_bytes(); 4].concat());
        let keys = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] });
        Arc::make_mut(rule).keys = KeySource::Inline(keys.to_string());
    }
    let verifier = Verifier::default().with_rules(rules, verifier.rights, &SavedKeys::default());
    let text = token_with(RULES, Some(RULES), &json!([RULES]));
    assert_eq!(rule_of(&verifier, &text), Some(KeyId(RULES.into())));
}

#[test]
fn the_comparisons_for_one_token_are_bounded() {
    let verifier = verifier_by_claim();
    let id = KeyId(RULES.into());
    let text = token_with(RULES, None, &json!(vec![RULES; ITEMS_MAX]));
    let jwt = Jwt::parse(&text).unwrap();
    let among = |count| verifier.matching_rule(vec![(id, &*verifier.rules[&id]); count], &jwt);
    assert_eq!(among(TRUST_RULES_MAX), Ok(id));
    assert!(among(TRUST_RULES_MAX + 1).is_err_and(|why| why.contains("too many items")));
}

#[test]
fn a_token_without_a_key_id_is_checked_against_two_sources() {
    // No rule has this subject, so the refusal shows whether the signer was found.
    let text = token(0, None);
    let mut verifier = verifier();
    Arc::make_mut(&mut verifier.rules).retain(|id, _| id.0 >= 3);
    let refusal = verifier.verify(&text, HASH, 0);
    assert!(matches!(refusal, Err(Rejection::Unsigned(_))));

    Arc::make_mut(&mut verifier.rules).remove(&KeyId(3));
    let refusal = verifier.verify(&text, HASH, 0);
    assert!(matches!(refusal, Err(Rejection::Untrusted(_))));
}

#[test]
fn the_key_of_one_rule_does_not_sign_for_another() {
    assert_eq!(rule_of(&verifier(), &token(1, None)), None);
    assert_eq!(rule_of(&verifier(), &token(1, Some(RULES))), None);
}

#[test]
fn queued_copies_of_a_token_are_verified_once() {
    let verifier = verifier();
    let text = token(RULES, None);
    let [first, second] = [(); 2].map(|()| verifier.verify(&text, HASH, 0).ok().unwrap());
    assert!(Arc::ptr_eq(&first, &second));
}

#[test]
fn a_token_of_withdrawn_keys_is_forgotten_although_they_are_still_in_use() {
    let mut verifier = verifier();
    let token = verifier.verify(&token(RULES, None), HASH, 0).ok().unwrap();
    let _in_use = verifier.issuers[&token.key].keys();
    assert!(verifier.remembered(&HASH, 0).is_some());
    let other_keys = verifier.issuers[&KeyId(1)].clone();
    verifier.issuers.insert(token.key, other_keys);
    assert!(verifier.remembered(&HASH, 0).is_none());
}
