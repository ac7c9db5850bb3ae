//! Limits the operations that batches have in progress on this node, and their responses.
//!
//! Connections bound single requests. Without this pool, 256 connections could use up the node's
//! [`OPEN_OPERATIONS_MAX`] open operations with batches.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use evermind_lock::limits::OPEN_OPERATIONS_MAX;
use evermind_lock::names::IdentityId;
use evermind_protocol::Code;
use evermind_raft::shares::{RESERVED_SLOTS, has_room};
use parking_lot::Mutex;

use super::Purpose;
use crate::contract::problem::Problem;

/// The number of batched acquires that identities share. Extends, releases and keep-alives share as
/// many again, so that acquires cannot displace them.
const SHARED_MAX: usize = 16_384;

/// The number of operations of each class that an identity can have although the shared part is
/// full: one slot of the reserve.
const NEWCOMER_MAX: usize = 48;
const RESERVED: usize = RESERVED_SLOTS * NEWCOMER_MAX;

// 20,000 operations remain for 10,000 single requests and their cancellations.
const _: () = assert!(2 * (SHARED_MAX + RESERVED) as u64 + 20_000 <= OPEN_OPERATIONS_MAX);

/// The unit in which responses are counted: the size of the largest result of one operation.
const BLOCK_BYTES: usize = 4 * 1024;

/// A number of operations or blocks for each class.
type Counts = [usize; 4];
/// Acquires, and all operations of API keys without the `acquire` permission.
const ACQUIRES: usize = 0;
/// Extends, releases and keep-alives.
const KEEPS: usize = 1;
/// Blocks of responses. Errors count too, and are often longer than their operations.
const RESPONSES: usize = 2;
/// Blocks of responses to API keys without the `acquire` permission.
const READER_RESPONSES: usize = 3;

/// The shared part of each class. Responses have 128 MiB, which is a block for each operation.
const SHARED: Counts = [SHARED_MAX, SHARED_MAX, 2 * SHARED_MAX, 2_048];

/// Counts the valid operations and the response of each batch, until the response is written.
#[derive(Default)]
pub(crate) struct BatchPool(Mutex<InUse>);

#[derive(Default)]
struct InUse {
    all: Counts,
    by_identity: HashMap<IdentityId, Counts>,
}

/// The operations of one batch in the pool. Dropping the reservation removes them.
pub(crate) struct Reservation {
    pool: Arc<BatchPool>,
    identity: IdentityId,
    counts: Counts,
}

/// An encoded response, which keeps its reservation until it is written to the socket.
struct ReservedBytes {
    bytes: Vec<u8>,
    _reservation: Reservation,
}

impl BatchPool {
    /// Returns an empty reservation for a batch of `identity`.
    pub(crate) fn reservation(self: &Arc<Self>, identity: &IdentityId) -> Reservation {
        Reservation {
            pool: Arc::clone(self),
            identity: identity.clone(),
            counts: Counts::default(),
        }
    }
}

impl Reservation {
    /// Adds one operation, or fails with 429 if the identity has used up its share.
    pub(crate) fn add(&mut self, purpose: Purpose) -> Result<(), Problem> {
        let class = if purpose == Purpose::Keep {
            KEEPS
        } else {
            ACQUIRES
        };
        self.take(class, 1)
    }

    /// Adds room for the results of `operations` operations, or fails with 429 if the identity has
    /// used up its share. `may_hold` is true if the API key has the `acquire` permission.
    pub(crate) fn add_response(
        &mut self,
        operations: usize,
        may_hold: bool,
    ) -> Result<(), Problem> {
        let class = if may_hold {
            RESPONSES
        } else {
            READER_RESPONSES
        };
        self.take(class, operations)
    }

