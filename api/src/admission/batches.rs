//! Applies the limits on batches: their start, their operations in progress, and their responses.

use std::net::IpAddr;

use bytes::Bytes;
use evermind_admission::{FairShare, KeyedSemaphore, Permit, limits};
use evermind_lock::command::LicenceId;
use evermind_protocol::BATCH_OPERATIONS_MAX;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::Purpose;
use super::rate_limit::network;
use crate::contract::problem::Problem;

const _: () = assert!(limits::BATCH_STARTS.capacity == BATCH_OPERATIONS_MAX);

/// Clients that together have the turns of one licence.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// All clients that are not yet authenticated.
    Strangers,
    /// The Redis clients that cannot hold locks.
    Readers,
}

/// Each connection waits in at most one of these queues, and leaves it with its future. A Redis client
/// may close its side after its last command, so that command keeps its position and its connection.
pub(crate) struct BatchLimits {
    starts: KeyedSemaphore,
    /// The backlogs of batches and of pipelines. Each sends one turn at a time into `starts`, so that
    /// neither waits behind the whole backlog of the other.
    batches: KeyedSemaphore,
    pipelines: KeyedSemaphore,
    groups: KeyedSemaphore<Group>,
    addresses: KeyedSemaphore<IpAddr>,
    acquires: FairShare,
    releases: FairShare,
    responses: FairShare,
}

/// The permits for the valid operations and the response of one batch.
pub(crate) struct BatchPermits {
    pub(crate) acquires: Permit,
    releases: Permit,
    response: Permit,
}

impl BatchLimits {
    pub(crate) fn new() -> Self {
        Self {
            starts: KeyedSemaphore::new(limits::BATCH_STARTS),
            batches: KeyedSemaphore::new(limits::BATCH_STARTS),
            pipelines: KeyedSemaphore::new(limits::BATCH_STARTS),
            groups: KeyedSemaphore::new(limits::BATCH_STARTS),
            addresses: KeyedSemaphore::new(limits::BATCH_STARTS),
            acquires: FairShare::new(limits::BATCHED_ACQUIRES),
            releases: FairShare::new(limits::BATCHED_RELEASES),
            responses: FairShare::new(limits::BATCH_RESPONSES),
        }
    }

    /// Waits until `licence` may do the work of `count` operations, which counts as at most one full
    /// batch. Fails with 429 after 500 ms.
    pub(crate) async fn start(&self, licence: LicenceId, count: usize) -> Result<(), Problem> {
        let limit = limits::BATCH_STARTS;
        let starting = self.start_behind(&self.batches, licence, count);
        let started = timeout(limit.wait_max, starting).await;
        Ok(started.map_err(|_| limit.refusal)?)
    }

    /// Like [`Self::start`], but waits for as long as it takes.
    pub(crate) async fn wait_to_start(&self, licence: LicenceId, count: usize) {
        self.start_behind(&self.pipelines, licence, count).await;
    }

    async fn start_behind(&self, backlog: &KeyedSemaphore, licence: LicenceId, count: usize) {
        let _turn = backlog.wait(&licence, count).await;
        end_turn(self.starts.wait(&licence, count).await);
    }

    /// Like [`Self::wait_to_start`], for a Redis client that cannot hold locks.
    pub(crate) async fn start_as_reader(&self, count: usize) {
        end_turn(self.groups.wait(&Group::Readers, count).await);
    }

    /// Like [`Self::wait_to_start`], for a client that is not yet authenticated. It first waits
    /// behind its own address, so that a flood from one address barely delays the others.
    pub(crate) async fn start_as_stranger(&self, from: IpAddr, count: usize) {
        self.run_as_stranger(from, count, async {}).await;
    }

    /// Like [`Self::start_as_stranger`], but keeps the turn until `work` has ended.
    pub(crate) async fn run_as_stranger<T>(
        &self,
        from: IpAddr,
        count: usize,
        work: impl Future<Output = T>,
    ) -> T {
        // The address keeps its turn while it waits. Otherwise its backlog would move to the shared queue.
        let _turn = self.addresses.wait(&network(from), count).await;
        let shared_turn = self.groups.wait(&Group::Strangers, count).await;
        let output = work.await;
        end_turn(shared_turn);
        output
    }

