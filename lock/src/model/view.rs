//! Locks as clients see them.

use crate::claim::LockMode;
use crate::description::Description;
use crate::key_set::KeySet;
use crate::names::Key;

/// How many of the holders of one resource a view has.
pub const GRANTS_SHOWN_MAX: usize = 100;

/// A page ends with the item that brings it to about 1 MiB.
pub(crate) const PAGE_BYTES: usize = 1 << 20;

/// About how many bytes of a response a holder or a waiter takes.
pub(crate) fn shown_bytes(description: &Description, keys: Option<&KeySet>) -> usize {
    let keys = keys.into_iter().flat_map(KeySet::iter);
    100 + description.text_bytes() + keys.map(|key| key.as_str().len()).sum::<usize>()
}

/// The bounds of a [`LocksPage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageSize {
    /// The most locks.
    pub locks: usize,
    /// The most holders that are shown of each.
    pub(crate) grants: usize,
    pub(crate) bytes: usize,
    /// Whether a holder of several keys is shown with all of them.
    pub(crate) shows_keys: bool,
}

impl PageSize {
    /// For a listing: 1 MiB, and [`GRANTS_SHOWN_MAX`] holders of each lock.
    pub fn listing(locks: usize) -> Self {
        Self {
            locks,
            grants: GRANTS_SHOWN_MAX,
            bytes: PAGE_BYTES,
            shows_keys: true,
        }
    }

    /// For a client that then follows the events: 4 MiB, and every holder.
    pub fn snapshot(locks: usize) -> Self {
        Self {
            locks,
            grants: usize::MAX,
            bytes: 4 * PAGE_BYTES,
            shows_keys: false,
        }
    }
}

/// See [`crate::table::LockTable::grant_status`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantStatus {
    /// The grant is exclusive, or has ended.
    Plain,
    /// Its lease has expired, and its lock delay keeps the lock closed.
    Delayed,
    /// It is of a shared lock or a semaphore.
    Sharing {
        /// How many wait in the queue.
        waiting: u64,
    },
}

/// A held lock. One whose lease has expired looks held until its [`crate::claim::Claim::lock_delay_ms`] have passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockView {
    /// The locked key.
    pub key: Key,
    /// The live grants, oldest first: at least one. See [`PageSize`].
    pub grants: Vec<GrantView>,
    /// How many holders there are; 0 during a lock delay.
    pub holders: u64,
    /// The permits of a semaphore that are held; 0 for a lock.
    pub permits: u64,
    /// Of a shared lock: see [`crate::table::LockTable::fence_from`].
    pub fence_from: Option<u64>,
    /// How many wait in the queue. Those whose clients have all disconnected are not counted.
    pub waiting: u64,
}

/// One grant of a held lock. Without the holder's uuid, which is the right to release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantView {
    /// The fencing token of the grant.
    pub fencing_token: u64,
    /// What is left of the lease, in cluster ms from the newest applied entry.
    pub expires_in_ms: u64,
    /// Whether the holder asked for first come, first served.
    pub fifo: bool,
    /// What the holder says about itself.
    pub description: Description,
    /// What it takes of the resource.
    pub mode: LockMode,
    /// Every key that it has locked together; `None` if it is only this one.
    pub keys: Option<KeySet>,
}

/// One client that waits for a lock. Without its uuid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaiterView {
    /// Unique in the cluster, and rising in the order of the queue.
    pub ticket: u64,
    /// What the client says about itself.
    pub description: Description,
    /// Since it joined the queue, in cluster ms.
    pub waited_ms: u64,
    /// Whether it asked for first come, first served.
    pub fifo: bool,
    /// What it asks for.
    pub mode: LockMode,
    /// Every key that it waits for together; `None` if it is only this one.
    pub keys: Option<KeySet>,
    /// Whether any of its requests is connected. If none is, others are granted the lock before it, and it soon leaves.
    pub connected: bool,
}

/// Some of the waiters for a lock, in the order of the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitersPage {
    /// At most as many as were asked for.
    pub waiters: Vec<WaiterView>,
    /// The ticket after which the next page starts; `None` at the end.
    pub next_after: Option<u64>,
}

impl LockView {
    /// The oldest grant, for a caller that has room for one.
    ///
    /// # Panics
    /// If there is none. A lock without a live grant is free, and has no view.
    pub fn oldest(&self) -> &GrantView {
        self.grants.first().expect("a held lock has a grant")
    }
}

/// Some of an identity's locks, in the byte order of their keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocksPage {
    /// At most as many as were asked for.
    pub locks: Vec<LockView>,
    /// The key after which the next page starts; `None` at the end.
    pub next_after: Option<Key>,
}
