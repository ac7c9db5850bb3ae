//! Sessions: locks that last as long as their client is alive, however many there are.

use serde::{Deserialize, Serialize};

use crate::description::Description;
use crate::ids::{KeyId, SessionId};
use crate::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use crate::names::IdentityId;
use crate::request::Idempotency;

/// What a client does with its session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionCommand {
    /// The API key. Its identity must be that of the session.
    pub caller: KeyId,
    /// The session.
    pub id: SessionId,
    /// What to do.
    pub step: SessionStep,
}

/// See [`SessionCommand`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionStep {
    /// Opens it.
    Open {
        /// How long it lasts without a sign of life: [`SESSION_MS_MIN`] to [`LEASE_MS_MAX`].
        ttl_ms: u64,
        /// What others see of its locks and waits, if their acquires say nothing.
        description: Description,
        /// Identifies retries of this request, which get the session of the first attempt.
        idempotency: Option<Idempotency>,
    },
    /// A sign of life: it lasts for its whole time again.
    KeepAlive,
    /// Ends it, with its locks and waits.
    Close,
}

/// A session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub(crate) identity: IdentityId,
    pub(crate) ttl_ms: u64,
    /// It is over once cluster time is past this.
    pub(crate) ends_ms: u64,
    /// Cluster time at which its client closed it.
    pub(crate) closed_ms: Option<u64>,
    pub(crate) description: Description,
    /// Nobody can keep it alive any more: see [`Session::restored`].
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

    /// The session after a restore; `None` if it was over. Its client may have kept it alive since the backup, so it
    /// lasts for its whole time. It cannot be kept longer: its client may also have acquired locks that the backup does
    /// not know, and must learn that those are lost.
    pub(crate) fn restored(self, now_ms: u64) -> Option<Self> {
        let ends_ms = now_ms.saturating_add(self.ttl_ms);
        (self.over_ms() > now_ms).then_some(Self {
            ends_ms,
            runs_out: true,
            ..self
        })
    }

    /// The first ms of cluster time in which it is over.
    pub(crate) fn over_ms(&self) -> u64 {
        self.closed_ms.unwrap_or(self.ends_ms.saturating_add(1))
    }
}
