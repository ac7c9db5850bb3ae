//! The commands of Redis clients, and their replies. A reply has no fencing token and no log index.

mod scripts;

use serde::{Deserialize, Serialize};

use super::Moment;

/// The lifetime of the receipt of a [`RedisOp::Leave`], in ms.
pub const RECEIPT_MS: u64 = 5_000;

/// A command, a script or a transaction. A text is a value or a hash field, and a number a time in
/// ms, unless a variant says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedisOp {
    /// `SET key value NX PX ms`.
    Try(String, u64),
    /// `SET key value IFEQ value PX ms`, with the lease of the [`Self::Try`].
    Renew(String, u64),
    /// `DELEX key IFEQ value`.
    Release(String),
    /// `DEL key`, which ends any grant that has a value.
    Delete,
    /// `GET key`.
    Get,
    /// `PTTL key`.
    Pttl,
    /// A script that acquires a free lock and returns 1, or renews a lock that has this value and
    /// returns 2. A client always sends the same value and lease.
    TryOrRenew(String, u64),
    /// A script that adds to the remaining time of a lock that has this value, and returns 1.
    AddToLease(String, u64),
    /// A script that acquires the call's key and a second key, or neither, and returns 1 or 0.
    TryBoth {
        /// The second key.
        other: String,
        /// The value of both locks.
        value: String,
        /// The lease of both locks.
        lease_ms: u64,
    },
    /// A watchdog's script, which renews each of two locks that has this value. It returns 1 for the
    /// call's key, plus 2 for the second key. Only one grant of the call's key ever has the value.
    RenewBoth {
        /// The second key.
        other: String,
        /// The value of both locks.
        value: String,
        /// The new lease of both locks.
        lease_ms: u64,
    },
    /// A script that acquires or re-enters a hash lock and returns null, or else returns its `PTTL`.
    Enter(String, u64),
    /// A script that undoes one [`Self::Enter`], and returns 1 if that releases the lock. It
    /// returns null to a client that is not the holder. A receipt repeats the reply.
    Leave {
        /// The hash field.
        field: String,
        /// The number of the receipt.
        receipt: u64,
    },
    /// `DEL` of the receipt with this number.
    DeleteReceipt(u64),
    /// `WATCH key`, on a connection that watches no key.
    Watch,
    /// `DEL key` between `MULTI` and `EXEC`, after a [`Self::Watch`] and a [`Self::Get`] that
    /// returned this value. The reply is the one element of the array, or null.
    Exec(String),
}

/// Returns the Redis key of a lock's receipt.
pub fn receipt_name(key: &str, number: u64) -> String {
    format!("redisson_unlock_latch:{{{key}}}:{number}")
}

impl RedisOp {
    /// The value and the lease in ms with which the command acquires a free lock, if it does.
    pub fn tried(&self) -> Option<(&str, u64)> {
        match self {
            Self::Try(value, lease_ms)
            | Self::TryOrRenew(value, lease_ms)
            | Self::Enter(value, lease_ms)
            | Self::TryBoth {
                value, lease_ms, ..
            } => Some((value, *lease_ms)),
            _ => None,
        }
    }

