//! Per-node rate limits for licences and client addresses (GCRA, a form of token bucket).

use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use evermind_lock::command::LicenceId;
use evermind_lock::limits::LICENCES_MAX;
use evermind_protocol::Code;
use governor::clock::{Clock as _, MonotonicClock};
use governor::state::keyed::HashMapStateStore;
use governor::{Quota, RateLimiter};
use parking_lot::Mutex;

use super::Purpose;
use crate::contract::problem::{Problem, RateLimited};

/// The maximum number of per-address token buckets. Beyond it, new addresses share one bucket.
const ADDRESSES_MAX: usize = 10_000;

/// The minimum interval between two sweeps that drop idle (fully refilled) token buckets. A sweep
/// visits every bucket, so it must not run for every request.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

struct Rate<K: Hash + Eq + Clone> {
    per_second: NonZeroU32,
    policy: &'static str,
    buckets: RateLimiter<K, HashMapStateStore<K>, MonotonicClock>,
    buckets_max: usize,
    swept_at: Mutex<Instant>,
}

impl<K: Hash + Eq + Clone> Rate<K> {
    /// Allows `per_second` requests per second, with a burst of the same size.
    fn new(per_second: NonZeroU32, policy: &'static str, buckets_max: usize) -> Self {
        Self {
            per_second,
            policy,
            buckets_max,
            swept_at: Mutex::new(Instant::now()),
            buckets: RateLimiter::hashmap_with_clock(Quota::per_second(per_second), MonotonicClock),
        }
    }

    /// Drops idle token buckets if the map is full, and returns `true` if it is still full.
    fn is_crowded(&self) -> bool {
        if self.buckets.len() < self.buckets_max {
            return false;
        }
        let now = Instant::now();
        let mut swept_at = self.swept_at.lock();
        if now.duration_since(*swept_at) >= SWEEP_INTERVAL {
            *swept_at = now;
            self.buckets.retain_recent();
        }
        drop(swept_at);
        self.buckets.len() >= self.buckets_max
    }

    fn check(&self, key: &K) -> Result<(), Problem> {
        let exceeded = match self.buckets.check_key(key) {
            Ok(()) => return Ok(()),
            Err(exceeded) => exceeded,
        };
        let subject = match self.policy {
            "licence" => "per licence, excluding extend and release",
            "licence-holding" => "per licence for extend and release",
            "licence-batches" => "per licence for /v1/batch",
            "licence-readers" => "per licence for API keys without the `acquire` permission",
            "licence-keys" => "per licence for /api-key",
            "licence-force" => "per licence for forced changes",
            _ => "per address",
        };
        let detail = format!("rate limit exceeded: {}/s {subject}", self.per_second);
        Err(
            Problem::new(Code::RateLimited, detail).rate_limit(RateLimited {
                policy: self.policy,
                per_second: self.per_second.get(),
                wait: exceeded.wait_time_from(MonotonicClock.now()),
            }),
        )
    }
}

impl Rate<LicenceId> {
    fn check_licence(&self, licence: LicenceId) -> Result<(), Problem> {
        // Called only to drop idle buckets. The number of licences is already bounded.
        self.is_crowded();
        self.check(&licence)
    }
}

/// The rate limit for extends and releases, as a multiple of the rate limit for acquires. It is
/// higher because each acquire is followed by 3 extends per lease period, and by a release.
const KEEP_FACTOR: NonZeroU32 = NonZeroU32::new(10).expect("10 is not 0");
/// The floor of the rate limit for extends and releases, so that short leases can still be renewed.
const KEEP_PER_SECOND_MIN: NonZeroU32 = NonZeroU32::new(100).expect("100 is not 0");

/// The rate limits of each licence: one for acquires and reads, and one for extends and
/// releases. Limits are not per API key, because clients can create more keys. API keys from the
/// node's configuration belong to their tenant's built-in licence.
pub(crate) struct LicenceRate {
    requests: Rate<LicenceId>,
    keeping: Rate<LicenceId>,
    /// Counts all requests of the API keys that cannot hold locks.
    readers: Rate<LicenceId>,
    /// Counts batches before their operations are known. It is the sum of the other two limits, so
    /// it refuses no client that stays within them.
    batches: Rate<LicenceId>,
}

