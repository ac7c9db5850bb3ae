//! What an acquire may ask for beyond a lock of its own with a lease.

use serde::{Deserialize, Serialize};

use crate::description::Description;
use crate::ids::SessionId;
use crate::key_set::KeySet;
use crate::limits::{LEASE_MS_MAX, LOCK_DELAY_MS_MAX, PERMITS_MAX};

/// How much of a resource one holder takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Share {
    /// All of it: a lock that has one holder.
    #[default]
    Exclusive,
    /// A lock, beside other shared holders.
    Shared,
    /// Some permits of a semaphore.
    Permits {
        /// How many: 1 to `limit`.
        permits: u32,
        /// How many the semaphore has: 1 to [`crate::limits::PERMITS_MAX`].
        limit: u32,
    },
}

impl Share {
    /// The permits of the whole semaphore; `None` for a lock.
    pub fn limit(self) -> Option<u32> {
        match self {
            Self::Exclusive | Self::Shared => None,
            Self::Permits { limit, .. } => Some(limit),
        }
    }

    /// Whether it takes more than there is: the limit was lowered since.
    pub(crate) fn is_above_limit(self) -> bool {
        self.limit().is_some_and(|limit| self.permits() > limit)
    }

    /// The same share of a semaphore with this limit. Locks have none.
    #[must_use]
    pub(crate) fn with_limit(self, limit: u32) -> Self {
        match self {
            Self::Permits { permits, .. } => Self::Permits { permits, limit },
            lock => lock,
        }
    }

    /// The permits that this holder takes; 0 for a lock.
    pub fn permits(self) -> u32 {
        match self {
            Self::Exclusive | Self::Shared => 0,
            Self::Permits { permits, .. } => permits,
        }
    }
}

/// The terms of one holder or waiter. Values outside their bounds are clamped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimTerms {
    /// How much it takes. Never changes, except that an exclusive holder can become a shared one.
    pub share: Share,
    /// The longest time from the grant to the end of the lease, however often it is extended, in ms.
    pub max_hold_ms: Option<u64>,
    /// How long the lock stays closed after this lease has expired, in ms: for work that goes on without its holder's
    /// knowledge. Not after a release. For exclusive locks with one key.
    pub lock_delay_ms: u64,
    /// The session with which it ends. Then it has no lease of its own.
    pub session: Option<SessionId>,
    /// Every key that it locks, if there are several: all of them exclusively, or none. The first is that of the request.
    pub keys: Option<KeySet>,
}

impl ClaimTerms {
    /// How many keys it is for. Each costs as much as a request of its own.
    pub fn width(&self) -> u32 {
        self.keys.as_ref().map_or(1, KeySet::count)
    }

    /// The same within the bounds, for a lease of this length. `None` if they are those of every lock.
    pub(crate) fn clamped(self, lease_ms: u64) -> Option<Box<Self>> {
        let share = match self.share {
            _ if self.keys.is_some() => Share::Exclusive,
            Share::Permits { permits, limit } => {
                let limit = limit.clamp(1, PERMITS_MAX);
                let permits = permits.clamp(1, limit);
                Share::Permits { permits, limit }
            }
            share => share,
        };
        let has_delay = share == Share::Exclusive && self.keys.is_none();
        let delay_ms = self.lock_delay_ms.min(LOCK_DELAY_MS_MAX);
        let shortest_ms = if self.session.is_some() { 1 } else { lease_ms };
        let clamped = Self {
            share,
            max_hold_ms: (self.max_hold_ms).map(|ms| ms.clamp(shortest_ms, LEASE_MS_MAX)),
            lock_delay_ms: if has_delay { delay_ms } else { 0 },
            session: self.session,
            keys: self.keys,
        };
        (clamped != Self::default()).then(|| Box::new(clamped))
    }
}

/// What an acquire may say beyond the fields that each has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// What others see of the client.
    pub description: Description,
    /// What it asks for.
    pub terms: ClaimTerms,
}

impl Details {
    /// Whether the acquire needs none of them.
    pub fn is_empty(&self) -> bool {
        self.description.is_empty() && self.terms == ClaimTerms::default()
    }
}

/// An acquire with details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detailed<T> {
    /// Kept while the client holds the resource or waits for it.
    pub details: Details,
    /// The request.
    pub request: T,
}
