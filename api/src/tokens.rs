//! Authenticates JSON Web Tokens by the trust rules of API keys.
//!
//! Nothing here is replicated. Each node fetches the issuers' keys for itself, and remembers the
//! tokens that it has verified, so that a reused token costs one hash, like an API key.

pub(crate) mod discovery;
mod issuer;
pub(crate) mod jwt;
pub(crate) mod key_set;
mod verifier;

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::KeyHash;
use evermind_raft::api::{Consistency, NodeError};
use futures_util::FutureExt as _;
use parking_lot::Mutex;

pub(crate) use self::verifier::Token;
use self::verifier::{Rejection, Verifier};
use crate::admission::batches::BatchLimits;
use crate::backend::{Backend, Clock};
use crate::contract::problem::Problem;

/// The work of checking one token, in batched operations.
const CHECK_COST: usize = 64;

/// The interval at which a node looks for new rules, if no token makes it look.
pub(crate) const FOLLOW_RULES_EVERY: Duration = Duration::from_secs(5);

/// The verifier for the newest trust rules that this node has applied.
#[derive(Default)]
pub(crate) struct Tokens(Mutex<Arc<Verifier>>);

impl Tokens {
    /// Returns the token with this hash if it was verified under the current rules and keys. It may
    /// have expired since.
    pub(crate) fn remembered(&self, backend: &impl Backend, hash: &KeyHash) -> Option<Arc<Token>> {
        self.verifier(backend).remembered(hash)
    }

    /// Verifies the token `text`, and remembers it under `hash`.
    ///
    /// Fails with 401, or with 503 if the cluster or the issuer is needed and does not respond.
    pub(crate) async fn verify(
        &self,
        backend: &impl Backend,
        turns: &BatchLimits,
        text: &[u8],
        hash: KeyHash,
    ) -> Result<Arc<Token>, Problem> {
        let mut has_caught_up = false;
        let mut has_refreshed = false;
        loop {
            // Anyone can send a token, so all of them together get the CPU share of one tenant.
            turns.start_as_stranger(CHECK_COST).await;
            let now_ms = backend.now_ms(Clock::Wall);
            match self.verifier(backend).verify(text, hash, now_ms) {
                Ok(token) => return Ok(token),
                Err(Rejection::Invalid(problem)) => return Err(problem),
                // The rule may have just been created through another node.
                Err(_) if !has_caught_up => {
                    let read = backend.read(Consistency::Linearizable, |_| ()).await;
                    read.map_err(not_read)?;
                    has_caught_up = true;
                }
                Err(Rejection::UnknownKey(issuer, tried)) if !has_refreshed => {
                    issuer.refresh(&tried).await?;
                    has_refreshed = true;
                }
                Err(rejection) => return Err(rejection.into()),
            }
        }
    }

    /// Starts to fetch the keys of new issuers, so that they are known before an outage.
    pub(crate) fn follow_rules(&self, backend: &impl Backend) {
        self.verifier(backend);
    }

    fn verifier(&self, backend: &impl Backend) -> Arc<Verifier> {
        // The rules are read under the mutex, so that older rules never replace newer ones.
        let mut verifier = self.0.lock();
        let rules = backend.read(Consistency::Stale, |table| Arc::clone(table.trust_rules()));
        if let Some(Ok(rules)) = rules.now_or_never()
            && !verifier.is_for(&rules)
        {
            *verifier = Arc::new(verifier.with_rules(rules));
        }
        Arc::clone(&verifier)
    }
}

/// Converts the error of a read that checks a credential. It proposes nothing, so its outcome is
/// never unknown.
pub(crate) fn not_read(error: NodeError) -> Problem {
    let retry_after = Duration::from_secs(1);
    match error {
        NodeError::Unknown => NodeError::NoLeader { retry_after }.into(),
        error => error.into(),
    }
}
