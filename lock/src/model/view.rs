//! Locks as clients see them.

use crate::claim::LockMode;
use crate::description::Description;
use crate::key_set::KeySet;
use crate::names::Key;

/// Maximum holders of one lock in a view.
pub const GRANTS_SHOWN_MAX: usize = 100;

/// Approximate size limit of a page, in bytes. The last item may exceed it.
pub(crate) const PAGE_BYTES: usize = 1 << 20;

/// Estimates the response bytes of a holder or a waiter.
pub(crate) fn shown_bytes(description: &Description, keys: Option<&KeySet>) -> usize {
    let keys = keys.into_iter().flat_map(KeySet::iter);
    100 + description.text_bytes() + keys.map(|key| key.as_str().len()).sum::<usize>()
}

/// The bounds of a [`LocksPage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageSize {
    /// Maximum locks in a page.
    pub locks: usize,
    /// Maximum holders shown for each lock.
    pub(crate) grants: usize,
    pub(crate) bytes: usize,
    /// True if a holder of several keys is shown with all of them.
    pub(crate) shows_keys: bool,
}

impl PageSize {
    /// Returns the limits for a listing: 1 MiB, and [`GRANTS_SHOWN_MAX`] holders per lock.
    pub fn listing(locks: usize) -> Self {
        Self {
            locks,
            grants: GRANTS_SHOWN_MAX,
            bytes: PAGE_BYTES,
            shows_keys: true,
        }
    }

    /// Returns the limits for the initial state of a watch: 4 MiB, and all holders.
    pub fn snapshot(locks: usize) -> Self {
        Self {
            locks,
            grants: usize::MAX,
            bytes: 4 * PAGE_BYTES,
            shows_keys: false,
        }
    }
}

/// The status of a grant, for responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantStatus {
    /// The grant is exclusive, or no longer exists.
    Plain,
    /// The lease has expired, but its lock delay still blocks new grants.
    Delayed,
    /// The grant is of a shared lock or a semaphore.
    Sharing {
        /// The number of waiters.
        waiting: u64,
    },
}

/// A held lock. An expired lock appears held until its [`crate::claim::Claim::lock_delay_ms`] has
/// elapsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockView {
    /// The locked key.
    pub key: Key,
    /// The live grants, oldest first: at least one. See [`PageSize`].
    pub grants: Vec<GrantView>,
    /// The number of holders; 0 during a lock delay.
    pub holders: u64,
    /// The permits of a semaphore that are held; 0 for a lock.
    pub permits: u64,
    /// For a shared lock, the first fencing token issued since the lock was last free: lower tokens
    /// are stale. `None` for other modes.
    pub fence_from: Option<u64>,
    /// The number of waiters with a connected client.
    pub waiting: u64,
}

/// A grant as shown in listings. Omits the holder's uuid, which authorises a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantView {
    /// The fencing token of the grant.
    pub fencing_token: u64,
    /// The remaining lease, in cluster ms from the newest applied entry.
    pub expires_in_ms: u64,
    /// True if the request required strict FIFO order.
    pub fifo: bool,
    /// The owner label and metadata.
    pub description: Description,
    /// The lock mode.
    pub mode: LockMode,
    /// All keys of a multi-key claim; `None` for a single key.
    pub keys: Option<KeySet>,
}

/// A client that waits for a lock, as shown in listings. Omits its uuid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaiterView {
    /// The queue ticket: unique in the cluster, and increasing in queue order.
    pub ticket: u64,
    /// The owner label and metadata.
    pub description: Description,
    /// The time since joining the queue, in ms.
    pub waited_ms: u64,
    /// True if the request required strict FIFO order.
    pub fifo: bool,
    /// The lock mode.
    pub mode: LockMode,
    /// All keys of a multi-key claim; `None` for a single key.
    pub keys: Option<KeySet>,
    /// True if a request is connected. A disconnected waiter is skipped, and soon removed.
    pub connected: bool,
}

/// One page of a lock's waiters, in queue order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitersPage {
    /// The items, up to the requested page size.
    pub waiters: Vec<WaiterView>,
    /// The ticket after which the next page starts; `None` at the end.
    pub next_after: Option<u64>,
}

impl LockView {
    /// Returns the oldest grant.
    ///
    /// # Panics
    /// If there is none. A lock without a live grant is free, and has no view.
    pub fn oldest(&self) -> &GrantView {
        self.grants.first().expect("a held lock has a grant")
    }
}

/// One page of an identity's locks, in byte order of their keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocksPage {
    /// The items, up to the requested page size.
    pub locks: Vec<LockView>,
    /// The key after which the next page starts; `None` at the end.
    pub next_after: Option<Key>,
}
