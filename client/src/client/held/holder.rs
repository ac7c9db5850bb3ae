//! Releases a uuid that holds a lock, or may hold it.

use std::time::Duration;

use evermind_protocol::{AcquireRequest, Grant};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::lease::Lease;
use super::renewal::RETRY_AFTER;
use crate::client::Client;
use crate::error::Error;
use crate::response::Response;

/// A uuid that may hold a lock. Dropping it releases the lock in the background.
pub(in crate::client) struct Holder {
    release: Option<Release>,
}

/// The session of a lock.
pub(in crate::client) struct InSession {
    pub(super) lease: Lease,
    /// Makes [`Session::released`](super::Session::released) wait for the release.
    pub(super) _pending: watch::Receiver<()>,
}

struct Release {
    client: Client,
    /// One key is enough to release a multi-key lock.
    key: String,
    uuid: String,
    after: Duration,
    /// The lock of a session does not expire, so its release is repeated while the session lasts.
    session: Option<InSession>,
    /// Makes [`Client::close`] wait for the release.
    _pending: watch::Receiver<bool>,
}

impl Holder {
    /// Creates the holder of `request`, which must have a uuid.
    pub(super) fn new(
        client: &Client,
        request: &AcquireRequest,
        session: Option<InSession>,
    ) -> Self {
        let release = Release {
            client: client.for_cleanup(),
            key: request.all_keys().first().cloned().unwrap_or_default(),
            uuid: request.uuid.clone().unwrap_or_default(),
            after: Duration::ZERO,
            session,
            _pending: client.closed.subscribe(),
        };
        Self {
            release: Some(release),
        }
    }

    /// Sends an acquire whose uuid no other request uses. Releases the uuid in the background if
    /// the acquire is cancelled, or its outcome is unknown.
    pub(in crate::client) async fn acquire(
        client: &Client,
        request: &AcquireRequest,
        session: Option<InSession>,
    ) -> Result<(Self, Response<Grant>), Error> {
        if *client.closed.borrow() {
            return Err(Error::Closed);
        }
        // With the client id of the acquire, the release tells the cluster that the acquire is
        // settled. A delayed copy of the acquire can then not be granted after the release.
        let mut client = client.clone();
        client.nodes.pin_client_id();
        let holder = Self::new(&client, request, session);
        match client.send_acquire(request.clone()).await {
            Ok(grant) => Ok((holder, grant)),
            Err(error) => {
                if error.is_definite() {
                    holder.forget();
                }
                Err(error)
            }
        }
    }

    /// Leaves the lock as it is.
    pub(in crate::client) fn forget(mut self) {
        self.release = None;
    }

    /// Releases the lock within 2 s. In a session, an unconfirmed release continues in the
    /// background.
    pub(super) async fn release(mut self, after: Duration) -> Result<(), Error> {
        let Some(release) = &mut self.release else {
            return Ok(());
        };
        release.after = after;
        // The acquire was answered, and its client id may have been idle for too long since.
        release.client.nodes.pinned = None;
        let outcome = release.send().await;
        if !release.must_repeat(&outcome) {
            self.forget();
        }
        outcome
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        // Without a runtime the lock expires with its lease or its session.
        if let (Some(release), Ok(runtime)) = (self.release.take(), Handle::try_current()) {
            runtime.spawn(release.in_background());
        }
    }
}

impl Release {
    async fn in_background(self) {
        loop {
            // A cancelled acquire stays in its batch, and the node sees no disconnect. So repeat
            // the release until one attempt has begun after the end of that batch.
            let is_in_batch =
                (self.client.nodes.pinned.as_ref()).is_some_and(|it| it.is_in_batch());
            let outcome = self.send().await;
            if !(self.must_repeat(&outcome) || (is_in_batch && is_unconfirmed(&outcome))) {
                return;
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    async fn send(&self) -> Result<(), Error> {
        let release = self.client.release_after(&self.key, &self.uuid, self.after);
        self.client.briefly(release).await.map(drop)
    }

    fn must_repeat(&self, outcome: &Result<(), Error>) -> bool {
        is_unconfirmed(outcome)
            && (self.session.as_ref()).is_some_and(|session| session.lease.loss().is_none())
    }
}

fn is_unconfirmed(outcome: &Result<(), Error>) -> bool {
    outcome.as_ref().is_err_and(|error| !error.is_definite())
}
