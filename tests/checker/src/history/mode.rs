//! The modes of a grant.

use serde::{Deserialize, Serialize};

/// How a client holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Alone.
    Exclusive,
    /// Alone, until it asked to share the lock. The readers beside it accept its token from then on.
    Downgraded,
    /// Beside other readers.
    Shared {
        /// The lowest token that a store is to accept.
        fence_from: u64,
    },
    /// A part of a semaphore.
    Permits {
        /// What it takes.
        permits: u64,
        /// What all holders may take together.
        limit: u64,
    },
}
