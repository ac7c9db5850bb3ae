//! The public keys of an issuer: a JWK Set (RFC 7517).

use jsonwebtoken::jwk::{Jwk, KeyOperations, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, decode};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

/// The most keys that are kept of one set.
const KEYS_MAX: usize = 128;
/// The most keys that are tried for one token. Only a missing or repeated key id needs several.
const TRIES_MAX: usize = 4;

/// The keys of a set that can verify a signature.
#[derive(Default, PartialEq)]
pub(crate) struct KeySet(Vec<Jwk>);

/// The result of checking a token's signature.
pub(super) enum Signature {
    Valid,
    /// The key that the token names did not sign it.
    Invalid,
    /// No key has signed it, and none has its key id.
    UnknownKey,
}

#[derive(Deserialize)]
struct Document {
    keys: Vec<Value>,
}

impl KeySet {
    /// Parses a JWK Set, and ignores the keys that are not for signatures or not supported. The
    /// error follows the name of the document.
    pub(crate) fn parse(json: &[u8]) -> Result<Self, &'static str> {
        let Document { keys } = serde_json::from_slice(json)
            .map_err(|_| r#"is not a JWK Set, which has the form {"keys": [...]}"#)?;
        // RFC 7518, section 6: these hold the secret of a private and of a symmetric key.
        if keys
            .iter()
            .any(|key| key.get("d").or(key.get("k")).is_some())
        {
            return Err("contains a private or symmetric key");
        }
        let keys = keys.into_iter().flat_map(serde_json::from_value);
        Ok(Self(keys.filter(can_verify).take(KEYS_MAX).collect()))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks the signature of the token `text`, whose header is `header`.
    pub(super) fn verify(&self, text: &[u8], header: &Header) -> Signature {
        let is_named = |jwk: &Jwk| header.kid.is_some() && jwk.common.key_id == header.kid;
        let mut validation = Validation::new(header.alg);
        // `Jwt` checks the claims, by the node's clock.
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;
        let is_valid = (self.0.iter())
            .filter(|jwk| is_named(jwk) || header.kid.is_none() || jwk.common.key_id.is_none())
            .filter(|jwk| (jwk.common.key_algorithm).is_none_or(|own| own == header.alg.into()))
            .flat_map(DecodingKey::from_jwk)
            .filter(|key| key.family() == header.alg.family())
            .take(TRIES_MAX)
            .any(|key| decode::<IgnoredAny>(text, &key, &validation).is_ok());
        if is_valid {
            Signature::Valid
        } else if self.0.iter().any(is_named) {
            Signature::Invalid
        } else {
            Signature::UnknownKey
        }
    }
}

fn can_verify(jwk: &Jwk) -> bool {
    let purpose = jwk.common.public_key_use.as_ref();
    let operations = jwk.common.key_operations.as_ref();
    purpose.is_none_or(|purpose| *purpose == PublicKeyUse::Signature)
        && operations.is_none_or(|operations| operations.contains(&KeyOperations::Verify))
        && DecodingKey::from_jwk(jwk).is_ok_and(|key| key.family() != AlgorithmFamily::Hmac)
}
