//! Trust rules: the tokens that act as an API key which has no secret.
//!
//! The table only stores rules. The node that receives a token verifies it, and puts the id of the
//! rule's API key into the command.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::key_terms::KeyTerms;
use crate::limits::{CLAIMS_PER_TRUST_RULE_MAX, KEY_SOURCE_BYTES_MAX};
use crate::names::TrustText;
pub use crate::pattern::{Pattern, PatternError};

/// All trust rules, by the id of their API key. Every change allocates a new map while a reader
/// holds the old one, so [`Arc::ptr_eq`] tells the reader whether anything has changed.
pub type TrustRules = Arc<BTreeMap<KeyId, Arc<TrustRule>>>;

/// The conditions under which a JSON Web Token acts as an API key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRule {
    /// The exact value of the claim `iss`.
    pub issuer: TrustText,
    /// A value that the claim `aud` must contain.
    pub audience: TrustText,
    /// The pattern for the claim `sub`.
    pub subject: Pattern,
    /// The patterns for up to [`CLAIMS_PER_TRUST_RULE_MAX`] other claims, by name or JSON Pointer.
    pub claims: BTreeMap<TrustText, Pattern>,
    /// The source of the keys that verify the token's signature.
    pub keys: KeySource,
}

/// The source of an issuer's public keys. Its text has at most [`KEY_SOURCE_BYTES_MAX`] bytes, and
/// only the API parses it. Only append variants: they are on disk.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeySource {
    /// The `jwks_uri` in the issuer's `OpenID` discovery document.
    Discovery {
        /// The CA certificates (PEM) of the issuer's server; `None` for the node's trust store.
        ca: Option<String>,
    },
    /// The text of a JWK Set (RFC 7517).
    Inline(String),
}

impl TrustRule {
    /// Returns `true` if the rule is within the limits that its types do not enforce.
    pub fn is_within_limits(&self) -> bool {
        let bytes = match &self.keys {
            KeySource::Discovery { ca } => ca.as_ref().map_or(0, String::len),
            KeySource::Inline(jwks) => jwks.len(),
        };
        bytes <= KEY_SOURCE_BYTES_MAX && self.claims.len() <= CLAIMS_PER_TRUST_RULE_MAX
    }

    /// Returns `true` if the rules have the same issuer and audience.
    pub(crate) fn has_audience_of(&self, other: &Self) -> bool {
        self.audience == other.audience && self.issuer == other.issuer
    }

    /// Returns `true` if the rules are equal except for their key sources.
    pub(crate) fn has_conditions_of(&self, other: &Self) -> bool {
        self.has_audience_of(other) && self.subject == other.subject && self.claims == other.claims
    }

    /// Returns `true` if a token with one audience, and one value for each claim, can match both.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let mut claims = self.claims.iter();
        self.has_audience_of(other)
            && self.subject.overlaps(&other.subject)
            && claims.all(|(name, own)| other.claims.get(name).is_none_or(|it| own.overlaps(it)))
    }
}

/// An operator's request to create an API key with a trust rule.
///
/// It is checked in this order, and a refusal changes nothing:
///
/// 1. The licence must exist and be active, and `terms` must not have expired.
/// 2. `replaces` must be a trust rule of this licence, and `hash` must be neither in use nor
///    remembered as deleted ([`crate::outcome::Refusal::ApiKeyNotFound`]).
/// 3. The rule must be within its limits ([`crate::outcome::Limit::TrustRules`]).
/// 4. Apart from `replaces`, no rule with its issuer and audience may conflict with it
///    ([`crate::outcome::Refusal::TrustRuleConflict`], with the lowest such key id). A rule of
///    another licence conflicts until it is deleted. A rule of this licence conflicts until it
///    expires, if it has the same subject and claims, or if it overlaps the new rule and differs in
///    its prefix, permissions or key source.
/// 5. Without `replaces`, the new key must fit [`crate::limits::TRUST_RULES_MAX`] and the limits on
///    API keys. A replacement needs no room, so that a tenant's keys cannot prevent it.
/// 6. If only the name and the key source differ from those of `replaces`, that key gets the new rule
///    and name, and keeps its id and its waits. Otherwise a new key is created, and `replaces` is
///    deleted ([`crate::outcome::RevokeReason::RuleDeleted`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTrustRule {
    /// The licence of the key.
    pub licence: LicenceId,
    /// Random bytes in place of the hash of a secret, under which the key is stored.
    pub hash: KeyHash,
    /// The permissions and restrictions of the key.
    pub terms: KeyTerms,
    /// The tokens that act as the key.
    pub rule: TrustRule,
    /// The key of a rule that this one replaces.
    pub replaces: Option<KeyId>,
}
