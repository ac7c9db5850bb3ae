//! Trust rules: API keys that accept JSON Web Tokens (RFC 7519) in place of a secret.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The tokens that act as an API key.
///
/// A pattern must match a whole value. A `*` stands for one or more characters. The whole name of an
/// owner or a namespace must come before it, as in `repo:acme/*` or `repo:acme/svc-*`. At the end
/// of a pattern it matches the rest of the value. Elsewhere it must precede a `:` or `/`, and
/// matches neither that character nor a `:`. Rules that match one token must treat it alike.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TrustRule {
    /// The exact value of the claim `iss`, up to 512 bytes. Without `jwks` it must be an `https`
    /// URL, or an `http` URL of a loopback address, that serves `OpenID` discovery.
    pub issuer: String,
    /// A value that the claim `aud` must contain, up to 512 bytes. All rules with the same issuer
    /// and audience must belong to one licence.
    pub audience: String,
    /// A pattern for the claim `sub`, up to 512 bytes.
    pub subject: String,
    /// Patterns for up to 8 other claims. A name that starts with `/` is a JSON Pointer (RFC 6901).
    /// A number or a Boolean is compared as text. An array matches if one of its first 256
    /// items does.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, String>,
    /// The CA certificates (PEM, up to 16 KiB) that verify the issuer's server, in place of the
    /// node's trust store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The issuer's public keys, as the text of a JWK Set (RFC 7517) of up to 16 KiB. The nodes
    /// then never contact the issuer. Excludes `ca`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwks: Option<String>,
}

/// An operator's request to create an API key that has a trust rule in place of a secret.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "trustRule": {
    "issuer": "https://token.actions.githubusercontent.com", "audience": "evermind",
    "subject": "repo:acme/*" } }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TrustRuleRequest {
    /// The tokens that act as the API key.
    pub trust_rule: TrustRule,
    /// A display name: 1 to 128 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The expiry: a future date (`2027-01-31`, meaning midnight UTC) or timestamp
    /// (`2027-01-31T12:00:00Z`). By default the key does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// Restricts the API key to locks whose keys start with this prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The permissions: any of `acquire`, `read`, `force`, `long_lease` and `freeze`. The default
    /// is `acquire` and `read`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Vec<String>>,
    /// The id of a trust rule of this licence, which is replaced atomically. If only `name`, `ca` or
    /// `jwks` change, the key keeps its id. Otherwise it is deleted, and its waiting acquires get
    /// 503. They keep their positions if they are repeated with a token that is still accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
}

/// A newly created trust rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = TrustRuleResponse))]
#[serde(rename_all = "camelCase")]
pub struct NewTrustRule {
    /// The public id of its API key, for example `key_7`.
    pub id: String,
    /// A likely mistake: this node could not fetch the issuer's keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
