//! Locks as clients see them.

use std::collections::BTreeSet;

use crate::claim::{KeySelection, LockMode};
use crate::description::Description;
use crate::ids::KeyId;
use crate::key_set::KeySet;
use crate::names::{Key, Reason, TenantId};
use crate::search::Search;
use crate::stage::StageView;

/// Maximum holders shown for one lock in a read or a listing. A listing shows as many waiters.
pub const GRANTS_SHOWN_MAX: usize = 100;

/// Approximate size limit of a page, in bytes. The last item may exceed it.
pub(crate) const PAGE_BYTES: usize = 1 << 20;

pub(crate) fn shown_bytes(description: &Description, keys: Option<&KeySet>) -> usize {
    let keys = keys.into_iter().flat_map(KeySet::iter);
    100 + description.text_bytes() + keys.map(|key| key.as_str().len()).sum::<usize>()
}

/// Selects the locks of a [`LocksPage`]. A string converts to the filter with only that prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockFilter {
    /// Only locks whose keys start with this prefix.
    pub prefix: String,
    /// Only locks with these words in their key, or in the owner or the metadata of any holder or
    /// waiter.
    pub search: Search,
    /// Only locks in their lock delay, or with a grant that was released and still blocks them.
    pub is_closed_only: bool,
    /// If set, only locks with more than 24 h left that none of these API keys has acquired.
    pub long_except: Option<BTreeSet<KeyId>>,
    /// True if the page also has the [`LocksPage::queues`].
    pub has_queues: bool,
}

impl From<&str> for LockFilter {
    fn from(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            ..Self::default()
        }
    }
}

/// The bounds of a [`LocksPage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageSize {
    /// Maximum locks in a page.
    pub locks: usize,
    /// Maximum holders shown for each lock.
    pub(crate) grants: usize,
    pub(crate) bytes: usize,
    /// True if each multi-key holder is listed with all its keys, which count towards the page
    /// size.
    pub(crate) shows_keys: bool,
}

impl PageSize {
    /// Returns the page limits for listing locks: at most `locks` locks, 1 MiB in total, and
    /// [`GRANTS_SHOWN_MAX`] holders per lock.
    pub fn listing(locks: usize) -> Self {
        Self {
            locks,
            grants: GRANTS_SHOWN_MAX,
            bytes: PAGE_BYTES,
            shows_keys: true,
        }
    }

    /// Returns the page limits for the snapshot that starts a watch: at most `locks` locks and 4
    /// MiB in total, with no limit on holders per lock.
    pub fn snapshot(locks: usize) -> Self {
        Self {
            locks,
            grants: usize::MAX,
            bytes: 4 * PAGE_BYTES,
            shows_keys: false,
        }
    }
}

/// A held lock. An expired lock appears held until its [`crate::claim::ClaimOptions::lock_delay_ms`] has
/// elapsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockView {
    /// The locked key.
    pub key: Key,
    /// The unexpired grants, oldest first. Contains at least one grant; [`PageSize`] sets the
    /// maximum.
    pub grants: Vec<GrantView>,
    /// The number of holders; 0 if the lease has expired and only its lock delay blocks the lock.
    pub holders: u64,
    /// The permits of a semaphore that are held; 0 for a lock.
    pub permits: u64,
    /// For a shared lock, the first fencing token issued since the lock was last free. A protected
    /// resource should reject lower tokens. `None` for other lock modes.
    pub fence_from: Option<u64>,
    /// The number of waiters with a connected client.
    pub waiting: u64,
}

