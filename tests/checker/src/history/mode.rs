//! The modes of a grant.

use serde::{Deserialize, Serialize};

/// The mode in which a client holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The client is the only holder.
    Exclusive,
    /// Exclusive until the client downgraded it to shared. Other readers then accept its token.
    Downgraded,
    /// Shared with other readers.
    Shared {
        /// The lowest token that a store must accept.
        fence_from: u64,
    },
    /// Some permits of a semaphore.
    Permits {
        /// Number of permits held.
        permits: u64,
        /// Total number of permits of the semaphore.
        limit: u64,
    },
}
