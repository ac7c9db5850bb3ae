use std::iter::from_fn;
use std::task::{Context, Poll, Waker};

use evermind_lock::command::{Acquire, Claim, KeyId, OpId, SessionCommand, SessionId, SessionStep};
use evermind_lock::names::{Holder, Key, Resource, TenantId};
use evermind_lock::outcome::{Decision, Outcome};
use tokio::time::{Instant, sleep};

use super::*;
use crate::api::NodeError;
use crate::node::shared::LeaderHint;
use crate::node::testing;
use crate::node::writes::acquisition::Acquisition;
use crate::node::writes::operations::FollowUps;
use crate::node::writes::writer::{LEADER_WAIT_MAX, Writer};

const LEADER: LeaderHint = LeaderHint::Remote { leader: 2, term: 5 };
const NOISY: LicenceId = LicenceId(1);
const QUIET: LicenceId = LicenceId(2);

/// Starts a waiting acquire that weighs as much as 64 keys, so that 4 acquires reach the limit.
fn start(writer: &Arc<Writer>, limits: &WriteLimits, licence: LicenceId) -> Acquisition {
    let resource = Resource {
        tenant: TenantId::new("shared").unwrap(),
        key: Key::new("k").unwrap(),
    };
    let acquire = Acquire {
        caller: KeyId(1),
        claim: Claim::exclusive(resource.key.clone(), 1_000),
        holder: Holder::new("h").unwrap(),
        retry_attempts: 1,
        window_ms: 60_000,
        fifo: false,
        idempotency: None,
    };
    let limit = limits.for_acquire(licence, 64);
    let mut acquisition = Acquisition::start(writer, acquire, resource, limit);
    poll(std::slice::from_mut(&mut acquisition));
    acquisition
}

fn poll(acquisitions: &mut [Acquisition]) {
    for acquisition in acquisitions {
        let deciding = std::pin::pin!(acquisition.decision());
        let polled = deciding.poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(polled, Poll::Pending);
    }
}

/// Sends the operations that are due, as the proposer does. Returns their sequence numbers.
fn send(writer: &Writer) -> Vec<u64> {
    let (mut operations, now) = (writer.lock(), Duration::ZERO);
    let due = operations.due(LEADER, now);
    for sequence in &due {
        operations.send(*sequence, LEADER, now);
    }
    due
}

fn decide(writer: &Writer, sequences: &[u64], outcome: &Outcome) {
    for &sequence in sequences {
        let id = OpId {
            node: 1,
            incarnation: 1,
            sequence,
        };
        let decision = Decision {
            log_index: sequence,
            outcome: outcome.clone(),
        };
        writer
            .lock()
            .decided(id, &decision, &mut FollowUps::default());
    }
}

#[tokio::test(start_paused = true)]
async fn another_licence_overtakes_a_backlog_which_advances_as_acquires_are_queued() {
    let (writer, _queue) = testing::writer();
    let limits = WriteLimits::new(std::sync::Arc::default());
    let mut flood: Vec<_> = (0..10).map(|_| start(&writer, &limits, NOISY)).collect();
    assert_eq!(send(&writer), [1, 2, 3, 4]);
    let _other = start(&writer, &limits, QUIET);
    assert_eq!(send(&writer), [5]);
    // A client that disconnects before it has a permit leaves nothing to clean up.
    flood.remove(4);
    decide(&writer, &[1, 2], &Outcome::Queued);
    poll(&mut flood);
    assert_eq!(send(&writer), [6, 7]);
}

#[test]
fn releases_and_keep_alives_have_their_own_room() {
    let limits = WriteLimits::new(std::sync::Arc::default());
    let session = |step| {
        let caller = KeyId(1);
        let id = SessionId([0; 16]);
        let action = Action::Session(Box::new(SessionCommand { caller, id, step }));
        limits.for_action(NOISY, &action)
    };
    let classes = [
        limits.for_acquire(NOISY, 1),
        session(SessionStep::Close),
        session(SessionStep::KeepAlive),
    ];
    let permits = classes.map(|limit| from_fn(|| limit.try_acquire()).collect::<Vec<_>>());
    assert_eq!(permits.map(|permits| permits.len()), [256, 256, 500]);
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_frees_no_room_while_its_operation_may_be_on_its_way() {
    let losses: [fn(&Arc<Writer>, &WriteLimits); 3] = [
        |writer, _| drop(writer.lock().due(LEADER, Duration::from_secs(8))),
        |writer, _| {
            drop(
                writer
                    .lock()
                    .due(LeaderHint::Local { term: 6 }, Duration::ZERO),
            );
        },
        |writer, limits| {
            let _later = start(writer, limits, QUIET);
            decide(writer, &send(writer), &Outcome::Queued);
        },
    ];
    for show_loss in losses {
        let (writer, _queue) = testing::writer();
        let limits = WriteLimits::new(std::sync::Arc::default());
        let room = || {
            let limit = limits.for_acquire(NOISY, 64);
            let permits: Vec<_> = from_fn(|| limit.try_acquire()).collect();
            permits.len()
        };
        let flood: Vec<_> = (0..4).map(|_| start(&writer, &limits, NOISY)).collect();
        send(&writer);
        drop(flood);
        assert_eq!(room(), 0);
        decide(&writer, &[1], &Outcome::Queued);
        assert_eq!(room(), 1);
        // Commits are slow, and the leader loses touch with its followers for a moment.
        for leader in [LEADER, LeaderHint::None] {
            writer.lock().due(leader, Duration::from_secs(7));
            assert_eq!(room(), 1);
        }
        assert!(writer.lock().needs_sweep());
        show_loss(&writer, &limits);
        assert_eq!(room(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_that_disconnect_together_leave_their_queues_in_turn() {
    let (writer, _queue) = testing::writer();
    let limits = WriteLimits::new(std::sync::Arc::default());
    let wait = |_| {
        let acquisition = start(&writer, &limits, NOISY);
        decide(&writer, &send(&writer), &Outcome::Queued);
        acquisition
    };
    writer.leader.send_replace(LEADER);
    drop((0..10).map(wait).collect::<Vec<_>>());
    for count in [4, 4, 2, 0] {
        sleep(2 * LEADER_WAIT_MAX).await;
        let abandons = send(&writer);
        assert_eq!(abandons.len(), count);
        decide(&writer, &abandons, &Outcome::Done);
    }

    drop((0..10).map(wait).collect::<Vec<_>>());
    writer.leader.send_replace(LeaderHint::None);
    sleep(2 * LEADER_WAIT_MAX).await;
    assert_eq!(send(&writer).len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_gets_no_permit_in_time_fails_without_effect() {
    let errors = [
        (LeaderHint::None, NodeError::no_leader()),
        (LEADER, NodeError::TooManyOperations),
    ];
    for (leader, error) in errors {
        let (writer, _queue) = testing::writer();
        let limits = WriteLimits::new(std::sync::Arc::default());
        writer.leader.send_replace(leader);
        let began = Instant::now();
        let mut flood: Vec<_> = (0..5).map(|_| start(&writer, &limits, NOISY)).collect();
        assert_eq!(flood[4].decision().await, Err(error));
        assert_eq!(began.elapsed(), LEADER_WAIT_MAX);
        assert_eq!(send(&writer).len(), 4);
    }
}
