//! The renewal loop of locks and sessions.

use std::time::Duration;

use super::lease::Lease;
use crate::client::Client;
use crate::clock::Moment;
use crate::error::Error;

/// The delay after a failed renewal or release.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The minimum delay between renewals, in case a response leaves too little of the lease.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The time limit of one renewal, whatever the client's limit is. Another renewal follows it.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The bounds of the delay after which an unanswered renewal is sent again.
const HEDGE_MIN: Duration = Duration::from_millis(250);
const HEDGE_MAX: Duration = Duration::from_secs(1);

/// The request that renews a lease: an extend, or a keep-alive.
pub(super) trait Renew {
    /// Returns the new deadline.
    fn renew(&mut self) -> impl Future<Output = Result<Moment, Error>> + Send;
}

/// Returns when to renew a lease: when 2/3 of it remains, which leaves time for retries. This may
/// be in the past after a long wait, because the allowance for clock drift grows with the wait.
pub(super) fn due_at(deadline: Moment, length: Duration) -> Moment {
    deadline.minus(length * 2 / 3)
}

/// Returns a client that repeats an unanswered request after 10 % of the lease.
pub(super) fn renewing(client: &Client, length: Duration) -> Client {
    let mut client = client.clone();
    client.fails_fast = false;
    client.nodes.timeout = TIMEOUT;
    client.nodes.hedge_renewal_after = Some((length / 10).clamp(HEDGE_MIN, HEDGE_MAX));
    client
}

/// Renews a lease of the given length until the cluster reports its end. The caller watches the
/// deadline.
pub(super) async fn keep(lease: Lease, length: Duration, mut request: impl Renew) {
    let mut due = due_at(lease.deadline(), length);
    loop {
        lease.timer.sleep_until(due).await;
        due = match request.renew().await {
            Ok(deadline) => {
                lease.renewed(deadline);
                due_at(deadline, length).max(Moment::now().plus(PAUSE_MIN))
            }
            Err(error) => {
                if let Some(loss) = error.to_loss(None) {
                    return lease.end(loss.code, &loss.reason);
                }
                lease.failed(error.to_string());
                Moment::now().plus(RETRY_AFTER)
            }
        };
    }
}
