//! A history: what clients asked, and what the servers replied.
//!
//! All times are from one monotonic clock: that of the process that records, or the simulator's.

pub mod clocks;
pub mod grants;
pub mod mode;
pub mod numbering;
pub mod reply_format;
#[cfg(test)]
pub(crate) mod script;
pub mod watched;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::mode::Mode;
use self::watched::Watched;

/// A time on the history's clock, in nanoseconds since the history began.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Moment(pub u64);

/// An operation of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// `POST /lock/acquire`.
    Acquire {
        /// The lease that is asked for.
        lease_ms: u64,
        /// Attempts after the first.
        retry_attempts: u32,
        /// Between two attempts.
        retry_delay_ms: u64,
        /// The most that the server adds to each delay.
        #[serde(default)]
        retry_jitter_ms: u64,
        /// Whether the client relies on queue order.
        fifo: bool,
    },
    /// `POST /lock/extend`.
    Extend {
        /// Added to the end of the lease.
        extend_by_ms: u64,
    },
    /// `POST /lock/release`.
    Release,
    /// `GET /v1/locks/{key}`, linearizable.
    Read,
    /// `GET /v1/locks?prefix=`, linearizable.
    List,
}

impl Op {
    /// Whether it changes nothing, and so is not in the log.
    pub fn is_read(&self) -> bool {
        matches!(self, Self::Read | Self::List)
    }
}

/// A held lock, as clients see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockView {
    /// The fencing token.
    pub token: u64,
    /// The rest of the lease, in cluster ms.
    pub expires_in_ms: u64,
    /// How many waiters have a connected client.
    pub waiting: u64,
    /// Whether the holder asked for queue order.
    pub fifo: bool,
}

/// The reply to an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The client holds the lock.
    Granted {
        /// The fencing token.
        token: u64,
        /// The rest of the lease at the log entry of this reply, in cluster ms.
        expires_in_ms: u64,
        /// From the first log entry of this request to the grant, in cluster ms.
        waited_ms: u64,
        /// What was charged.
        attempts: u32,
    },
    /// The lease is longer now.
    Extended {
        /// The fencing token.
        token: u64,
        /// The rest of the lease, in cluster ms.
        expires_in_ms: u64,
    },
    /// The lock, or the wait, was given up.
    Released,
    /// The lock that was read is held.
    Held(LockView),
    /// The lock that was read is free.
    Free,
    /// The held locks of a list, by [`Record::key`].
    Listed(BTreeMap<String, LockView>),
    /// The operation was refused.
    Refused {
        /// The HTTP status.
        status: u16,
        /// The error code.
        code: String,
        /// What an acquire was charged.
        attempts: u32,
        /// What else the reply says, where that was recorded.
        #[serde(default)]
        explanation: Option<Box<Explanation>>,
    },
    /// The outcome is unknown: there was no reply, or it was a 504.
    Unknown,
}

/// What a refusal says beside its code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The text for people.
    pub message: String,
    /// The header `Retry-After`.
    pub retry_after_s: Option<u64>,
    /// The present holder's fencing token, the rest of its lease, and the number of waiters.
    pub holder: Option<(u64, u64, u64)>,
}

impl Explanation {
    fn of(retry_after_s: Option<u64>, body: &Value) -> Self {
        let holder = body["holder"].as_object().map(|holder| {
            let number = |field: &str| holder[field].as_u64().unwrap_or(u64::MAX);
            (
                number("fencingToken"),
                number("expiresIn"),
                number("waiting"),
            )
        });
        Self {
            message: body["message"].as_str().unwrap_or_default().to_owned(),
            retry_after_s,
            holder,
        }
    }
}

fn lock_view(body: &Value) -> LockView {
    LockView {
        token: body["fencingToken"].as_u64().unwrap_or_default(),
        expires_in_ms: body["expiresIn"].as_u64().unwrap_or_default(),
        waiting: body["waiting"].as_u64().unwrap_or_default(),
        fifo: body["fifo"].as_bool().unwrap_or_default(),
    }
}

impl Reply {
    /// Reads an HTTP response to `op`.
    pub fn of(op: &Op, status: u16, retry_after_s: Option<u64>, body: &Value) -> Self {
        let number = |field: &str| body[field].as_u64().unwrap_or_default();
        let attempts = u32::try_from(number("lockAcquisitionAttempts")).unwrap_or(u32::MAX);
        match (status, op) {
            (200, Op::Acquire { .. }) => Self::Granted {
                token: number("fencingToken"),
                expires_in_ms: number("expiresIn"),
                waited_ms: number("waited"),
                attempts,
            },
            (200, Op::Extend { .. }) => Self::Extended {
                token: number("fencingToken"),
                expires_in_ms: number("expiresIn"),
            },
            (200, Op::Release) => Self::Released,
            (200, Op::Read) => Self::Held(lock_view(body)),
            (200, Op::List) => {
                let locks = body["locks"].as_array().into_iter().flatten();
                let key = |lock: &Value| lock["key"].as_str().unwrap_or_default().to_owned();
                Self::Listed(locks.map(|lock| (key(lock), lock_view(lock))).collect())
            }
            (404, Op::Read) => Self::Free,
            (504, _) => Self::Unknown,
            _ => Self::Refused {
                status,
                code: body["code"].as_str().unwrap_or_default().to_owned(),
                attempts,
                explanation: Some(Box::new(Explanation::of(retry_after_s, body))),
            },
        }
    }
}

