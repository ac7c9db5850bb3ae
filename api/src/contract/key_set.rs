//! The public keys of an issuer: a JWK Set (RFC 7517).

use data_encoding::BASE64URL_NOPAD;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, KeyOperations, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, decode};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::metadata::parse_json;

/// The most keys that are kept of one set.
const KEYS_MAX: usize = 128;
/// The most keys that are tried for one token. Only a missing or repeated key id needs several.
const TRIES_MAX: usize = 4;

/// The sizes of an RSA modulus that AWS-LC verifies: 2,048 to 8,192 bits.
const MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1_024;

/// The keys of a set that can verify a signature.
#[derive(Default, PartialEq, Serialize)]
pub(crate) struct KeySet(Vec<Jwk>);

impl KeySet {
    /// Parses a JWK Set, and ignores the keys that are not for signatures or not supported. Fails
    /// if none remains. The error follows the name of the document.
    pub(crate) fn parse(json: &[u8]) -> Result<Self, &'static str> {
        let keys = parse_json(json).and_then(|mut set| set.get_mut("keys").map(Value::take));
        let Some(Value::Array(keys)) = keys else {
            return Err(r#"is not a JWK Set, which has the form {"keys": [...]}"#);
        };
        // RFC 7518, section 6: these members hold the secrets of private and symmetric keys.
        let has_secret = |key: &Value| ["d", "p", "k"].iter().any(|name| key.get(name).is_some());
        if keys.iter().any(has_secret) {
            return Err("contains a private or symmetric key");
        }
        let keys = keys.into_iter().filter_map(canonical).filter(can_verify);
        let keys: Vec<_> = keys.take(KEYS_MAX).collect();
        if keys.is_empty() {
            return Err(
                "has no key for signatures that is RSA with at least 2,048 bits, P-256, P-384 or Ed25519",
            );
        }
        Ok(Self(keys))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `true` if a key has the key id of this header.
    pub(crate) fn has_key_id(&self, header: &Header) -> bool {
        self.0.iter().any(|jwk| is_named(jwk, header))
    }

    /// Returns `true` if [`Self::has_signed`] has to check a signature for a token with this header.
    pub(crate) fn has_candidates(&self, header: &Header) -> bool {
        self.candidates(header).next().is_some()
    }

    /// Returns `true` if a key has signed the token `text`, whose header is `header`.
    pub(crate) fn has_signed(&self, text: &[u8], header: &Header) -> bool {
        let mut validation = Validation::new(header.alg);
        // `Jwt` checks the claims, by the node's clock.
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;
        self.candidates(header)
            .flat_map(DecodingKey::from_jwk)
            .any(|key| decode::<IgnoredAny>(text, &key, &validation).is_ok())
    }

    /// Returns the keys that are tried for a token with this header.
    fn candidates(&self, header: &Header) -> impl Iterator<Item = &Jwk> {
        let lacks_id = |jwk: &&Jwk| header.kid.is_none() || jwk.common.key_id.is_none();
        let named = self.0.iter().filter(|jwk| is_named(jwk, header));
        named
            .chain(self.0.iter().filter(lacks_id))
            .filter(|jwk| (jwk.common.key_algorithm).is_none_or(|own| own == header.alg.into()))
            .filter(|jwk| is_of_family(jwk, header.alg.family()))
            .take(TRIES_MAX)
    }
}

fn is_of_family(jwk: &Jwk, family: AlgorithmFamily) -> bool {
    matches!(
        (&jwk.algorithm, family),
        (AlgorithmParameters::RSA(_), AlgorithmFamily::Rsa)
            | (AlgorithmParameters::EllipticCurve(_), AlgorithmFamily::Ec)
            | (AlgorithmParameters::OctetKeyPair(_), AlgorithmFamily::Ed)
    )
}

fn is_named(jwk: &Jwk, header: &Header) -> bool {
    header.kid.is_some() && jwk.common.key_id == header.kid
}

/// Parses a key of a supported size or curve. Issuers in wide use pad their Base64, or add or drop
/// the leading zeros of a number, so each number is encoded again.
fn canonical(mut key: Value) -> Option<Jwk> {
    let (names, width): (&[&str], _) = match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _) => (&["n", "e"], 0),
        ("EC", Some("P-256")) => (&["x", "y"], 32),
        ("EC", Some("P-384")) => (&["x", "y"], 48),
        ("OKP", Some("Ed25519")) => (&["x"], 32),
        _ => return None,
    };
    for &name in names {
        let text = key[name].as_str()?.trim_end_matches('=');
        let text = text.replace('+', "-").replace('/', "_");
        let mut number = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
        let zeros = number.iter().take_while(|byte| **byte == 0).count();
        let padding = width.max(number.len() - zeros) - (number.len() - zeros);
        number.splice(..zeros, vec![0; padding]);
        if name == "n" && !MODULUS_BYTES.contains(&number.len()) {
            return None;
        }
        key[name] = BASE64URL_NOPAD.encode(&number).into();
    }
    serde_json::from_value(key).ok()
}

fn can_verify(jwk: &Jwk) -> bool {
    let is_for_tokens = match &jwk.common.public_key_use {
        None | Some(PublicKeyUse::Signature) => true,
        // The keys of a SPIFFE bundle.
        Some(PublicKeyUse::Other(other)) => other == "jwt-svid",
        Some(PublicKeyUse::Encryption) => false,
    };
    let operations = jwk.common.key_operations.as_ref();
    is_for_tokens
        && operations.is_none_or(|operations| operations.contains(&KeyOperations::Verify))
        && (jwk.common.key_algorithm.is_none() || jwk.is_supported())
}
