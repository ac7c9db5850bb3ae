//! Events of locks.

use serde::Deserialize;
use serde_json::{Map, Value};

/// Which locks to watch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watch {
    /// Only this lock.
    pub key: Option<String>,
    /// Only locks whose names start with this. Ignored with `key`.
    pub prefix: String,
    /// Only events of these kinds. If empty, all but `extended` and `session_ended`.
    pub types: Vec<String>,
    /// Begin with the locks that are held, as events of the kind `held`.
    pub snapshot: bool,
    /// Watch the locks of every identity. Needs [`Client::admin`](crate::Client::admin), and excludes `snapshot`.
    pub is_operator: bool,
}

/// A change of a lock.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LockEvent {
    /// What happened: `held`, `granted`, `released`, `expired`, `force_released`, `queued`, `wait_ended`, `extended` or
    /// `session_ended`. `lagged`: events
    /// are missing here, because the client read too slowly or was away for too long. `progress`: see
    /// [`LockEvents::next`](crate::LockEvents::next).
    #[serde(rename = "type")]
    pub kind: String,
    /// Names the place behind the event.
    pub cursor: Option<String>,
    /// The identity whose lock it is. Only for the operator.
    pub identity: Option<String>,
    /// The name of the lock. Empty for `session_ended`.
    #[serde(default)]
    pub key: String,
    /// That of the grant which began or ended.
    pub fencing_token: Option<u64>,
    /// That of the waiter: with `queued` and `wait_ended`, and with `granted` if it waited.
    pub ticket: Option<u64>,
    /// Why the wait ended without the lock, or why the session ended.
    pub reason: Option<String>,
    /// Of `held`: the remaining lease in ms.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: Option<u64>,
    /// Of the event that ends a grant: how long it lasted, in ms, if the node remembers its beginning.
    pub held_ms: Option<u64>,
    /// Who holds the lock, held it, or waits, if it said so.
    pub owner: Option<String>,
    /// What else it shows.
    pub metadata: Option<Map<String, Value>>,
    /// The event as the server sent it.
    #[serde(skip)]
    pub body: String,
}
