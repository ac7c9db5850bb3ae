//! The renewal loop of locks and sessions.

use std::time::Duration;

use super::lease::Lease;
use crate::client::Client;
use crate::clock::{Moment, TRUST_MAX};
use crate::error::Error;

/// The delay after a failed renewal or release.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The minimum delay between renewals, in case a response leaves too little of the lease.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The time limit of one renewal, whatever the client's limit is. Another renewal follows it.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a lease above 24 h is renewed, so that its holder learns of a loss.
const CONFIRM_INTERVAL: Duration = Duration::from_mins(1);

/// The request that renews a lease: an extend, or a keep-alive.
pub(super) trait Renew {
    /// Returns the new deadline. The hedges of the request are spread until the `current` one.
    fn renew(&mut self, current: Moment) -> impl Future<Output = Result<Moment, Error>> + Send;
}

/// Returns when to renew a lease: when 2/3 of it remains, which leaves time for retries. This may
/// be in the past after a long wait, because the allowance for clock drift grows with the wait.
pub(super) fn due_at(deadline: Moment, length: Duration) -> Moment {
    deadline.minus(length.min(TRUST_MAX) * 2 / 3)
}

/// Returns when to renew a lease whose `deadline` has just been confirmed.
fn next_due(deadline: Moment, length: Duration) -> Moment {
    if length > TRUST_MAX {
        Moment::now().plus(CONFIRM_INTERVAL.min(deadline.left() / 3))
    } else {
        due_at(deadline, length)
    }
}

/// Returns a client whose calls outlast the usual time limit.
pub(super) fn renewing(client: &Client) -> Client {
    let mut client = client.clone();
    client.fails_fast = false;
    client.nodes.timeout = TIMEOUT;
    client
}

/// Renews a lease of the given length until the cluster reports its end. The caller watches the
/// deadline.
pub(super) async fn keep(lease: Lease, length: Duration, mut request: impl Renew) {
    let mut due = next_due(lease.deadline(), length);
    loop {
        lease.timer.sleep_until(due).await;
        due = match request.renew(lease.deadline()).await {
            Ok(deadline) => {
                lease.renewed(deadline);
                next_due(deadline, length).max(Moment::now().plus(PAUSE_MIN))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_lease_is_confirmed_every_minute() {
        for length_ms in [86_400_001, 1 << 31, 1 << 32, u64::MAX] {
            let before = Moment::now();
            let due = next_due(before.plus(TRUST_MAX), Duration::from_millis(length_ms));
            assert!((before..=Moment::now()).contains(&due.minus(CONFIRM_INTERVAL)));
        }
    }
}
