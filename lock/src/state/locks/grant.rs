//! The grant of a lock to one holder.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize, Serializer};

use crate::ids::{KeyId, NodeId, OpId};
use crate::limits::{LEASE_MS_MAX, NO_EXPIRY};
use crate::names::Holder;
use crate::request::RequestId;

/// Identifies the acquire request that received a grant, if only one did. The lock is released if
/// that request's client disconnects before reading the response.
///
/// Kept small, as there is one for each lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SoleRequest {
    node: NodeId,
    incarnation: u64,
    sequence: NonZeroU64,
    /// The deduplication ids of all requests that waited for this grant, this request's id first.
    /// If a disconnect releases the lock, a retry with one of these ids acquires the lock again.
    pub(crate) request_ids: RequestIds,
}

impl SoleRequest {
    pub(crate) fn new(operation: OpId, request_ids: RequestIds) -> Option<Self> {
        Some(Self {
            node: operation.node,
            incarnation: operation.incarnation,
            sequence: NonZeroU64::new(operation.sequence)?,
            request_ids,
        })
    }

    pub(crate) fn operation(&self) -> OpId {
        OpId {
            node: self.node,
            incarnation: self.incarnation,
            sequence: self.sequence.get(),
        }
    }
}

/// The deduplication ids of the requests in one queue entry. A single id needs no allocation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<RequestId>")]
pub(crate) enum RequestIds {
    #[default]
    None,
    One(RequestId),
    Several(Box<[RequestId]>),
}

impl RequestIds {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &RequestId> {
        match self {
            Self::None => [].iter(),
            Self::One(name) => std::slice::from_ref(name).iter(),
            Self::Several(names) => names.iter(),
        }
    }
}

impl FromIterator<RequestId> for RequestIds {
    fn from_iter<I: IntoIterator<Item = RequestId>>(names: I) -> Self {
        let mut names = names.into_iter();
        let Some(first) = names.next() else {
            return Self::None;
        };
        match names.next() {
            None => Self::One(first),
            Some(second) => Self::Several([first, second].into_iter().chain(names).collect()),
        }
    }
}

impl From<Vec<RequestId>> for RequestIds {
    fn from(names: Vec<RequestId>) -> Self {
        names.into_iter().collect()
    }
}

impl Serialize for RequestIds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.iter().collect::<Vec<_>>().serialize(serializer)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) holder: Holder,
    pub(crate) fencing_token: u64,
    /// The cluster time after which the lease expires, in ms.
    pub(crate) expires_at_ms: u64,
    /// The request whose disconnect releases the lock. `None` after an extension, or once another
    /// request has received the grant.
    pub(crate) release_on_disconnect: Option<SoleRequest>,
    pub(crate) fifo: bool,
    /// The acquisition attempts charged to the licence's quota for the acquire.
    pub(crate) attempts: u16,
    /// The lease duration as of the grant or the last extension, in ms. After a restore from a
    /// backup, the lease starts again with this duration, unless it is long. Saturates.
    pub(crate) length_ms: u32,
    pub(crate) origin: Origin,
}

/// The API key that obtained a grant, and the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) api_key: KeyId,
    /// The cluster time of the grant, in ms.
    pub(crate) granted_ms: u64,
}

impl Origin {
    pub(crate) fn held_ms(self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.granted_ms)
    }
}

/// Returns the time from `now_ms` until the expiry `end_ms`, which must not have passed.
pub(crate) fn remaining_ms(end_ms: u64, now_ms: u64) -> u64 {
    if end_ms == NO_EXPIRY {
        NO_EXPIRY
    } else {
        end_ms - now_ms
    }
}

/// Returns a lease duration as [`Grant::length_ms`] stores it.
pub(crate) fn length(lease_ms: u64) -> u32 {
    u32::try_from(lease_ms).unwrap_or(u32::MAX)
}

impl Grant {
    /// Transfers the grant to a placeholder holder, whose lease ends at the cluster time `until_ms`.
    pub(super) fn pass_to(&mut self, placeholder: Holder, until_ms: u64, now_ms: u64) {
        self.holder = placeholder;
        self.expires_at_ms = until_ms;
        self.length_ms = length(until_ms - now_ms);
        self.release_on_disconnect = None;
    }

    /// Returns `true` if the grant or its last extension left more than [`LEASE_MS_MAX`].
    pub(crate) fn is_long(&self) -> bool {
        u64::from(self.length_ms) > LEASE_MS_MAX
    }

    /// Returns `true` if the lease has expired, even if no entry has removed it yet.
    pub(crate) fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_at_ms < now_ms
    }
}