impl LicenceRate {
    pub(crate) fn new(per_second: NonZeroU32) -> Self {
        let keeping = per_second
            .saturating_mul(KEEP_FACTOR)
            .max(KEEP_PER_SECOND_MIN);
        let batches = keeping.saturating_add(per_second.get());
        Self {
            requests: Rate::new(per_second, "licence", LICENCES_MAX),
            keeping: Rate::new(keeping, "licence-holding", LICENCES_MAX),
            readers: Rate::new(per_second, "licence-readers", LICENCES_MAX),
            batches: Rate::new(batches, "licence-batches", LICENCES_MAX),
        }
    }

    pub(crate) fn per_second(&self) -> NonZeroU32 {
        self.requests.per_second
    }

    /// Counts a request, or refuses it with 429.
    pub(crate) fn check(&self, licence: LicenceId, purpose: Purpose) -> Result<(), Problem> {
        let rate = match purpose {
            Purpose::Acquire | Purpose::Read => &self.requests,
            Purpose::Keep => &self.keeping,
            Purpose::OfReader => &self.readers,
            Purpose::Batch => &self.batches,
            Purpose::Pipeline => return Ok(()),
        };
        rate.check_licence(licence)
    }
}

/// The rate limits for a licence's audited requests: one for managing API keys, and one for uses of
/// the permissions `force` and `freeze`. The two are separate, so that a stolen API key cannot use
/// up the limit that is needed to delete it. They apply per licence, not per address, because
/// tenants behind the same proxy share an address.
pub(crate) struct AuditedRate {
    keys: Rate<LicenceId>,
    forced: Rate<LicenceId>,
}

impl AuditedRate {
    pub(crate) fn new(per_second: NonZeroU32) -> Self {
        Self {
            keys: Rate::new(per_second, "licence-keys", LICENCES_MAX),
            forced: Rate::new(per_second, "licence-force", LICENCES_MAX),
        }
    }

    /// Counts a request to `/api-key`, or refuses it with 429.
    pub(crate) fn check_keys(&self, licence: LicenceId) -> Result<(), Problem> {
        self.keys.check_licence(licence)
    }

    /// Counts a use of the permission `force` or `freeze`, or refuses it with 429.
    pub(crate) fn check_forced(&self, licence: LicenceId) -> Result<(), Problem> {
        self.forced.check_licence(licence)
    }
}

pub(crate) struct AddressRate(Rate<IpAddr>);

impl AddressRate {
    pub(crate) fn new(per_second: NonZeroU32) -> Self {
        Self(Rate::new(per_second, "address", ADDRESSES_MAX))
    }

    /// Counts a request, or refuses it with 429.
    pub(crate) fn check(&self, address: IpAddr) -> Result<(), Problem> {
        let address = if self.0.is_crowded() {
            IpAddr::V6(Ipv6Addr::UNSPECIFIED)
        } else {
            network(address)
        };
        self.0.check(&address)
    }
}

/// Returns the address to rate-limit by: the IPv4 address, or the /64 prefix of an IPv6 address.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !0 << 64)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_empty_after_its_second() {
        let rate = LicenceRate::new(NonZeroU32::new(3).unwrap());
        let accepted = |licence, purpose| {
            let check = |_: &i32| rate.check(LicenceId(licence), purpose).is_ok();
            (0..200).filter(check).count()
        };
        // The bucket may have gained one token during the loop.
        assert!((3..=4).contains(&accepted(1, Purpose::Acquire)));
        assert!(
            (3..=4).contains(&accepted(2, Purpose::Acquire)),
            "each licence has its own"
        );
        let keeping = accepted(1, Purpose::Keep);
        assert!((100..=120).contains(&keeping), "{keeping}");
    }

    #[test]
    fn an_address_counts_as_its_network() {
        let of = |text: &str| network(text.parse().unwrap()).to_string();
        assert_eq!(of("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::");
        assert_eq!(of("::ffff:10.1.2.3"), "10.1.2.3");
    }

    #[test]
    fn many_addresses_take_bounded_memory() {
        let rate = AddressRate::new(NonZeroU32::new(1).unwrap());
        for number in 0..20_000_u32 {
            let _ = rate.check(IpAddr::V4(number.into()));
        }
        assert!(rate.0.buckets.len() <= ADDRESSES_MAX + 1);
    }
}
