//! The records of trust rules.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The conditions under which a token acts as an API key.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct TrustRuleRecord {
    /// The value of the claim `iss`.
    pub issuer: String,
    /// A value of the claim `aud`.
    pub audience: String,
    /// The pattern for the claim `sub`.
    pub subject: String,
    /// The patterns for other claims, by name.
    pub claims: BTreeMap<String, String>,
    /// The source of the issuer's public keys.
    pub keys: KeySourceRecord,
}

/// The source of an issuer's public keys.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub enum KeySourceRecord {
    /// The issuer's discovery document, with optional CA certificates.
    Discovery(Option<String>),
    /// The text of a JWK Set.
    Inline(String),
}
