//! The terms of an acquire request: its keys, lease and options.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::description::Description;
use crate::ids::SessionId;
pub use crate::key_selection::KeySelection;
use crate::key_set::{KeySet, LockKeys};
use crate::limits::{LEASE_MS_MAX, LOCK_DELAY_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY, PERMITS_MAX};
pub use crate::lock_mode::LockMode;
use crate::names::{Key, LockValue};

/// The lease of a claim with a session: the API's default. It is stored, but decides no expiry.
const SESSION_LEASE_MS: u64 = 10_000;

/// The locks that an acquire requests, with their lease and options. Values that are out of range
/// are clamped when the command is applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The key of [`KeySelection::One`]. The other selections have their own keys.
    key: Key,
    /// The lease duration in ms, counted from the grant: 1 to [`LEASE_MS_MAX`]. For a long lock, up
    /// to [`LONG_LEASE_MS_MAX`], or [`NO_EXPIRY`]. Ignored with a session.
    pub lease_ms: u64,
    /// The options, which the waiter and the grant keep.
    #[serde(deserialize_with = "of_acquire")]
    pub options: ClaimOptions,
    /// The owner label and metadata shown to other clients.
    pub description: Description,
}

#[inline]
fn of_acquire<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ClaimOptions, D::Error> {
    let options = ClaimOptions::deserialize(deserializer)?;
    if options.source.is_some() && options.adoption().is_none() {
        return Err(D::Error::custom(
            "an acquire cannot have a value or an admitted ticket",
        ));
    }
    Ok(options)
}

impl Claim {
    /// Returns a request for an exclusive lock on all `keys`, without other options.
    #[inline]
    pub fn exclusive(keys: impl Into<LockKeys>, lease_ms: u64) -> Self {
        Self::new(keys.into(), KeySelection::All, lease_ms)
    }

    /// Returns a request for an exclusive lock on any one of `members`, without other options.
    pub fn any_of(members: impl Into<LockKeys>, lease_ms: u64) -> Self {
        Self::new(members.into(), KeySelection::AnyOf, lease_ms)
    }

    #[inline]
    fn new(keys: LockKeys, select: fn(KeySet) -> KeySelection, lease_ms: u64) -> Self {
        let (key, keys) = match keys {
            LockKeys::One(key) => (key, KeySelection::One),
            LockKeys::MultiKey(set) => (set.first().clone(), select(set)),
        };
        Self {
            key,
            lease_ms,
            options: ClaimOptions {
                keys,
                ..ClaimOptions::default()
            },
            description: Description::default(),
        }
    }

    /// Returns the keys in byte order.
    #[inline]
    pub fn keys(&self) -> &[Key] {
        let set = self.options.keys.set();
        set.map_or(std::slice::from_ref(&self.key), KeySet::as_slice)
    }

    /// Returns the first key in byte order.
    #[inline]
    pub fn first_key(&self) -> &Key {
        self.options.keys.set().map_or(&self.key, KeySet::first)
    }

    /// Returns the keys as an extend or a release names them.
    pub fn lock_keys(&self) -> LockKeys {
        LockKeys::new(self.key.clone(), self.options.keys.set().cloned())
    }

    /// Returns `true` if any option is set. The owner label and metadata are no options.
    #[inline]
    pub fn has_options(&self) -> bool {
        self.options != NO_OPTIONS
    }

    /// Returns `true` for an exclusive lease on one key, without options, owner label or metadata.
    #[inline]
    pub fn is_plain(&self) -> bool {
        !self.has_options() && self.description.is_empty()
    }

    /// Returns the number of keys that a grant locks, and that each attempt is charged for.
    pub fn granted_count(&self) -> u32 {
        self.options.keys.all().map_or(1, KeySet::count)
    }

    /// Returns `true` for a long lock, which needs [`crate::key_terms::Permission::LongLease`].
    pub fn is_long(&self) -> bool {
        self.lease_ms > LEASE_MS_MAX && self.options.session.is_none()
    }

