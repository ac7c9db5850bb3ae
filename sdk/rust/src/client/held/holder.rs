//! Releases a uuid that holds a lock, or may hold it.

use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::{AcquireRequest, Grant};
use tokio::runtime::Handle;

use super::release::{Persistence, Release, ReleasePlan, ReleaseResult, Target};
use crate::client::Client;
use crate::error::Error;
use crate::operations::Pinned;
use crate::response::Response;

/// The server's default for a request without a lease.
const LEASE_DEFAULT: Duration = Duration::from_secs(10);
/// The longest time to live of a session, for a lock whose session the client does not follow.
const TTL_MAX: Duration = Duration::from_hours(24);
/// The interval at which a clean-up checks whether the batch of its acquire has ended.
const BATCH_POLL: Duration = Duration::from_millis(100);

/// A uuid that may hold a lock. Dropping it releases the lock in the background.
pub(in crate::client) struct Holder {
    release: Option<Release>,
    /// Runs the clean-up if the holder is dropped outside any runtime.
    runtime: Handle,
}

impl Holder {
    /// Creates the holder of `request`, which must have a uuid.
    pub(super) fn new(client: &Client, request: &AcquireRequest, persistence: Persistence) -> Self {
        let target = Target::Lock {
            key: request.all_keys().first().cloned().unwrap_or_default(),
            uuid: request.uuid.clone().unwrap_or_default(),
        };
        Self {
            release: Some(Release::new(client, target, persistence)),
            runtime: Handle::current(),
        }
    }

    /// Sends an acquire whose uuid no other request uses. Releases the uuid in the background if
    /// the acquire is cancelled, or its outcome is unknown: by default, for the requested lease.
    pub(in crate::client) async fn acquire(
        client: &Client,
        request: &AcquireRequest,
        persistence: Option<Persistence>,
    ) -> Result<(Self, Response<Grant>), Error> {
        if client.is_closed() {
            return Err(Error::Closed);
        }
        let lease = match request.lease_ms {
            Some(lease_ms) => Duration::from_millis(lease_ms),
            None if request.session.is_some() => TTL_MAX,
            None if request.no_expiry => Duration::MAX,
            None => LEASE_DEFAULT,
        };
        // With the client id of the acquire, the release tells the cluster that the acquire is
        // settled. A delayed copy of the acquire can then not be granted after the release.
        let mut client = client.clone();
        let pinned = Arc::<Pinned>::default();
        client.nodes.pinned = Some(Arc::clone(&pinned));
        let holder = Self::new(
            &client,
            request,
            persistence.unwrap_or(Persistence::Lease(lease)),
        );
        match client.send_acquire(request).await {
            Ok(grant) => Ok((holder, grant)),
            Err(error) => {
                // Only a decision about the lock reveals the outcome of earlier requests.
                let is_decision =
                    matches!(&error, Error::Refused(it) if matches!(it.status, 404 | 409 | 423));
                if error.is_definite() && (is_decision || pinned.requests() <= 1) {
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

    /// Releases the lock, whose key is `granted`: see [`Release::send`].
    pub(super) async fn release(mut self, granted: &str, plan: ReleasePlan) -> ReleaseResult {
        let Some(mut release) = self.release.take() else {
            return Ok(None);
        };
        release.plan = plan;
        if let Target::Lock { key, .. } = &mut release.target {
            granted.clone_into(key);
        }
        // The acquire was answered, and its client id may have been idle for too long since.
        release.client.nodes.pinned = None;
        Arc::new(release).send().await
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            // If the runtime has shut down, the lock expires with its lease or its session.
            let runtime = Handle::try_current().unwrap_or_else(|_| self.runtime.clone());
            runtime.spawn(clean_up(Arc::new(release)));
        }
    }
}

async fn clean_up(release: Arc<Release>) {
    let client = &release.client;
    let Some(acquire) = client
        .nodes
        .pinned
        .as_ref()
        .filter(|acquire| acquire.requests() > 0)
    else {
        return;
    };
    // A cancelled acquire stays in its batch, which the release may overtake.
    let may_overtake = acquire.is_in_batch();
    let outcome = Arc::clone(&release).send().await;
    if may_overtake && outcome.is_err() {
        while acquire.is_in_batch() && !client.is_closed() {
            tokio::time::sleep(BATCH_POLL).await;
        }
        if acquire.was_granted() {
            let _ = release.send().await;
        }
    }
}
