//! The keep-alives of a session, and the forced releases that they report.

use std::time::Duration;

use evermind_protocol::{BatchOp, Code, Session as SessionResponse};
use tokio::sync::watch;

use super::lease::Lease;
use super::renewal::{Renew, Renewed};
use crate::client::sessions::session_call;
use crate::client::{Client, parse};
use crate::clock::Moment;
use crate::error::Loss;
use crate::transport::{CallSpec, Reply};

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
    id: String,
    ttl: Duration,
    reports: watch::Sender<Report>,
}

impl KeepAlive {
    /// Returns the sender of keep-alives, and a receiver that is notified of forced releases.
    pub(super) fn new(opened: SessionResponse, ttl: Duration) -> (Self, watch::Receiver<Report>) {
        let id = opened.id.clone();
        let (reports, receiver) = watch::channel(Report {
            response: opened,
            unlisted_at: None,
        });
        let keep_alive = Self { id, ttl, reports };
        (keep_alive, receiver)
    }
}

impl Renew for KeepAlive {
    fn spec(&self, _: &Client) -> CallSpec {
        session_call(CallSpec::batchable(BatchOp::KeepAlive), &self.id)
    }

    fn length(&self) -> Duration {
        self.ttl
    }

    fn accept(&self, reply: Reply) -> Option<Result<Renewed, Loss>> {
        let kept = match parse::<SessionResponse>(reply) {
            Ok(kept) if kept.value.id == self.id => kept,
            Err(error) if error.code() == Some(&Code::SessionNotFound) => {
                return error.to_loss(None).map(Err);
            }
            _ => return None,
        };
        let renewed = Renewed {
            sent: kept.sent,
            deadline: kept.deadline(),
            is_at_max_hold: false,
            prefers_other_node: kept.value.prefer_other_node,
        };
        (self.reports).send_if_modified(|report| report.update(kept.value, kept.received));
        Some(Ok(renewed))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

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
            let lease = Lease::new(None, later, &Arc::default(), &Arc::default());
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