    pub(crate) fn clamp(&mut self) {
        let options = &mut self.options;
        if options.keys.set().is_some() {
            options.mode = LockMode::Exclusive;
        } else if let LockMode::Permits { permits, limit } = &mut options.mode {
            *limit = (*limit).clamp(1, PERMITS_MAX);
            *permits = (*permits).clamp(1, *limit);
        }
        let is_exclusive = options.mode == LockMode::Exclusive;
        self.lease_ms = match self.lease_ms {
            _ if options.session.is_some() => SESSION_LEASE_MS,
            NO_EXPIRY if is_exclusive => NO_EXPIRY,
            ms if is_exclusive => ms.clamp(1, LONG_LEASE_MS_MAX),
            ms => ms.clamp(1, LEASE_MS_MAX),
        };
        if self.lease_ms == NO_EXPIRY {
            options.max_hold_ms = None;
        } else if let Some(ms) = &mut options.max_hold_ms {
            let shortest_ms = options.session.map_or(self.lease_ms, |_| 1);
            *ms = (*ms).clamp(shortest_ms, LONG_LEASE_MS_MAX);
        }
        let has_delay = is_exclusive && options.keys.all().is_none();
        let delay_ms_max = if has_delay { LOCK_DELAY_MS_MAX } else { 0 };
        options.lock_delay_ms = options.lock_delay_ms.min(delay_ms_max);
    }
}

/// The options of an acquire, of its queue entry and of its grant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClaimOptions {
    /// The lock mode. A request for several keys is always exclusive. The mode of a grant changes
    /// only on a downgrade, or when the semaphore's limit is changed.
    pub mode: LockMode,
    /// Maximum time for which the lock may be held, including all extensions, in ms. At least the
    /// lease, and at most [`LONG_LEASE_MS_MAX`]. Not for a lease without expiry.
    pub max_hold_ms: Option<u64>,
    /// Time for which nobody gets the lock after the lease expires, in ms: up to
    /// [`LOCK_DELAY_MS_MAX`]. Only for an exclusive grant of one key. A release has no delay.
    pub lock_delay_ms: u64,
    /// The session that keeps the grant alive, in place of a lease. Such a grant cannot be extended.
    pub session: Option<SessionId>,
    /// The keys, if there are several.
    pub keys: KeySelection,
    /// The way to the grant, unless that is an ordinary acquire. Boxed, because it is rare.
    pub source: Option<Box<GrantSource>>,
}

/// A way to a grant other than an ordinary acquire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantSource {
    /// The acquire may only return a grant that its holder id already has. No waiter and no grant has
    /// this source.
    Adoption(Adoption),
    /// A conditional action has made the grant, which has this value. No acquire has this source.
    Value(LockValue),
    /// An admission has granted the waiter with this ticket. No acquire has this source.
    Admission(u64),
}

/// The grant that an acquire continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// The fencing token that the grant must have; `None` accepts any grant of the holder id.
    pub fencing_token: Option<u64>,
}

pub(crate) static NO_OPTIONS: ClaimOptions = ClaimOptions {
    mode: LockMode::Exclusive,
    max_hold_ms: None,
    lock_delay_ms: 0,
    session: None,
    keys: KeySelection::One,
    source: None,
};

impl ClaimOptions {
    /// Sets the way to the grant.
    pub fn set_source(&mut self, source: GrantSource) {
        self.source = Some(Box::new(source));
    }

    /// Returns the grant that an acquire continues, if it is an adoption.
    #[inline]
    pub fn adoption(&self) -> Option<Adoption> {
        match self.source.as_deref()? {
            GrantSource::Adoption(adoption) => Some(*adoption),
            _ => None,
        }
    }

    pub(crate) fn value(&self) -> Option<&LockValue> {
        match self.source.as_deref()? {
            GrantSource::Value(value) => Some(value),
            _ => None,
        }
    }

    pub(crate) fn admitted_ticket(&self) -> Option<u64> {
        match self.source.as_deref()? {
            GrantSource::Admission(ticket) => Some(*ticket),
            _ => None,
        }
    }

    /// Returns `true` if `other` differs from these options at most in its mode and lock delay.
    pub(crate) fn has_scope_of(&self, other: &Self) -> bool {
        // Without `..`, so that a new option cannot be forgotten.
        let Self {
            mode: _,
            lock_delay_ms: _,
            source: _,
            keys,
            session,
            max_hold_ms,
        } = self;
        *keys == other.keys && *session == other.session && *max_hold_ms == other.max_hold_ms
    }
}
