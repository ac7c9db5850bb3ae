//! Limits the concurrent requests of each licence on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::LicenceId;
use evermind_protocol::Code;
use parking_lot::Mutex;

use super::Purpose;
use crate::contract::problem::Problem;

/// Counts the concurrent requests of each licence.
///
/// A connection cannot be evicted while it serves an authenticated request. One licence may
/// therefore use at most 95 % of the connections. Its acquires, which can wait for minutes, may use
/// at most 90 %, so that connections remain for its releases.
pub(crate) struct Shares {
    acquires_max: usize,
    requests_max: usize,
    in_use: Mutex<HashMap<LicenceId, InUse>>,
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
        Self {
            acquires_max: connections_max - connections_max / 10,
            requests_max: connections_max - connections_max / 20,
            in_use: Mutex::default(),
        }
    }

    /// Admits a request, or refuses it with 429 if its licence is at the concurrency limit.
    pub(crate) fn take(
        self: &Arc<Self>,
        licence: LicenceId,
        purpose: Purpose,
    ) -> Result<Share, Problem> {
        let is_acquire = purpose == Purpose::Acquire;
        let mut in_use = self.in_use.lock();
        let own = in_use.entry(licence).or_default();
        if own.requests >= self.requests_max || is_acquire && own.acquires >= self.acquires_max {
            let detail = format!(
                "this node is at its concurrency limit for this licence ({} requests, including {} acquires): use another node, or wait for fewer locks at once",
                own.requests, own.acquires
            );
            let retry_after = Duration::from_secs(1);
            return Err(Problem::new(Code::LimitReached, detail).retry_after(retry_after));
        }
        own.requests += 1;
        own.acquires += usize::from(is_acquire);
        drop(in_use);
        Ok(Share {
            shares: Arc::clone(self),
            licence,
            is_acquire,
        })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut in_use = self.shares.in_use.lock();
        if let Some(own) = in_use.get_mut(&self.licence) {
            own.requests -= 1;
            own.acquires -= usize::from(self.is_acquire);
            if own.requests == 0 {
                in_use.remove(&self.licence);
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
        acquires.pop();
        assert!(shares.take(one, Purpose::Acquire).is_ok());
        drop((acquires, release, others));
        assert!(shares.in_use.lock().is_empty());
    }
}
