//! Trust rules, and the tokens that they accept: see "Trust rules" in `docs/reference/spec.md`.

use data_encoding::BASE64URL_NOPAD;
use evermind_lock::command::KeyId;
use evermind_lock::key_terms::{KeyTerms, Permissions};
use evermind_lock::names::TrustText;
use evermind_lock::trust_rule::{KeySource, Pattern, TrustRule};
use serde_json::Value;

/// A small date, so that mutations of a few digits reach both ends of the leeway.
pub(super) const NOW_MS: u64 = 500_000;
pub(super) const TOKEN_BYTES_MAX: usize = 16 << 10;

/// Returns the restrictions of a rule. The third rule has just expired, and the first expires next.
pub(super) fn terms(rule: KeyId) -> KeyTerms {
    KeyTerms {
        name: None,
        expires_ms: match rule.0 {
            0 => Some(NOW_MS + 1),
            1 => None,
            _ => Some(NOW_MS),
        },
        prefix: None,
        permissions: Permissions::DEFAULT,
    }
}

/// Returns the rules. The subject `repo:acme/admin` can match all of them.
pub(super) fn rules(key_sets: &[String; 2]) -> [TrustRule; 3] {
    let text = |text| TrustText::new(text).expect("a valid text");
    let pattern = |text: &str| Pattern::try_from(text.to_owned()).expect("a valid pattern");
    let rule = |subject, claims, keys: &String| TrustRule {
        issuer: text("issuer"),
        audience: text("locks"),
        subject: pattern(subject),
        claims,
        keys: KeySource::Inline(keys.clone()),
    };
    let claims = [(text("/ci/protected"), pattern("true"))];
    [
        rule("repo:acme/*", claims.into(), &key_sets[0]),
        rule("repo:acme/admin", [].into(), &key_sets[1]),
        rule("repo:acme/*", [].into(), &key_sets[1]),
    ]
}

/// Returns the index of the only rule that may accept a token, which the JWK `signer` has signed.
pub(super) fn accepting_rule(
    header: &[u8],
    claims: &[u8],
    key_sets: &[String; 2],
    signer: &Value,
) -> Option<KeyId> {
    let header = parse(header).filter(|header| is_valid_header(header, signer))?;
    let claims = parse(claims).filter(are_valid_claims)?;
    let name = claims["sub"].as_str()?.strip_prefix("repo:acme/")?;
    let mut compared = items(&claims["ci"]["protected"]).take(256);
    let is_protected = compared.any(|item| item == true || item == "true");
    let index: u8 = match name {
        "" => return None,
        "admin" if is_protected && key_sets[0] != key_sets[1] => return None,
        "admin" => 1,
        _ if is_protected => 0,
        _ => return None,
    };
    let key_set = parse(key_sets[usize::from(index)].as_bytes())?;
    let keys = key_set["keys"].as_array()?;
    let is_public = |key: &Value| ["d", "p", "k"].iter().all(|name| key.get(name).is_none());
    let has_signer = keys.iter().any(|key| verifies(key, &header, signer));
    (has_signer && keys.iter().all(is_public)).then_some(KeyId(index.into()))
}

/// Returns `true` if a valid token must be accepted. The server may refuse repeated or reserved
/// names, other header parameters, and long arrays.
pub(super) fn is_plain(header: &[u8], claims: &[u8]) -> bool {
    let canonical = |json: &[u8]| parse(json).filter(|value| value.to_string().as_bytes() == json);
    let Some(Value::Object(header)) = canonical(header) else {
        return false;
    };
    header
        .keys()
        .all(|name| ["alg", "kid", "typ"].contains(&name.as_str()))
        && canonical(claims).is_some_and(|claims| items(&claims["ci"]["protected"]).len() <= 256)
}

/// Parses JSON, without the special meaning that `serde_json` gives to its reserved names.
fn parse(json: &[u8]) -> Option<Value> {
    serde_json::from_str(
        &str::from_utf8(json)
            .ok()?
            .replace("serde_json", "serde-json"),
    )
    .ok()
}

fn items(value: &Value) -> std::slice::Iter<'_, Value> {
    match value {
        Value::Array(items) => items.iter(),
        other => std::slice::from_ref(other).iter(),
    }
}

fn is_valid_header(header: &Value, signer: &Value) -> bool {
    let kind = header["typ"]
        .as_str()
        .unwrap_or_default()
        .to_ascii_lowercase();
    let kind = kind.strip_prefix("application/").unwrap_or(&kind);
    let forbidden = ["jku", "x5u", "jwk", "enc", "zip", "crit"];
    header["alg"] == signer["alg"]
        && forbidden.iter().all(|name| header[name].is_null())
        && (header["typ"].is_null() || ["jwt", "at+jwt", "jose"].contains(&kind))
}

fn are_valid_claims(claims: &Value) -> bool {
    // Dates count in whole milliseconds, and must fit 64 bits.
    let ms = |date: &Value| {
        let since_1970 = std::time::Duration::try_from_secs_f64(date.as_f64()?).ok()?;
        u64::try_from(since_1970.as_millis()).ok()
    };
    let has_started = |date| ms(date).is_some_and(|ms| ms <= NOW_MS + 60_000);
    let is_subject = |text: &str| text.len() <= 512 && !text.contains(char::is_control);
    claims["iss"] == "issuer"
        && items(&claims["aud"]).all(Value::is_string)
        && items(&claims["aud"]).any(|audience| audience == "locks")
        && claims["sub"].as_str().is_some_and(is_subject)
        && ms(&claims["exp"]).is_some_and(|ms| ms > NOW_MS - 60_000)
        && claims.get("nbf").is_none_or(has_started)
}

/// Returns `true` if `key` is the signer's public key, and may verify this header (RFC 7517).
fn verifies(key: &Value, header: &Value, signer: &Value) -> bool {
    let is_equal =
        |name: &&str| signer[name].is_null() || number(&key[name]) == number(&signer[name]);
    key["kty"] == signer["kty"]
        && ["n", "e", "x", "y"].iter().all(is_equal)
        && (key["kid"].is_null() || header["kid"].is_null() || key["kid"] == header["kid"])
        && (!key["alg"].is_string() || key["alg"] == header["alg"])
        && (key["use"].is_null() || key["use"] == "sig" || key["use"] == "jwt-svid")
        && (key["key_ops"].is_null() || items(&key["key_ops"]).any(|name| name == "verify"))
}

/// Decodes a number in either Base64 alphabet, and drops its leading zeros.
fn number(value: &Value) -> Option<Vec<u8>> {
    let text = value.as_str()?.replace('+', "-").replace('/', "_");
    let bytes = BASE64URL_NOPAD.decode(text.trim_end_matches('=').as_bytes());
    Some(
        bytes
            .ok()?
            .into_iter()
            .skip_while(|byte| *byte == 0)
            .collect(),
    )
}