    /// Reserves room for the results of `count` operations, or fails with 429 if the licence has
    /// used up its share.
    pub(crate) fn reserve(
        &self,
        licence: LicenceId,
        count: usize,
    ) -> Result<BatchPermits, Problem> {
        let mut response = self.responses.empty_permit(licence);
        response.grow(count)?;
        Ok(BatchPermits {
            acquires: self.acquires.empty_permit(licence),
            releases: self.releases.empty_permit(licence),
            response,
        })
    }
}

/// Returns the units after the other ready tasks have run. The caller does not wait for that.
fn end_turn(permit: Permit) {
    tokio::spawn(async move {
        yield_now().await;
        drop(permit);
    });
}

impl BatchPermits {
    /// Adds one operation, or fails with 429 if the licence has used up its share.
    pub(crate) fn add(&mut self, purpose: Purpose) -> Result<(), Problem> {
        let permit = match purpose {
            Purpose::Keep => &mut self.releases,
            _ => &mut self.acquires,
        };
        Ok(permit.grow(1)?)
    }

    /// Reserves `blocks` more blocks of memory, or fails with 429 if the licence has used up its share.
    pub(crate) fn reserve(&mut self, blocks: usize) -> Result<(), Problem> {
        Ok(self.response.grow(blocks)?)
    }

