//! The lock of a `lock run`: extending and releasing it.

use std::time::Duration;

use evermind_client::{Client, Code, Error, Extended, Response};

const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) enum Released {
    Yes,
    /// The lock had already expired or been released.
    HadEnded(String),
    Unknown(String),
}

/// The lock that this process holds, or may hold.
pub(super) struct OwnLock {
    pub(super) client: Client,
    /// A client with a short response timeout, used to extend the lease.
    pub(super) extender: Client,
    pub(super) key: String,
    pub(super) uuid: String,
}

impl OwnLock {
    /// Extends the lease by `by_ms`, or by less if `--max-hold` caps it.
    pub(super) async fn extend(&self, by_ms: u64) -> Result<Response<Extended>, Error> {
        let extend = |by_ms| self.extender.extend(&self.key, &self.uuid, by_ms);
        let extended = extend(by_ms).await;
        if let Err(Error::Refused(problem)) = &extended
            && let Some(left_ms @ 1..) = problem.max_hold_left_ms
        {
            return extend(left_ms).await;
        }
        extended
    }

    pub(super) async fn release(&self) -> Released {
        let release = self.client.release(&self.key, &self.uuid);
        match tokio::time::timeout(RELEASE_TIMEOUT, release).await {
            Ok(Ok(_)) => Released::Yes,
            Ok(Err(error)) if has_ended(&error) => Released::HadEnded(error.to_string()),
            Ok(Err(error)) => Released::Unknown(error.to_string()),
            Err(_) => Released::Unknown("no response within 2 s".to_owned()),
        }
    }
}

/// Returns `true` if the error means that this process no longer holds the lock.
pub(super) fn has_ended(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(Code::NotOwner | Code::LockNotFound | Code::GrantEnded | Code::ForceReleased)
    )
}
