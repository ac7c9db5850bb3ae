//! Sessions: one keep-alive renews all of a client's locks.

use serde::{Deserialize, Serialize};

use crate::description::Description;
use crate::ids::{KeyId, SessionId};
use crate::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use crate::names::IdentityId;
use crate::request::Idempotency;

/// A request to open, keep alive or close a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionCommand {
    /// The caller's API key, which must belong to the same tenant identity as the session.
    pub caller: KeyId,
    /// The id of the session.
    pub id: SessionId,
    /// The requested change.
    pub step: SessionStep,
}

/// The operation of a [`SessionCommand`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionStep {
    /// Opens the session.
    Open {
        /// The time to live without a keep-alive, in ms: [`SESSION_MS_MIN`] to [`LEASE_MS_MAX`].
        ttl_ms: u64,
        /// The default owner label and metadata of the session's locks and waits.
        description: Description,
        /// Identifies retries of this request. A retry returns the session that was opened first.
        idempotency: Option<Idempotency>,
    },
    /// Resets the session's time to live.
    KeepAlive,
    /// Closes the session, releasing its locks and cancelling its waits.
    Close,
}

/// The replicated state of a client session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub(crate) identity: IdentityId,
    pub(crate) ttl_ms: u64,
    /// The session expires once cluster time exceeds this.
    pub(crate) ends_ms: u64,
    /// The cluster time at which the client closed the session, in ms.
    pub(crate) closed_ms: Option<u64>,
    pub(crate) description: Description,
    /// True if the session was restored from a backup, so that keep-alives are refused.
    pub(crate) runs_out: bool,
}

impl Session {
    pub(crate) fn new(
        identity: IdentityId,
        ttl_ms: u64,
        description: Description,
        now_ms: u64,
    ) -> Self {
        let ttl_ms = ttl_ms.clamp(SESSION_MS_MIN, LEASE_MS_MAX);
        Self {
            identity,
            ttl_ms,
            ends_ms: now_ms.saturating_add(ttl_ms),
            closed_ms: None,
            description,
            runs_out: false,
        }
    }

    /// Returns the session as restored from a backup, or `None` if it had ended. The session gets a
    /// full TTL, as its client may have renewed it after the backup. Further keep-alives are
    /// refused, so that the client learns that locks acquired after the backup are lost.
    pub(crate) fn restored(self, now_ms: u64) -> Option<Self> {
        let ends_ms = now_ms.saturating_add(self.ttl_ms);
        (self.over_ms() > now_ms).then_some(Self {
            ends_ms,
            runs_out: true,
            ..self
        })
    }

    /// Returns the cluster time from which the session counts as closed or expired, in ms.
    pub(crate) fn over_ms(&self) -> u64 {
        self.closed_ms.unwrap_or(self.ends_ms.saturating_add(1))
    }
}
