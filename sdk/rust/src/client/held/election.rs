//! Leader election: a lock that its candidates wait for without a time limit.

use std::time::Duration;

use evermind_protocol::{AcquireRequest, Code, Metadata, Wait};

use super::guard::LockGuard;
use crate::client::{Client, Role};
use crate::error::Error;

/// The delay before a candidate retries after a failure, on top of the client's back-off.
const PAUSE: Duration = Duration::from_secs(1);

impl Client {
    /// Waits until this candidate is the leader, through outages of any length. The request's key
    /// names the election, its `owner` is shown to observers, and its wait is ignored. The default
    /// metadata is `{"election": true}`, by which the console tells a standby from a stuck job.
    ///
    /// The term lasts until the guard is [lost](crate::HeldLock::lost), released or dropped.
    /// Dropping the future withdraws the candidate.
    ///
    /// # Errors
    ///
    /// Only errors that a retry would not fix, such as [`Code::Unauthorized`], or
    /// [`Code::Evicted`] if an operator removed the candidate.
    pub async fn campaign(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        self.campaign_with(request, |_| {}).await
    }

    /// Like [`Client::campaign`], and calls `on_retry` with each error that the candidate outlasts.
    pub async fn campaign_with(
        &self,
        request: &AcquireRequest,
        mut on_retry: impl FnMut(&Error),
    ) -> Result<LockGuard, Error> {
        let mut request = request.clone().with_wait(Wait::lasting(Duration::MAX));
        let marker = || Metadata::from_iter([("election".to_owned(), true.into())]);
        request.metadata.get_or_insert_with(marker);
        let candidate = Self {
            role: Role::Candidate,
            ..self.clone()
        };
        loop {
            match candidate.lock(&request).await {
                Err(error) if error.code() == Some(&Code::LockHeld) => {}
                Err(error) if is_transient(&error) => on_retry(&error),
                outcome => return outcome,
            }
            tokio::select! {
                () = tokio::time::sleep(PAUSE) => {}
                () = self.until_closed() => return Err(Error::Closed),
            }
        }
    }
}

fn is_transient(error: &Error) -> bool {
    let has_ended = matches!(error, Error::Lost(_)) || error.code() == Some(&Code::GrantEnded);
    has_ended || error.is_temporary()
}
