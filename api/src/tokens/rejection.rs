//! The reasons to refuse a token.

use std::sync::Arc;

use futures_util::future::join_all;

use super::issuer::Issuer;
use super::jwt::refused;
use crate::contract::key_set::KeySet;
use crate::contract::problem::Problem;

/// The reason why a token is not accepted.
pub(super) enum Rejection {
    /// No rule could accept it.
    Invalid(Problem),
    /// These rules do not accept it.
    Untrusted(Problem),
    /// No known key has signed it.
    Unsigned(Tried),
}

/// The keys that did not verify a token.
#[derive(Default)]
pub(super) struct Tried {
    pub(super) sources: Vec<(Issuer, Arc<KeySet>)>,
    /// True if one of them has the token's key id.
    pub(super) is_key_known: bool,
}

impl Tried {
    /// Waits for the current keys, and returns `false` if an issuer does not respond. A known key
    /// id counts too, because some issuers give a new key the id of the old one.
    pub(super) async fn refresh(self) -> bool {
        let sources = self.sources.into_iter();
        let each = sources.map(|(issuer, keys)| issuer.refresh(keys, self.is_key_known));
        !join_all(each).await.contains(&false)
    }

    /// Returns `true` if the keys of a source have not arrived yet.
    pub(super) fn is_incomplete(&self) -> bool {
        self.sources.iter().any(|(_, keys)| keys.is_empty())
    }
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Invalid(problem) | Rejection::Untrusted(problem) => problem,
            Rejection::Unsigned(tried) if tried.is_key_known => refused("its signature is invalid"),
            Rejection::Unsigned(_) => {
                refused("its signature is not from any key (`kid`) of its issuer")
            }
        }
    }
}