/// Why the outcome of an operation is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoReply {
    /// The client disconnected, or discarded the reply.
    Disconnected,
    /// There was no connection, or it was closed before the reply.
    ConnectionClosed,
    /// The reply says that the outcome is unknown (504).
    OutcomeUnknown,
}

/// Further details of a request, as far as they were recorded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// Why the outcome is unknown; `None` where it is known.
    pub no_reply: Option<NoReply>,
    /// When the connection was opened.
    pub connected: Moment,
    /// Whether the client left the choice of the uuid to the server.
    #[serde(default)]
    pub server_uuid: bool,
    /// How the body of the reply differs from the contract.
    #[serde(default)]
    pub malformed: Option<String>,
}

/// One HTTP request and its reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The client.
    pub client: u64,
    /// The node that got the request.
    pub node: u64,
    /// The lock, or the prefix of a list. `identity:key` for locks of another identity than that of the
    /// cluster's first API key.
    pub key: String,
    /// The uuid of the acquisition; empty where the server chose it and the client does not know it.
    pub uuid: String,
    /// The header `Idempotency-Key`, or `CLIENT/SEQUENCE` of an operation that its client numbered. Requests
    /// with the same one are one operation.
    pub idempotency: Option<String>,
    /// What was asked.
    pub op: Op,
    /// Just before the request was sent.
    pub invoked: Moment,
    /// When the client had read the reply, or gave up.
    pub returned: Moment,
    /// The reply.
    pub reply: Reply,
    /// The header `Evermind-Log-Index`: the log entry that the reply comes from.
    pub log_index: Option<u64>,
    /// Further details.
    #[serde(default)]
    pub details: Details,
}

impl Record {
    /// The longest time for which it may wait for the lock.
    pub fn window_ms(&self) -> u64 {
        match self.op {
            Op::Acquire {
                retry_attempts,
                retry_delay_ms,
                retry_jitter_ms,
                ..
            } => u64::from(retry_attempts) * (retry_delay_ms + retry_jitter_ms),
            _ => 0,
        }
    }
}

/// A write to a store that checks fencing tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The lock that guards the store.
    pub key: String,
    /// The uuid of the writer.
    pub uuid: String,
    /// The fencing token of the writer.
    pub token: u64,
    /// Of a reader: the lowest token that the store is to accept from now on. Otherwise that is `token`.
    #[serde(default)]
    pub fence_from: Option<u64>,
    /// When the store decided.
    pub at: Moment,
    /// Whether the store accepted it.
    pub accepted: bool,
}

impl Write {
    /// If the store accepts this write, it rejects lower tokens than this.
    pub fn mark(&self) -> u64 {
        self.fence_from.unwrap_or(self.token)
    }
}

/// A grant on a lock that can have several holders, as its client saw it. A downgrade begins another with the same token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The lock.
    pub key: String,
    /// The uuid that holds it.
    pub uuid: String,
    /// The fencing token.
    pub token: u64,
    /// Who else may hold the lock.
    pub mode: Mode,
    /// Just before the acquire was sent.
    pub asked: Moment,
    /// From then to the end of the lease, in cluster ms.
    pub left_ms: u64,
    /// When the client had read the reply.
    pub acked: Moment,
    /// Just before it sent the release or the downgrade.
    pub ended: Moment,
}

/// A lock that was released by someone else than its holder, or may have been.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forced {
    /// The lock.
    pub key: String,
    /// The fencing token of the grant.
    pub token: u64,
    /// Just before the request was sent.
    pub at: Moment,
}

impl Forced {
    /// When the first request for each fencing token was sent.
    pub(crate) fn first<'a>(all: impl Iterator<Item = &'a Self>) -> HashMap<u64, Moment> {
        let mut first: HashMap<u64, Moment> = HashMap::new();
        for Self { token, at, .. } in all {
            let moment = first.entry(*token).or_insert(*at);
            *moment = (*at).min(*moment);
        }
        first
    }
}

/// All records, in no order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The requests.
    pub records: Vec<Record>,
    /// The writes to stores.
    pub writes: Vec<Write>,
    /// What others released.
    #[serde(default)]
    pub forced: Vec<Forced>,
    /// Grants whose requests are not in `records`.
    #[serde(default)]
    pub holds: Vec<Hold>,
    /// Locks whose requests are not in `records`.
    #[serde(default)]
    pub unrecorded: BTreeSet<String>,
    /// What clients that watch locks were sent.
    #[serde(default)]
    pub watched: Vec<Watched>,
}

/// A history that clients on any thread add to.
#[derive(Debug, Default)]
pub struct Recorder(Mutex<History>);

impl Recorder {
    /// Adds a request.
    pub fn record(&self, record: Record) {
        self.with(|history| history.records.push(record));
    }

    /// Adds a write.
    pub fn write(&self, write: Write) {
        self.with(|history| history.writes.push(write));
    }

    /// Reads or changes what was recorded so far.
    pub fn with<T>(&self, use_it: impl FnOnce(&mut History) -> T) -> T {
        use_it(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
