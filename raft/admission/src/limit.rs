//! The types in which limits are declared.

use std::time::Duration;

/// The error code and the message of a 429 response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The code `rate_limited`.
    RateLimited(&'static str),
    /// The code `limit_reached`.
    LimitReached(&'static str),
}

impl Refusal {
    /// Returns the message for the client.
    pub fn message(self) -> &'static str {
        match self {
            Self::RateLimited(message) | Self::LimitReached(message) => message,
        }
    }
}

/// The declaration of a [`FairShare`](crate::FairShare).
#[derive(Debug, Clone, Copy)]
pub struct FairShareLimit {
    /// The unit that the pool counts, as the manual describes it.
    pub name: &'static str,
    /// The owner of a share: "tenant" or "licence".
    pub key: &'static str,
    /// The size of the pool and of a share.
    pub capacity: Capacity,
    /// The error for a request that does not fit.
    pub refusal: Refusal,
}

/// The size of a [`FairShare`](crate::FairShare), in the pool's units.
#[derive(Debug, Clone, Copy)]
pub struct Capacity {
    /// The units that all tenants share. `None` leaves only the limit `tenant_max`.
    pub shared: Option<usize>,
    /// The total usage from which the fair share is enforced: a tenant may then use as many units as
    /// remain free.
    pub fair_from: usize,
    /// The number of long-lived units from which the fair share is enforced for further such units.
    pub long_lived_fair_from: usize,
    /// Additional units for tenants that use less than `reserved_per_tenant`.
    pub reserved: usize,
    /// The usage up to which a tenant may take reserved units.
    pub reserved_per_tenant: usize,
    /// The maximum usage of one tenant, even in an otherwise empty pool.
    pub tenant_max: Option<usize>,
    /// Additional units that only operators can take.
    pub operators: usize,
}

/// The declaration of a [`KeyedSemaphore`](crate::KeyedSemaphore). Its key is the tenant.
#[derive(Debug, Clone, Copy)]
pub struct SemaphoreLimit {
    /// The unit that the semaphore counts, as the manual describes it.
    pub name: &'static str,
    /// The units of each tenant.
    pub capacity: usize,
    /// The longest wait for free units.
    pub wait_max: Duration,
    /// The error after `wait_max`.
    pub refusal: Refusal,
}

/// The declaration of a [`RoundRobin`](crate::RoundRobin). Its key is the tenant, and it refuses
/// nothing.
#[derive(Debug, Clone, Copy)]
pub struct RoundRobinLimit {
    /// The jobs that take turns, as the manual describes them.
    pub name: &'static str,
    /// All jobs together may use `1 / time_divisor` of each thread that can run them. The caller
    /// measures its jobs, and pauses while it holds the permit.
    pub time_divisor: u32,
}
