//! Join tokens, with which an operator authorises nodes to join the cluster.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use evermind_lock::command::NodeId;
use evermind_storage::codec;
use evermind_storage::data_dir::ClusterId;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use super::identity::Secret;

/// Token prefix, including the format version.
const PREFIX: &str = "evj1_";
/// Prefix of a token that names a member to replace, or forbids replacing any member.
const PREFIX_REPLACES: &str = "evj2_";
const LABEL: &[u8] = b"evermind join token 1";

/// The member that a joining node replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Replaces {
    /// If a member has the new node's peer address, replaces that member once it is unreachable.
    #[default]
    ByAddress,
    /// Replaces the member with this id, at any address, as soon as the new node has caught up.
    Node(NodeId),
    /// Replaces no member. The join is rejected if a member already has the new node's address.
    Nobody,
}

/// The contents of a join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTerms {
    /// The cluster to join.
    pub cluster: ClusterId,
    /// A random id, unique among the tokens of a cluster.
    pub id: u64,
    /// Maximum number of nodes that may join with the token.
    pub uses: u32,
    /// Expiry time, in ms since 1970.
    pub expires_ms: u64,
    /// The member that the joining node replaces. The token's HMAC covers this field, but serde
    /// skips it, so that Evermind 0.1.0 can still decode the other fields.
    #[serde(skip)]
    pub replaces: Replaces,
}

/// A join token, authenticated by an HMAC of the cluster secret (RFC 2104). The cluster keeps no
/// list of issued tokens.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    terms: JoinTerms,
    proof: [u8; 16],
}

/// The error for a string that is not a join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a join token: expected a complete token that starts with {PREFIX} or {PREFIX_REPLACES}"
)]
pub struct NotAToken;

impl JoinToken {
    /// Creates a token signed with the cluster secret. If `secret` is `None`, anyone can forge it.
    pub fn new(secret: Option<&Secret>, terms: JoinTerms) -> Self {
        let key = secret.map_or(&[][..], Secret::first);
        let whole = mac(key, &terms).finalize().into_bytes();
        let mut proof = [0; 16];
        proof.copy_from_slice(&whole[..16]);
        Self { terms, proof }
    }

    /// Returns the contents of the token, if it was created with this secret.
    pub fn verify(&self, secret: Option<&Secret>) -> Option<JoinTerms> {
        let is_of = |key| {
            let mac = mac(key, &self.terms);
            mac.verify_truncated_left(&self.proof).is_ok()
        };
        let is_valid = match secret {
            Some(secret) => secret.accepted().any(is_of),
            None => is_of(&[]),
        };
        is_valid.then_some(self.terms)
    }

    /// Returns the token's id, unverified.
    pub(crate) fn id(&self) -> u64 {
        self.terms.id
    }

    pub(crate) fn replaces(&self) -> Replaces {
        self.terms.replaces
    }

    /// Sets the member that the joining node replaces. Call this after deserialising a token,
    /// because serde skips the `replaces` field.
    pub(crate) fn with(mut self, replaces: Replaces) -> Self {
        self.terms.replaces = replaces;
        self
    }

    /// Returns the id of the cluster to join, without verifying the token.
    pub fn cluster(&self) -> ClusterId {
        self.terms.cluster
    }
}

fn mac(key: &[u8], terms: &JoinTerms) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of every length");
    mac.update(LABEL);
    mac.update(&codec::encode(terms));
    if terms.replaces != Replaces::ByAddress {
        mac.update(&codec::encode(&terms.replaces));
    }
    mac
}

/// Omits the token's HMAC, which is secret.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JoinToken").field(&self.terms).finish()
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, bytes) = match self.terms.replaces {
            Replaces::ByAddress => (PREFIX, codec::encode(self)),
            replaces => (PREFIX_REPLACES, codec::encode(&(self, replaces))),
        };
        write!(f, "{prefix}{}", HEXLOWER.encode(&bytes))
    }
}

impl FromStr for JoinToken {
    type Err = NotAToken;

    fn from_str(text: &str) -> Result<Self, NotAToken> {
        let (prefix, digits) = text
            .trim()
            .split_at_checked(PREFIX.len())
            .ok_or(NotAToken)?;
        let bytes = HEXLOWER.decode(digits.as_bytes()).map_err(|_| NotAToken)?;
        let token = match prefix {
            PREFIX => codec::decode(&bytes),
            PREFIX_REPLACES => {
                codec::decode(&bytes).map(|(token, replaces)| Self::with(token, replaces))
            }
            _ => return Err(NotAToken),
        };
        token.map_err(|_| NotAToken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_for_its_terms_and_its_secret_only() {
        let terms = JoinTerms {
            cluster: [7; 16],
            id: 9,
            uses: 1,
            expires_ms: 1_800_000_000_000,
            replaces: Replaces::ByAddress,
        };
        let (secret, other) = (Secret::new(*b"a secret"), Secret::new(*b"another!"));
        let token = JoinToken::new(Some(&secret), terms);
        let read: JoinToken = token.to_string().parse().expect("our own text");
        assert_eq!(read.verify(Some(&secret)), Some(terms));
        assert_eq!(read.verify(Some(&other)), None);
        // During a rotation of the secret.
        assert_eq!(read.verify(Some(&other.or(*b"a secret"))), Some(terms));
        assert_eq!(read.verify(None), None);
        let greedy = JoinToken {
            terms: JoinTerms { uses: 99, ..terms },
            ..token
        };
        assert_eq!(greedy.verify(Some(&secret)), None);
        let all = [
            Replaces::ByAddress,
            Replaces::Node(2),
            Replaces::Node(3),
            Replaces::Nobody,
        ];
        for replaces in all {
            let token = JoinToken::new(Some(&secret), JoinTerms { replaces, ..terms });
            assert_eq!(token.to_string().parse(), Ok(token));
            for claimed in all {
                let is_valid = token.with(claimed).verify(Some(&secret)).is_some();
                assert_eq!(is_valid, claimed == replaces, "{replaces:?} as {claimed:?}");
            }
        }
        for text in ["", "evj1_", "evk_00", &token.to_string()[..40]] {
            assert_eq!(text.parse::<JoinToken>(), Err(NotAToken), "{text}");
        }
    }
}
