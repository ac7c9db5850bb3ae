//! The records of locks, with their grants and waiters.

use evermind_lock::command::{KeyId, LicenceId, OpId};
use evermind_lock::names::Holder;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::{OptionsRecord, RequestName};

/// A resource that is held or waited for.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct LockRecord {
    /// The grants, or the lock delay.
    pub grants: GrantsRecord,
    /// The waiters, in queue order.
    pub queue: Vec<WaiterRecord>,
    /// True if a freeze has stopped the queue.
    pub is_parked: bool,
}

/// The grants of one resource.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub enum GrantsRecord {
    /// The lock is free, or its multi-key grant is stored under another key.
    None,
    /// An exclusive grant without options.
    One(GrantRecord),
    /// Grants with options.
    Many(HoldersRecord),
    /// An active lock delay: its end in cluster time, and the token of the expired lease.
    Delayed(u64, u64),
}

/// Grants with options.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct HoldersRecord {
    /// The grants, ordered by fencing token.
    pub holders: Vec<HeldRecord>,
    /// Shared requests with a ticket below this value may join the current holders.
    pub phase_below: u64,
    /// The first fencing token granted since the resource was last free.
    pub fence_from: u64,
    /// The end and the token of the lock delay of a downgraded grant that has expired among readers.
    pub delay: Option<(u64, u64)>,
}

/// A grant, with the options that its holder requested.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct HeldRecord {
    /// The holder, fencing token and expiry.
    pub grant: GrantRecord,
    /// The requested options.
    pub terms: OptionsRecord,
}

/// The API key that acquired a lock, and the time of the grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct OriginRecord {
    /// The API key of the newest connected request.
    pub api_key: KeyId,
    /// Cluster time of the grant, in ms.
    pub granted_ms: u64,
}

/// A grant: a holder, its fencing token and its lease.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct GrantRecord {
    /// The uuid that holds the lock.
    pub holder: Holder,
    /// The grant's fencing token.
    pub token: u64,
    /// The last ms of the lease, in cluster time.
    pub expires_ms: u64,
    /// Set if only one request received the grant: the lock is released if its client disconnects.
    /// Holds that request's operation id, and the names of all requests of its wait, its own first.
    pub release_on_disconnect: Option<(OpId, Vec<RequestName>)>,
    /// True if the holder requested FIFO order.
    pub fifo: bool,
    /// Number of attempts charged for the acquire.
    pub attempts: u32,
    /// The remaining lease in ms when it was granted or last extended. Saturates.
    pub length_ms: u32,
    /// The API key and the time of the grant.
    pub origin: OriginRecord,
}

/// A waiter in a lock's queue.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct WaiterRecord {
    /// The waiter's uuid.
    pub holder: Holder,
    /// The licence that is charged.
    pub licence: LicenceId,
    /// The queue ticket. Lower tickets are granted first.
    pub ticket: u64,
    /// Cluster time at which the waiter joined the queue, in ms.
    pub joined_ms: u64,
    /// The total waiting window, in ms.
    pub window_ms: u64,
    /// Number of retries that a polling client would make in the window.
    pub retry_attempts: u32,
    /// Retries accrued under the options of an earlier request.
    pub polled: u32,
    /// Retries that were already charged.
    pub credit: u32,
    /// The requested lease, in ms.
    pub lease_ms: u64,
    /// True if the waiter requested FIFO order.
    pub fifo: bool,
    /// True for a multi-key waiter that its queues skip because of a freeze.
    pub is_suspended: bool,
    /// The waiter's connected requests, oldest first.
    pub attached: Vec<WaitingRequest>,
    /// Requests of nodes that the leader cannot reach.
    pub detached: Vec<WaitingRequest>,
    /// Cluster time at which the waiter loses its position; `None` while a request is connected.
    pub position_ends_ms: Option<u64>,
    /// The requests that get their outcome from this wait.
    pub names: Vec<RequestName>,
    /// The requested options.
    #[serde(deserialize_with = "present")]
    pub terms: OptionsRecord,
}

/// Reads the options of a waiter, which are stored only if it has any.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<OptionsRecord, D::Error> {
    match Option::<OptionsRecord>::deserialize(deserializer)? {
        Some(terms) if terms == OptionsRecord::default() => Err(D::Error::custom("an empty list")),
        terms => Ok(terms.unwrap_or_default()),
    }
}

/// One HTTP request of a waiter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct WaitingRequest {
    /// The request's operation id.
    pub operation: OpId,
    /// The request's API key.
    pub caller: KeyId,
    /// Cluster time at which the request was first applied, in ms.
    pub since_ms: u64,
    /// Number of times that the request's node had been detached before.
    pub generation: u64,
    /// The name that identifies retries of the request.
    pub name: Option<RequestName>,
}
