//! The options of a release.

use std::time::Duration;

use evermind_protocol::{JobOutcome, OUTCOME_MESSAGE_BYTES_MAX, ReleaseRequest};

use crate::clock::as_ms;

/// The options of a release. The default frees the lock at once, and records no outcome.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReleaseOptions {
    /// The time for which the lock stays closed to all clients, up to 366 days. It ends early with
    /// the lock's maximum hold or its session, but not with its lease. More than 24 h needs an
    /// exclusive lock without a session, and the permission `long_lease`.
    pub after: Duration,
    /// The result of the work, for the lock's history.
    pub outcome: Option<JobOutcome>,
    /// A note on `outcome`, which every reader of the lock can see. It is cut to 256 bytes, and
    /// control characters become spaces. It is ignored if it is empty, or without `outcome`.
    pub outcome_message: String,
    /// The fencing token of the grant to release. If the uuid holds another grant or waits, the
    /// release fails with [`Code::GrantEnded`](crate::Code::GrantEnded). The guard of an adopted
    /// lock always sends its own token.
    pub fencing_token: Option<u64>,
}

impl ReleaseOptions {
    /// Returns options that record a success.
    pub fn success() -> Self {
        Self {
            outcome: Some(JobOutcome::Success),
            ..Self::default()
        }
    }

    /// Returns options that record a failure, with a [message](Self::outcome_message).
    pub fn failure(message: impl Into<String>) -> Self {
        Self {
            outcome: Some(JobOutcome::Failure),
            outcome_message: message.into(),
            ..Self::default()
        }
    }

    /// Keeps the lock closed to all clients for [`after`](Self::after), whatever its lease was.
    #[must_use]
    pub fn with_after(self, after: Duration) -> Self {
        Self { after, ..self }
    }

    /// Returns the outcome's message in a form that the cluster accepts.
    pub(crate) fn message(&self) -> Option<String> {
        let mut message = self.outcome_message.replace(char::is_control, " ");
        message.truncate(message.floor_char_boundary(OUTCOME_MESSAGE_BYTES_MAX));
        (self.outcome.is_some() && !message.is_empty()).then_some(message)
    }

    pub(crate) fn request(&self, key: String, uuid: &str) -> ReleaseRequest {
        ReleaseRequest {
            key: Some(key),
            uuid: uuid.to_owned(),
            fencing_token: self.fencing_token,
            after_ms: Some(as_ms(self.after)).filter(|ms| *ms > 0),
            outcome: self.outcome.clone(),
            outcome_message: self.message(),
            ..ReleaseRequest::default()
        }
    }
}