    /// Ties the permits to `bytes`, so that they last until the bytes are written to the socket.
    /// From now on, the response counts with its real size.
    pub(crate) fn hold(mut self, bytes: Vec<u8>) -> Bytes {
        let blocks = bytes.capacity().div_ceil(limits::RESPONSE_BLOCK_BYTES);
        self.response.resize(blocks);
        let bytes = self.response.hold(bytes);
        self.acquires.hold(self.releases.hold(bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::time::Duration;

    use evermind_protocol::Code;
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    fn fill(batches: &BatchLimits, number: u64, purpose: Purpose) -> BatchPermits {
        let mut permits = batches.reserve(LicenceId(number), 1).unwrap();
        while permits.add(purpose).is_ok() {}
        permits
    }

    /// Returns a licence's acquires, releases and blocks of responses.
    fn usage(batches: &BatchLimits, number: u64) -> [usize; 3] {
        [&batches.acquires, &batches.releases, &batches.responses]
            .map(|pool| pool.usage(LicenceId(number)).units)
    }

    #[test]
    fn greedy_licences_leave_room_for_releases_and_for_a_newcomer() {
        let batches = BatchLimits::new();
        let acquires: Vec<_> = (0..100)
            .map(|n| fill(&batches, n, Purpose::Acquire))
            .collect();
        let releases = fill(&batches, 0, Purpose::Keep);
        assert_eq!(usage(&batches, 0), [8_192, 8_192, 2]);
        assert_eq!(usage(&batches, 1), [4_096, 0, 1]);
        assert_eq!(usage(&batches, 99), [48, 0, 1]);
        drop((acquires, releases));
        assert!((0..100).all(|number| usage(&batches, number) == [0, 0, 0]));
    }

    #[test]
    fn operations_count_while_their_response_or_their_queue_position_exists() {
        let batches = BatchLimits::new();
        let mut permits = fill(&batches, 0, Purpose::Acquire);
        let queued = permits.acquires.split(3);
        let response = permits.hold(vec![0; 5_000]);
        assert_eq!(usage(&batches, 0), [8_192, 0, 2]);
        drop(response);
        assert_eq!(usage(&batches, 0), [3, 0, 0]);
        drop(queued);
        assert_eq!(usage(&batches, 0), [0, 0, 0]);
    }

    #[tokio::test]
    async fn a_licence_starts_one_full_batch_before_the_other_tasks_have_a_turn() {
        let busy = LicenceId(0);
        let other = LicenceId(1);
        let batches = BatchLimits::new();
        let is_immediate = |licence, count| batches.start(licence, count).now_or_never().is_some();
        assert!(is_immediate(busy, 200) && is_immediate(busy, 56));
        assert!(!is_immediate(busy, 1));
        assert!(is_immediate(other, 256));
        assert!(batches.start(busy, 1_000).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_from_one_address_has_one_turn_ahead_of_other_strangers() {
        let batches = BatchLimits::new();
        let started = RefCell::new(Vec::new());
        let start = async |host: u8| {
            let from = IpAddr::from([192, 0, 2, host]);
            batches.start_as_stranger(from, 256).await;
            started.borrow_mut().push(host);
        };
        let earlier_turn = batches.groups.try_acquire(&Group::Strangers, 256).unwrap();
        let newcomer = async {
            // The paused clock advances once the flood can get no further.
            sleep(Duration::from_millis(1)).await;
            drop(earlier_turn);
            start(2).await;
        };
        tokio::join!(join_all([1; 4].map(&start)), newcomer);
        assert_eq!(*started.borrow(), [1, 2, 1, 1, 1]);
    }

    /// Starts three requests 200 ms apart, and returns their order after `earlier_turn` has ended.
    async fn order_after(earlier_turn: Permit, start: impl AsyncFn(u8)) -> Vec<u8> {
        let started = RefCell::new(Vec::new());
        let arrive = async |number: u8| {
            sleep(Duration::from_millis(200) * number.into()).await;
            start(number).await;
            started.borrow_mut().push(number);
        };
        let end = async {
            // The first two have then waited for longer than a batch may.
            sleep(limits::BATCH_STARTS.wait_max + Duration::from_millis(300)).await;
            drop(earlier_turn);
        };
        tokio::join!(join_all([0, 1, 2].map(&arrive)), end);
        started.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn pipelines_and_strangers_keep_their_positions_in_a_long_queue() {
        let batches = BatchLimits::new();
        let busy = LicenceId(0);
        let turn = batches.starts.try_acquire(&busy, 256).unwrap();
        let pipeline = async |_| batches.wait_to_start(busy, 256).await;
        assert_eq!(order_after(turn, pipeline).await, [0, 1, 2]);

        for address_count in [1, 3] {
            let turn = batches.groups.wait(&Group::Strangers, 256).await;
            let stranger = async |number: u8| {
                let address = IpAddr::from([192, 0, 2, number % address_count]);
                batches.start_as_stranger(address, 256).await;
            };
            assert_eq!(order_after(turn, stranger).await, [0, 1, 2]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_keeps_its_turn_while_its_work_pauses() {
        let batches = BatchLimits::new();
        let work = async {
            sleep(Duration::from_secs(1)).await;
            batches.groups.try_acquire(&Group::Strangers, 1).is_none()
        };
        let address = IpAddr::from([192, 0, 2, 1]);
        assert!(batches.run_as_stranger(address, 256, work).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_behind_one_turn_of_pipelines() {
        let batches = BatchLimits::new();
        let busy = LicenceId(0);
        let turn = batches.starts.try_acquire(&busy, 256).unwrap();
        let start = async |number| match number {
            2 => batches.start(busy, 256).await.unwrap(),
            _ => batches.wait_to_start(busy, 256).await,
        };
        assert_eq!(order_after(turn, start).await, [0, 2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn batches_and_pipelines_alternate() {
        let batches = BatchLimits::new();
        let busy = LicenceId(0);
        let started = RefCell::new(String::new());
        let start = async |kind: char| {
            match kind {
                'b' => batches.start(busy, 256).await.unwrap(),
                _ => batches.wait_to_start(busy, 256).await,
            }
            started.borrow_mut().push(kind);
        };
        let earlier_turn = batches.starts.try_acquire(&busy, 256).unwrap();
        let end = async {
            sleep(Duration::from_millis(1)).await;
            drop(earlier_turn);
        };
        tokio::join!(join_all("bbbppp".chars().map(&start)), end);
        assert_eq!(*started.borrow(), "bpbpbp");
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_that_cannot_start_is_refused() {
        let batches = BatchLimits::new();
        let _all = batches.starts.try_acquire(&LicenceId(0), 256).unwrap();
        let refusal = batches.start(LicenceId(0), 1).await.unwrap_err();
        assert_eq!(refusal.code(), Code::RateLimited);
    }
}