    fn take(&mut self, class: usize, count: usize) -> Result<(), Problem> {
        let mut in_use = self.pool.0.lock();
        let InUse { all, by_identity } = &mut *in_use;
        let own = by_identity.entry(self.identity.clone()).or_default();
        // If the last slot fits, all do.
        let earlier = count.saturating_sub(1);
        let is_newcomer = own[class] + earlier < NEWCOMER_MAX;
        let used = if is_newcomer { 0 } else { own[class] + earlier };
        if !has_room(used, all[class] + earlier, SHARED[class], RESERVED) {
            return Err(Problem::new(
                Code::RateLimited,
                "this identity has too many batched operations in progress or unread on this node: send fewer at once, or use another node",
            ));
        }
        for counts in [own, all, &mut self.counts] {
            counts[class] += count;
        }
        Ok(())
    }

    /// Moves `count` of the reserved acquires to a new reservation.
    pub(crate) fn split_off_acquires(&mut self, count: usize) -> Self {
        let mut other = self.pool.reservation(&self.identity);
        self.counts[ACQUIRES] -= count;
        other.counts[ACQUIRES] = count;
        other
    }

    /// Ties the reservation to `bytes`, so that it lasts until they are written to the socket.
    /// From now on, the response counts with its real size.
    pub(crate) fn hold(mut self, bytes: Vec<u8>) -> Bytes {
        let mut classes = [RESPONSES, READER_RESPONSES].into_iter();
        if let Some(class) = classes.find(|class| self.counts[*class] > 0) {
            let reserved = self.counts[class];
            let mut in_use = self.pool.0.lock();
            let InUse { all, by_identity } = &mut *in_use;
            let own = by_identity.entry(self.identity.clone()).or_default();
            for counts in [own, all, &mut self.counts] {
                counts[class] = counts[class] - reserved + bytes.capacity().div_ceil(BLOCK_BYTES);
            }
        }
        Bytes::from_owner(ReservedBytes {
            bytes,
            _reservation: self,
        })
    }
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut in_use = self.pool.0.lock();
        let InUse { all, by_identity } = &mut *in_use;
        let Some(own) = by_identity.get_mut(&self.identity) else {
            return;
        };
        for (class, count) in self.counts.into_iter().enumerate() {
            own[class] -= count;
            all[class] -= count;
        }
        if *own == Counts::default() {
            by_identity.remove(&self.identity);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    fn fill(pool: &Arc<BatchPool>, tenant: usize, purpose: Purpose) -> Reservation {
        let mut reservation = pool.reservation(&IdentityId::new(&tenant.to_string()).unwrap());
        while reservation.add(purpose).is_ok() {}
        reservation
    }

    #[test]
    fn greedy_identities_leave_room_for_releases_and_for_a_newcomer() {
        let pool = Arc::default();
        let acquires: Vec<_> = (0..100).map(|n| fill(&pool, n, Purpose::Acquire)).collect();
        assert_eq!(acquires[0].counts, [SHARED_MAX / 2, 0, 0, 0]);
        assert_eq!(acquires[1].counts, [SHARED_MAX / 4, 0, 0, 0]);
        assert_eq!(acquires[99].counts, [NEWCOMER_MAX, 0, 0, 0]);
        assert_eq!(
            fill(&pool, 0, Purpose::Keep).counts,
            [0, SHARED_MAX / 2, 0, 0]
        );
        drop(acquires);
        let in_use = pool.0.lock();
        assert!(in_use.by_identity.is_empty() && in_use.all == [0, 0, 0, 0]);
    }

    #[test]
    fn operations_count_while_their_response_or_their_queue_position_exists() {
        let pool = Arc::default();
        let mut batch = fill(&pool, 0, Purpose::Acquire);
        let queued = batch.split_off_acquires(3);
        let response = batch.hold(Vec::new());
        assert_eq!(pool.0.lock().all, [SHARED_MAX / 2, 0, 0, 0]);
        drop(response);
        assert_eq!(pool.0.lock().all, [3, 0, 0, 0]);
        drop(queued);
        assert_eq!(pool.0.lock().all, [0, 0, 0, 0]);
    }
}
