//! Limits the concurrent requests of each licence on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::LicenceId;
use evermind_protocol::Code;
use evermind_raft::shares::has_room;
use parking_lot::Mutex;

use super::Purpose;
use crate::contract::problem::Problem;

/// Counts the concurrent requests of each licence.
///
/// A connection cannot be evicted while it serves an authenticated request, so these requests must
/// not take every connection. The requests of all licences together may use 92 % of the
/// connections. Acquires, which can wait for minutes, may use only 87 %, so that connections remain
/// for releases. Once these limits are reached, each licence may only use a small part of the
/// connections that are still free, which leaves room for other licences. Of the last 5 %, 3 % are
/// reserved for a licence's first acquire and first other request, and 2 % for operators and for
/// clients that have not sent a key yet.
pub(crate) struct Shares {
    acquires_max: usize,
    requests_max: usize,
    shared_max: usize,
    reserved: usize,
    counts: Mutex<Counts>,
}

/// Once all licences together have reached their concurrency limit, a licence may still use one
/// connection for every `FREE_PER_USED` connections that are free.
const FREE_PER_USED: usize = 4;

#[derive(Default)]
struct Counts {
    all: InUse,
    by_licence: HashMap<LicenceId, InUse>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct InUse {
    acquires: usize,
    requests: usize,
}

/// A guard that counts one request towards its licence's concurrency limit until it is dropped.
pub(crate) struct Share {
    shares: Arc<Shares>,
    licence: LicenceId,
    is_acquire: bool,
}

impl Shares {
    pub(crate) fn new(connections_max: usize) -> Self {
        let reserved = connections_max * 3 / 100;
        let unreserved = connections_max - reserved;
        Self {
            acquires_max: unreserved - connections_max / 10,
            requests_max: unreserved - connections_max / 20,
            shared_max: unreserved - connections_max / 50,
            reserved,
            counts: Mutex::default(),
        }
    }

    /// Admits a request, or refuses it with 429 if its licence is at the concurrency limit.
    pub(crate) fn take(
        self: &Arc<Self>,
        licence: LicenceId,
        purpose: Purpose,
    ) -> Result<Share, Problem> {
        let is_acquire = purpose == Purpose::Acquire;
        let mut counts = self.counts.lock();
        let Counts { all, by_licence } = &mut *counts;
        let own = by_licence.entry(licence).or_default();
        let is_crowded =
            all.requests >= self.requests_max || is_acquire && all.acquires >= self.acquires_max;
        // Waiting acquires do not count against the releases that would end them.
        let used = own.requests - if is_acquire { 0 } else { own.acquires };
        let weight = used * FREE_PER_USED;
        if is_crowded && !has_room(weight, all.requests, self.shared_max, self.reserved) {
            let detail = format!(
                "this node is at its concurrency limit for this licence ({} requests, including {} acquires): use another node, or wait for fewer locks at once",
                own.requests, own.acquires
            );
            if own.requests == 0 {
                by_licence.remove(&licence);
            }
            let retry_after = Duration::from_secs(1);
            return Err(Problem::new(Code::LimitReached, detail).retry_after(retry_after));
        }
        for in_use in [own, all] {
            in_use.requests += 1;
            in_use.acquires += usize::from(is_acquire);
        }
        drop(counts);
        Ok(Share {
            shares: Arc::clone(self),
            licence,
            is_acquire,
        })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut counts = self.shares.counts.lock();
        counts.all.requests -= 1;
        counts.all.acquires -= usize::from(self.is_acquire);
        if let Some(own) = counts.by_licence.get_mut(&self.licence) {
            own.requests -= 1;
            own.acquires -= usize::from(self.is_acquire);
            if own.requests == 0 {
                counts.by_licence.remove(&self.licence);
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn one_licence_leaves_connections_to_others_and_can_release_while_it_waits() {
        let shares = Arc::new(Shares::new(20));
        let (one, other) = (LicenceId(1), LicenceId(2));
        let mut acquires: Vec<_> = (0..18)
            .map(|_| shares.take(one, Purpose::Acquire).unwrap())
            .collect();
        assert!(shares.take(one, Purpose::Acquire).is_err());
        let release = shares.take(one, Purpose::Keep).unwrap();
        assert!(shares.take(one, Purpose::Read).is_err());
        let others = shares.take(other, Purpose::Acquire).unwrap();
        drop((acquires.pop(), others));
        assert!(shares.take(one, Purpose::Acquire).is_ok());
        drop((acquires, release));
        let counts = shares.counts.lock();
        assert!(counts.by_licence.is_empty() && counts.all == InUse::default());
    }

    #[test]
    fn many_greedy_licences_leave_connections_to_a_newcomer_and_to_operators() {
        let shares = Arc::new(Shares::new(10_000));
        let mut taken = Vec::new();
        for licence in (0..200).map(LicenceId) {
            let before = taken.len();
            for purpose in [Purpose::Acquire, Purpose::Read] {
                taken.extend(std::iter::from_fn(|| shares.take(licence, purpose).ok()));
            }
            assert!(taken.len() > before || licence.0 >= 150, "{licence:?}");
        }
        assert_eq!(taken.len(), 9_800);
    }
}
