//! The keep-alives of a session, and the forced releases that they report.

use evermind_protocol::{Code, Session as SessionResponse};
use tokio::sync::watch;

use super::lease::Lease;
use super::renewal::Renew;
use crate::client::Client;
use crate::clock::Moment;
use crate::error::Error;

/// The latest response to a keep-alive.
pub(super) struct Report {
    pub(super) response: SessionResponse,
    /// The arrival of the latest response that counted a forced release without listing it. Any
    /// lock that was granted earlier may be the released lock.
    unlisted_at: Option<Moment>,
}

impl Report {
    /// Ends the lease of a lock that was force-released, or may have been.
    pub(super) fn apply(&self, lease: &Lease, fencing_token: u64, granted: Moment) {
        let mut listed = self.response.force_released.iter();
        let reason = match listed.find(|lock| lock.fencing_token == fencing_token) {
            Some(lock) => format!("it was force-released: {}", lock.reason),
            None if self.unlisted_at.is_some_and(|at| granted <= at) => {
                "more locks of its session were force-released than the cluster lists".to_owned()
            }
            None => return,
        };
        lease.end(Some(Code::ForceReleased), &reason);
    }

    /// Stores a response, and returns `true` if it reports a new forced release.
    fn update(&mut self, response: SessionResponse, received: Moment) -> bool {
        let old = std::mem::replace(&mut self.response, response);
        let added = (self.response.force_release_count).saturating_sub(old.force_release_count);
        let listed = self.response.force_released.iter();
        let listed = listed.filter(|lock| !old.force_released.contains(lock));
        if added > listed.count() as u64 {
            self.unlisted_at = Some(received);
        }
        added > 0
    }
}

pub(super) struct KeepAlive {
    client: Client,
    id: String,
    reports: watch::Sender<Report>,
}

impl KeepAlive {
    /// Returns the sender of keep-alives, and a receiver that is notified of forced releases.
    pub(super) fn new(client: Client, opened: SessionResponse) -> (Self, watch::Receiver<Report>) {
        let id = opened.id.clone();
        let (reports, receiver) = watch::channel(Report {
            response: opened,
            unlisted_at: None,
        });
        let keep_alive = Self {
            client,
            id,
            reports,
        };
        (keep_alive, receiver)
    }
}

impl Renew for KeepAlive {
    async fn renew(&mut self, current: Moment) -> Result<Moment, Error> {
        self.client.nodes.renewal_deadline = Some(current);
        let kept = self.client.keep_session(&self.id).await?;
        let deadline = kept.deadline();
        (self.reports).send_if_modified(|report| report.update(kept.value, kept.received));
        Ok(deadline)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    fn response(count: u64, tokens: &[u64]) -> SessionResponse {
        let lock = |token| json!({ "key": "k", "fencingToken": token, "reason": "stuck" });
        let listed: Vec<_> = tokens.iter().map(lock).collect();
        let body = json!({ "id": "", "expiresIn": 1, "forceReleaseCount": count,
            "forceReleased": listed });
        serde_json::from_value(body).expect("a response")
    }

    #[test]
    fn an_unlisted_forced_release_ends_every_earlier_lock() {
        let now = Moment::now();
        let later = now.plus(Duration::from_hours(1));
        let is_lost = |report: &Report, token, granted| {
            let lease = Lease::new(None, later, &Arc::default());
            report.apply(&lease, token, granted);
            lease.loss().is_some()
        };
        let mut report = Report {
            response: response(0, &[]),
            unlisted_at: None,
        };
        assert!(report.update(response(1, &[7]), now));
        assert!(!report.update(response(1, &[7]), now));
        assert!(is_lost(&report, 7, now) && !is_lost(&report, 8, now));
        assert!(report.update(response(3, &[7, 9]), now));
        assert!(is_lost(&report, 8, now) && !is_lost(&report, 10, later));
    }
}
