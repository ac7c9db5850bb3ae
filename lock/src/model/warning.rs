//! Signs that jobs will soon fail: long waits, and credentials that expire.

use crate::ids::{KeyId, LicenceId};
use crate::names::{KeyName, LicenceName, Owner, Resource};

/// The wait of a request that is neither a standby nor stopped by a freeze.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LongWait {
    /// The lock. Of several, the first.
    pub resource: Resource,
    /// The waiter's owner label.
    pub owner: Option<Owner>,
    /// The time in the queue since the end of the last freeze, in ms.
    pub waited_ms: u64,
    /// The cluster time at which the wait ended, in ms; `None` while it lasts.
    pub ended_ms: Option<u64>,
}

/// An API key or a licence that is in use, and has an expiry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// The expiry, in ms since 1970. It may have passed.
    pub expires_ms: u64,
    /// The licence.
    pub licence: LicenceId,
    /// The name of the licence.
    pub licence_name: LicenceName,
    /// The API key and its name; `None` if the licence expires.
    pub key: Option<(KeyId, Option<KeyName>)>,
}
