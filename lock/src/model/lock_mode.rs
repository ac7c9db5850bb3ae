//! The mode of a lock: exclusive, shared, or a semaphore.

use serde::{Deserialize, Serialize};

/// The mode in which a holder has a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockMode {
    /// The lock has a single holder.
    #[default]
    Exclusive,
    /// The lock can have several shared holders (readers).
    Shared,
    /// The holder takes permits from a semaphore.
    Permits {
        /// Permits that this holder takes: 1 to `limit`.
        permits: u32,
        /// Total permits of the semaphore: 1 to [`crate::limits::PERMITS_MAX`].
        limit: u32,
    },
}

impl LockMode {
    /// Returns the semaphore's total permits; `None` for an exclusive or shared lock.
    pub fn limit(self) -> Option<u32> {
        match self {
            Self::Exclusive | Self::Shared => None,
            Self::Permits { limit, .. } => Some(limit),
        }
    }

    /// Returns `true` if this mode requests more permits than the semaphore's limit, which can
    /// happen after the limit is lowered.
    pub(crate) fn is_above_limit(self) -> bool {
        self.limit().is_some_and(|limit| self.permits() > limit)
    }

    /// Replaces the total permits of a semaphore mode. Other modes are returned unchanged.
    #[must_use]
    pub(crate) fn with_limit(self, limit: u32) -> Self {
        match self {
            Self::Permits { permits, .. } => Self::Permits { permits, limit },
            lock => lock,
        }
    }

    /// Returns the semaphore permits that this holder takes; 0 for an exclusive or shared lock.
    pub fn permits(self) -> u32 {
        match self {
            Self::Exclusive | Self::Shared => 0,
            Self::Permits { permits, .. } => permits,
        }
    }
}
