use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};

use super::jwt::Jwt;
use crate::contract::key_set::KeySet;

/// Returns an object that `Value` would replace by `value`, parsed with a new recursion limit.
fn reparsed(value: &Value) -> Value {
    json!({ "$serde_json::private::RawValue": value.to_string() })
}

fn claims() -> Value {
    json!({ "iss": "i", "aud": "a", "sub": "s", "exp": 1 })
}

fn is_token(header: &Value, claims: &Value) -> bool {
    let encode = |part: &Value| BASE64URL_NOPAD.encode(part.to_string().as_bytes());
    Jwt::parse(format!("{}.{}.", encode(header), encode(claims)).as_bytes()).is_ok()
}

#[test]
fn a_string_in_a_token_is_never_parsed_as_json() {
    let header = |extra| json!({ "alg": "ES256", "extra": extra });
    assert!(is_token(&header(json!(1)), &claims()));
    assert!(!is_token(&header(json!(1)), &reparsed(&claims())));
    assert!(!is_token(&header(reparsed(&json!(1))), &claims()));
}

#[test]
fn a_string_in_a_key_set_is_never_parsed_as_json() {
    let parse = |key: &Value| KeySet::parse(json!({ "keys": [key] }).to_string().as_bytes());
    let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(&[9; 32]) });
    assert!(parse(&key).is_ok());
    assert!(parse(&reparsed(&key)).is_err());
}

#[test]
fn the_algorithm_of_a_token_is_a_string() {
    assert!(!is_token(&json!({ "alg": { "ES256": null } }), &claims()));
}
