//! An operation of a client, and its HTTP request.

use std::time::Duration;

use evermind_checker::history::numbering::{Numbering, numbered};
use evermind_checker::history::options::Options;
use evermind_checker::history::reply_format::Sent;
use evermind_checker::history::{Op, requests};
use evermind_harness::http::Request;

/// Time for an answer in addition to the waiting window; then the client tries another node.
/// Shorter than the server's 10 s, so that the checker sees more unknown outcomes.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// The part of a response for which a client waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Awaits {
    Outcome,
    /// The client sends `Prefer: respond-async`, and also reads the body.
    AcceptanceAndOutcome,
    /// The client disconnects after an acceptance, and does not repeat the release.
    Acceptance,
}

/// An operation, which a retry repeats unchanged.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) key: String,
    /// The uuid, or the id of a session.
    pub(crate) uuid: String,
    pub(crate) op: Op,
    pub(crate) options: Options,
    pub(crate) idempotency: Option<String>,
    pub(crate) awaits: Awaits,
}

impl Operation {
    /// Acquires `key` for `lease_ms` under `uuid`, and waits for up to `window_ms`.
    pub(crate) fn acquire(key: &str, uuid: &str, lease_ms: u64, window_ms: u64) -> Self {
        let op = Op::Acquire {
            lease_ms,
            retry_attempts: u32::try_from(window_ms / 100).expect("a window of minutes"),
            retry_delay_ms: 100,
            retry_jitter_ms: 0,
            fifo: true,
        };
        Self::of(key, uuid, op)
    }

    /// Any operation, without options and without an `Idempotency-Key`.
    pub(crate) fn of(key: &str, uuid: &str, op: Op) -> Self {
        Self {
            key: key.to_owned(),
            uuid: uuid.to_owned(),
            op,
            options: Options::default(),
            idempotency: None,
            awaits: Awaits::Outcome,
        }
    }

    pub(super) fn sent(&self) -> Sent<'_> {
        Sent {
            op: &self.op,
            key: &self.key,
            uuid: Some(&self.uuid),
            reuses_uuid: false,
            soft_fail: false,
            owner: None,
            options: &self.options,
        }
    }

    pub(super) fn request(&self, numbering: &Numbering) -> Request {
        let request = match (requests::post(&self.sent()), &self.op) {
            (Some((path, body)), _) => Request::json(path, &body),
            (None, Op::Read) => Request::get(format!("/v1/locks/{}", self.key)),
            (None, op) => unreachable!("the load does not send {op:?}"),
        };
        let Some(name) = &self.idempotency else {
            return request;
        };
        match numbered(name) {
            Some((client, sequence)) => request
                .with("Evermind-Client", client)
                .with("Evermind-Operation", numbering.header(client, sequence)),
            None => request.with("Idempotency-Key", name),
        }
    }

    pub(super) fn response_timeout(&self) -> Duration {
        match self.op {
            Op::Acquire {
                retry_attempts,
                retry_delay_ms,
                ..
            } => ANSWER_TIMEOUT + Duration::from_millis(u64::from(retry_attempts) * retry_delay_ms),
            _ => ANSWER_TIMEOUT,
        }
    }
}