/// A grant as shown in listings. Omits the holder's uuid, which authorises a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantView {
    /// The fencing token of the grant.
    pub fencing_token: u64,
    /// The remaining lease in ms, as of the last applied log entry, or
    /// [`crate::limits::NO_EXPIRY`].
    pub expires_in_ms: u64,
    /// True if the request required strict FIFO order.
    pub fifo: bool,
    /// The owner label and metadata.
    pub description: Description,
    /// The lock mode.
    pub mode: LockMode,
    /// The keys that the request selected.
    pub keys: KeySelection,
    /// The time since the grant, in ms; `None` during a lock delay.
    pub held_ms: Option<u64>,
    /// The API key that acquired the lock; `None` during a lock delay.
    pub api_key: Option<KeyId>,
    /// True if the grant was released with a delay, or by force. The lock becomes free after
    /// `expires_in_ms`.
    pub is_released: bool,
    /// True if the grant was released by force.
    pub is_forced: bool,
    /// The live stage. A grant without one can still be in use.
    pub stage: Option<StageView>,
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
    /// The keys that the request selected.
    pub keys: KeySelection,
    /// True if the waiter's client is connected. A disconnected waiter is skipped, and soon
    /// removed.
    pub connected: bool,
    /// True for a multi-key request that is skipped in all its queues, because one key is frozen.
    pub is_suspended: bool,
}

/// One page of a lock's waiters, in queue order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitersPage {
    /// The items, up to the requested page size.
    pub waiters: Vec<WaiterView>,
    /// The cursor for the next page: the last waiter's queue ticket. `None` on the last page.
    pub next_after: Option<u64>,
}

impl LockView {
    /// Returns the oldest grant.
    ///
    /// # Panics
    /// If `grants` is empty, which is never the case for a view that the table returned.
    pub fn oldest(&self) -> &GrantView {
        self.grants.first().expect("a held lock has a grant")
    }
}

/// One page of a tenant's locks, in byte order of their keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocksPage {
    /// The items, up to the requested page size.
    pub locks: Vec<LockView>,
    /// The queues of the page's keys, including the keys that have waiters but no holder.
    pub queues: Vec<QueueView>,
    /// The key after which the next page starts. `None` on the last page.
    pub next_after: Option<Key>,
}

/// The queue of one lock, as shown in a listing of locks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueView {
    /// The lock's key.
    pub key: Key,
    /// The number of waiters with a connected client.
    pub waiting: u64,
    /// The first waiters, in queue order: at least 1, and at most [`GRANTS_SHOWN_MAX`].
    pub waiters: Vec<WaiterView>,
}

/// An open session, as shown in listings. Omits its id, which authorises its use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionView {
    /// The tenant that owns the session.
    pub tenant: TenantId,
    /// The public number: unique in the cluster, and higher for a later session.
    pub number: u64,
    /// The API key that opened the session.
    pub api_key: KeyId,
    /// The time to live after a keep-alive, in ms.
    pub ttl_ms: u64,
    /// The time until the session expires without another keep-alive, in ms.
    pub expires_in_ms: u64,
    /// The time since the session was opened, in ms.
    pub open_ms: u64,
    /// True if the session was closed by force, and only its grants last until it expires.
    pub is_forced: bool,
    /// The number of the session's grants and waits. A multi-key grant or wait counts once.
    pub claims: u64,
    /// The owner label and metadata.
    pub description: Description,
}

/// One page of sessions, ordered by tenant and number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionsPage {
    /// The sessions: up to the requested number, or about 1 MiB.
    pub sessions: Vec<SessionView>,
    /// The tenant and number after which the next page starts; `None` at the end.
    pub next_after: Option<(TenantId, u64)>,
}

/// The session details that are included in the response to a keep-alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionReport {
    /// The session's public number: see [`SessionView::number`].
    pub number: u64,
    /// The number of the session's grants that were force-released since it was opened.
    pub forced_count: u64,
    /// The force-released grants that the table still stores, highest fencing token first: at most
    /// [`crate::limits::FORCED_RELEASES_REPORTED_MAX`].
    pub forced: Vec<ForcedView>,
}

/// A session's grant that was force-released.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForcedView {
    /// The lock key; for a multi-key lock, the first key.
    pub key: Key,
    /// The fencing token of the grant.
    pub fencing_token: u64,
    /// The reason that was given for the forced release.
    pub reason: Reason,
}
