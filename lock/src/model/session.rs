//! Sessions: one keep-alive renews all of a client's locks.

use serde::{Deserialize, Serialize};

use crate::description::Description;
use crate::ids::{KeyId, SessionId};
use crate::job_outcome::JobOutcome;
use crate::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use crate::lock_event::SessionEnd;
use crate::names::{Owner, TenantId};
use crate::request::Idempotency;

/// A request to open, keep alive or close a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionCommand {
    /// The caller's API key, which must belong to the same tenant as the session.
    pub caller: KeyId,
    /// The id of the session.
    pub id: SessionId,
    /// The requested change.
    pub step: SessionStep,
}

/// The operation of a [`SessionCommand`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Closes the session, releasing its locks and cancelling its waits. Has no effect on a supervised
    /// session.
    Close,
    /// Resets the session's time to live, and marks it as supervised: a job runs under its locks. Needs
    /// cluster version 6.
    KeepSupervised,
    /// Closes the session, even if it is supervised. Its locks are released with the outcome of its
    /// job. Needs cluster version 6.
    CloseSupervised(Option<JobOutcome>),
}

impl SessionStep {
    /// Returns `true` if the step resets the time to live of an open session.
    pub fn is_keep_alive(&self) -> bool {
        matches!(self, Self::KeepAlive | Self::KeepSupervised)
    }
}

/// A request to close another client's session without knowing its secret id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloseSession {
    /// The caller's API key; `None` for an operator. The key must have the `force` permission, must
    /// not be restricted to a prefix, and can close only its own tenant's sessions.
    pub caller: Option<KeyId>,
    /// The tenant that owns the session.
    pub tenant: TenantId,
    /// The session's public number: see [`crate::view::SessionView::number`].
    pub number: u64,
    /// True to end the session's grants at once. Otherwise they last until it would have expired.
    pub is_immediate: bool,
}

/// The replicated state of a client session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub(crate) tenant: TenantId,
    /// The public number that listings show instead of the secret id.
    pub(crate) number: u64,
    pub(crate) api_key: KeyId,
    pub(crate) opened_ms: u64,
    pub(crate) ttl_ms: u64,
    /// The session expires once cluster time exceeds this.
    pub(crate) ends_ms: u64,
    /// The cluster time in ms of the close that ended the session's grants, if there was one.
    pub(crate) closed_ms: Option<u64>,
    /// The cluster time in ms of the first forced close, if there was one. It ends the session's waits.
    pub(crate) forced_ms: Option<u64>,
    pub(crate) description: Description,
    /// True if keep-alives and acquires are refused, after a restore from a backup or a forced close.
    pub(crate) runs_out: bool,
    pub(crate) forced_count: u64,
    /// The layout is frozen, so a variant of the record stores these.
    #[serde(skip)]
    pub(crate) additions: SessionAdditions,
}

/// The state of a session that needs cluster version 6.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionAdditions {
    /// True if only [`SessionStep::CloseSupervised`] closes the session.
    pub(crate) is_supervised: bool,
    /// The outcome that the close has reported. Its grants can end in later entries.
    pub(crate) outcome: Option<JobOutcome>,
    /// The name of the first caller that has closed the session by force.
    pub(crate) forced_by: Option<Owner>,
}

impl Session {
    /// Returns a new session. Its number is assigned when it is stored.
    pub(crate) fn new(
        tenant: TenantId,
        api_key: KeyId,
        ttl_ms: u64,
        description: Description,
        now_ms: u64,
    ) -> Self {
        let ttl_ms = ttl_ms.clamp(SESSION_MS_MIN, LEASE_MS_MAX);
        Self {
            tenant,
            number: 0,
            api_key,
            opened_ms: now_ms,
            ttl_ms,
            ends_ms: now_ms.saturating_add(ttl_ms),
            closed_ms: None,
            forced_ms: None,
            description,
            runs_out: false,
            forced_count: 0,
            additions: SessionAdditions::default(),
        }
    }

    /// Returns the session as restored from a backup, or `None` if it had expired or been closed.
    /// The session gets a full TTL, because its client may have renewed it after the backup, unless it
    /// was closed by force.
    /// Further keep-alives are refused: this tells the client that any locks that it acquired after
    /// the backup are lost.
    pub(crate) fn restored(self, now_ms: u64) -> Option<Self> {
        let ends_ms = match self.forced_ms {
            Some(_) => self.ends_ms,
            None => now_ms.saturating_add(self.ttl_ms),
        };
        (self.over_ms() > now_ms).then_some(Self {
            ends_ms,
            runs_out: true,
            ..self
        })
    }

    /// Returns the cluster time from which the session counts as closed or expired, in ms.
    pub(crate) fn over_ms(&self) -> u64 {
        crate::mutant!(SessionExpiresEarly: if self.closed_ms.is_none() { return self.ends_ms - self.ttl_ms / 2 });
        self.closed_ms.unwrap_or(self.ends_ms.saturating_add(1))
    }

    /// Returns the cluster time from which the session's waits count as ended, in ms.
    pub(crate) fn waits_over_ms(&self) -> u64 {
        self.forced_ms.unwrap_or_else(|| self.over_ms())
    }

    /// Returns the reason why the session ends at [`Self::over_ms`].
    pub(crate) fn end(&self) -> SessionEnd {
        match (self.forced_ms, self.closed_ms) {
            (Some(_), _) => SessionEnd::ForceClosed,
            (None, Some(_)) => SessionEnd::Closed,
            (None, None) => SessionEnd::Expired,
        }
    }
}
