//! The kinds of lock that the libraries take.

use serde_json::{Value, json};

const COUNTER: &str = "library-counter";
const OTHER: &str = "library-other";
const SEMAPHORE: &str = "library-semaphore";
const ELECTION: &str = "library-election";
pub(super) const KEYS: [&str; 4] = [COUNTER, OTHER, SEMAPHORE, ELECTION];

/// Fewer than there are languages, so that the semaphore has a queue.
pub(super) const PERMITS: usize = 2;
/// A lease, and the time to live of a session. No recorded session has this time to live, so the
/// checker cannot mistake one for the other.
pub(super) const LEASE_MS: u64 = 2_000;
pub(super) const WAIT_MS: u64 = 10_000;

/// The concurrent callers of each library, with the kinds that each takes in turn.
pub(super) const CALLERS: [&[Kind]; 4] = [
    &[Kind::Exclusive, Kind::MultiKey, Kind::Session],
    &[Kind::Shared],
    &[Kind::Semaphore],
    &[Kind::Election],
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Exclusive,
    MultiKey,
    Session,
    Shared,
    Semaphore,
    Election,
}

impl Kind {
    fn key(self) -> &'static str {
        match self {
            Self::Exclusive | Self::MultiKey | Self::Session | Self::Shared => COUNTER,
            Self::Semaphore => SEMAPHORE,
            Self::Election => ELECTION,
        }
    }

    /// Returns `true` if the holder increments the counter.
    pub(super) fn writes(self) -> bool {
        matches!(self, Self::Exclusive | Self::MultiKey | Self::Session)
    }

    /// Returns `true` if two such holders must never overlap.
    pub(super) fn excludes(self, other: Self) -> bool {
        let are_compatible = self == other && matches!(self, Self::Shared | Self::Semaphore);
        self.key() == other.key() && !are_compatible
    }

    /// The driver's command. A lock of a session still needs the field `session`.
    pub(super) fn command(self) -> Value {
        let key = self.key();
        let mut command = match self {
            Self::Exclusive => json!({ "key": key, "lease": LEASE_MS }),
            Self::MultiKey => json!({ "keys": [key, OTHER], "lease": LEASE_MS }),
            Self::Session => json!({ "key": key }),
            Self::Shared => json!({ "key": key, "lease": LEASE_MS, "mode": "shared" }),
            Self::Semaphore => json!({ "key": key, "lease": LEASE_MS, "limit": PERMITS }),
            Self::Election => {
                return json!({ "op": "campaign", "key": key, "lease": LEASE_MS, "value": "me" });
            }
        };
        command["op"] = json!("lock");
        command["wait"] = json!(WAIT_MS);
        command
    }
}