    /// The words of the command. For [`Self::Exec`], they are the words of the queued command.
    pub fn words(&self, key: &str) -> Vec<String> {
        let plain = |line: String| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let eval = |source: &str, rest: String| {
            [vec!["EVAL".to_owned(), source.to_owned()], plain(rest)].concat()
        };
        match self {
            Self::Try(value, ms) => plain(format!("SET {key} {value} NX PX {ms}")),
            Self::Renew(value, ms) => plain(format!("SET {key} {value} IFEQ {value} PX {ms}")),
            Self::Release(value) => plain(format!("DELEX {key} IFEQ {value}")),
            Self::Delete | Self::Exec(_) => plain(format!("DEL {key}")),
            Self::Get => plain(format!("GET {key}")),
            Self::Pttl => plain(format!("PTTL {key}")),
            Self::Watch => plain(format!("WATCH {key}")),
            Self::DeleteReceipt(number) => plain(format!("DEL {}", receipt_name(key, *number))),
            Self::TryOrRenew(value, ms) => {
                eval(scripts::TRY_OR_RENEW, format!("1 {key} {value} {ms}"))
            }
            Self::AddToLease(value, ms) => {
                eval(scripts::ADD_TO_LEASE, format!("1 {key} {value} {ms}"))
            }
            Self::Enter(field, ms) => eval(scripts::ENTER, format!("1 {key} {field} {ms}")),
            Self::TryBoth {
                other,
                value,
                lease_ms,
            } => eval(
                scripts::TRY_BOTH,
                format!("2 {key} {other} {value} {lease_ms}"),
            ),
            Self::RenewBoth {
                other,
                value,
                lease_ms,
            } => eval(
                scripts::RENEW_BOTH,
                format!("2 {key} {other} {value} {lease_ms}"),
            ),
            Self::Leave { field, receipt } => {
                let receipt = receipt_name(key, *receipt);
                eval(
                    scripts::LEAVE,
                    format!("2 {key} {receipt} {field} {RECEIPT_MS}"),
                )
            }
        }
    }
}

/// The reply to a command, or the reason why it has none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedisReply {
    /// The status `OK`.
    Ok,
    /// The null string.
    Null,
    /// An integer.
    Integer(i64),
    /// A bulk string.
    Text(String),
    /// An error, with its code. The command has changed nothing.
    Error(String),
    /// The connection was closed or reset.
    Closed,
    /// The client disconnected.
    Disconnected,
}

impl RedisReply {
    /// Returns `true` if the reply is the result of the command.
    pub fn is_decided(&self) -> bool {
        !self.is_unknown() && !matches!(self, Self::Error(_))
    }

    /// Returns `true` if the command may take effect at any later time.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Closed | Self::Disconnected)
    }
}

/// One command and its reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedisCall {
    /// The name of the connection, which is the owner of its grants.
    pub client: String,
    /// The id of the node that received the command.
    pub node: u64,
    /// The lock key, in the tenant of the cluster's first API key.
    pub key: String,
    /// The command.
    pub op: RedisOp,
    /// Time at which the connection was opened.
    pub connected: Moment,
    /// Time just before the command was sent.
    pub invoked: Moment,
    /// Time at which the client read the reply or gave up.
    pub returned: Moment,
    /// The highest log index that any node had applied at `invoked`, and at `returned`.
    pub applied: (u64, u64),
    /// The server's reply.
    pub reply: RedisReply,
}

impl RedisCall {
    /// The keys of the command's locks.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        let other = match &self.op {
            RedisOp::TryBoth { other, .. } | RedisOp::RenewBoth { other, .. } => {
                Some(other.as_str())
            }
            _ => None,
        };
        std::iter::once(self.key.as_str()).chain(other)
    }

    /// Returns `true` if the command uses the lock with this key.
    pub fn uses(&self, key: &str) -> bool {
        self.keys().any(|own| own == key)
    }

    /// Returns `true` if the reply says that the command has made a new grant.
    pub fn is_new_grant(&self) -> bool {
        matches!(
            (&self.op, &self.reply),
            (RedisOp::Try(..), RedisReply::Ok)
                | (
                    RedisOp::TryOrRenew(..) | RedisOp::TryBoth { .. },
                    RedisReply::Integer(1)
                )
        )
    }

    /// Returns `true` if the reply to a try says that the client holds its locks.
    pub fn is_acquired(&self) -> bool {
        self.is_new_grant()
            || matches!(
                (&self.op, &self.reply),
                (RedisOp::TryOrRenew(..), RedisReply::Integer(2))
                    | (RedisOp::Enter(..), RedisReply::Null)
            )
    }
}
