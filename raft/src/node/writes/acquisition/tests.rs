use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::{Claim, Idempotency, KeyId, SessionCommand, SessionId, SessionStep};
use evermind_lock::names::{IdempotencyKey, Key, TenantId};
use evermind_lock::outcome::{Decision, Granted, HeldReason, Refusal};

use super::*;
use crate::node::shared::LeaderHint;
use crate::node::testing;
use crate::node::writes::operations::FollowUps;
use crate::node::writes::write_limits::WriteLimits;
use crate::node::writes::writer::ProposerQueue;

const WINDOW: Duration = Duration::from_mins(2);
const LEADER: LeaderHint = LeaderHint::Remote { leader: 2, term: 5 };

fn resumable(is_idempotent: bool) -> Resumable {
    let idempotency = is_idempotent.then(|| Idempotency {
        name: IdempotencyKey::new("n").unwrap().into(),
        fingerprint: [0; 16],
    });
    let acquire = Acquire {
        caller: KeyId(1),
        claim: Claim::exclusive(Key::new("k").unwrap(), 1_000),
        holder: Holder::new("h").unwrap(),
        retry_attempts: 240,
        window_ms: 120_000,
        fifo: false,
        idempotency,
    };
    let since = Duration::ZERO;
    Resumable { acquire, since }
}

fn resource() -> Resource {
    Resource {
        tenant: TenantId::new("i").unwrap(),
        key: Key::new("k").unwrap(),
    }
}

fn limit() -> ConcurrencyLimit {
    WriteLimits::new(std::sync::Arc::default()).for_acquire(evermind_lock::command::LicenceId(1), 1)
}

fn queued() -> Decision {
    Decision {
        log_index: 3,
        outcome: Outcome::Queued,
    }
}

fn detached() -> Decision {
    Decision {
        log_index: 7,
        outcome: Outcome::Refused(Refusal::LockHeld {
            reason: HeldReason::Detached,
            attempts: 8,
            current: None,
        }),
    }
}

#[test]
fn a_detached_wait_resumes_for_the_rest_of_its_window() {
    let waited = Duration::from_secs(100);
    let (resume, rest) = resumable(false)
        .resume(&Ok(detached().with_details(None)), waited)
        .unwrap();
    assert_eq!(rest, Duration::from_secs(20));
    assert_eq!((resume.waited_ms, resume.attempts), (100_000, 8));
    assert_eq!(resume.acquire, resumable(false).acquire);
    assert!(
        resumable(false)
            .resume(&Ok(detached().with_details(None)), WINDOW)
            .is_none()
    );
    let stopping = Err(NodeError::Stopping);
    assert!(resumable(false).resume(&stopping, Duration::ZERO).is_none());
}

#[test]
fn a_wait_with_an_unknown_end_resumes_only_with_an_idempotency_key() {
    let unknown = Err(NodeError::Unknown);
    let waited = Duration::from_secs(4);
    let (resume, rest) = resumable(true).resume(&unknown, waited).unwrap();
    assert_eq!(rest, Duration::from_secs(116));
    assert_eq!((resume.waited_ms, resume.attempts), (4_000, 9));
    // The client may have released the lock.
    assert!(resumable(false).resume(&unknown, waited).is_none());
}

#[test]
fn an_idempotent_wait_does_not_resume_after_its_idempotency_record_may_have_expired() {
    let before = IDEMPOTENT_SEND_WINDOW.saturating_sub(Duration::from_millis(1));
    for answer in [Ok(detached().with_details(None)), Err(NodeError::Unknown)] {
        let resume = |waited| resumable(true).resume(&answer, waited);
        assert!(resume(before).is_some());
        assert!(resume(IDEMPOTENT_SEND_WINDOW).is_none());
    }
}

fn id(sequence: u64) -> OpId {
    OpId {
        node: 1,
        incarnation: 1,
        sequence,
    }
}

/// An acquire whose wait ended as `ended`, and that will resume it.
fn interrupted(ended: &Result<Decision, NodeError>) -> (Arc<Writer>, ProposerQueue, Acquisition) {
    let (writer, queue) = testing::writer();
    let acquisition = Acquisition::start(&writer, resumable(true).acquire, resource(), limit());
    let mut operations = writer.lock();
    operations.send(1, LEADER, writer.clock.since_boot());
    operations.decided(id(1), &queued(), &mut FollowUps::default());
    operations.resolve(1, ended.clone());
    drop(operations);
    (writer, queue, acquisition)
}

#[tokio::test(start_paused = true)]
async fn a_resume_without_a_leader_does_not_change_how_the_wait_ended() {
    for ended in [Ok(detached()), Err(NodeError::Unknown)] {
        let (_writer, _queue, mut acquisition) = interrupted(&ended);
        let ended = ended.map(|decision| decision.with_details(None));
        assert_eq!(acquisition.decision().await, ended);
    }
}

#[tokio::test(start_paused = true)]
async fn a_resumed_wait_that_outlives_its_window_is_refused_and_not_unknown() {
    let (writer, _queue, mut acquisition) = interrupted(&Ok(detached()));
    // It shares the wait of a newer request with the same uuid and a longer window.
    let share = async {
        while !writer.lock().has_open() {
            tokio::task::yield_now().await;
        }
        let mut operations = writer.lock();
        operations.send(2, LEADER, writer.clock.since_boot());
        operations.decided(id(2), &queued(), &mut FollowUps::default());
    };
    let (answer, ()) = tokio::join!(acquisition.decision(), share);
    assert_eq!(answer, Ok(detached().with_details(None)));
    assert!(writer.lock().has_open(), "it leaves the queue");
}

#[tokio::test(start_paused = true)]
async fn a_revoked_api_key_does_not_turn_an_unknown_outcome_into_a_refusal() {
    let (writer, _queue) = testing::writer();
    let mut acquisition = Acquisition::start(&writer, resumable(true).acquire, resource(), limit());
    let decide = |sequence, decision: &Decision| {
        let mut operations = writer.lock();
        operations.send(sequence, LEADER, writer.clock.since_boot());
        operations.decided(id(sequence), decision, &mut FollowUps::default());
    };
    decide(1, &queued());
    // The snapshot has neither the wait nor its API key. It may cover a grant that has expired.
    writer.table_replaced(9);
    let refuse_resume = async {
        while !writer.lock().has_open() {
            tokio::task::yield_now().await;
        }
        let outcome = Outcome::Refused(Refusal::Unauthorized);
        let log_index = 10;
        decide(2, &Decision { log_index, outcome });
    };
    let (answer, ()) = tokio::join!(acquisition.decision(), refuse_resume);
    assert_eq!(answer, Err(NodeError::Unknown));
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_acquire_is_not_sent_after_a_suspend() {
    let (writer, _queue) = testing::writer();
    let mut acquisition = Acquisition::start(&writer, resumable(true).acquire, resource(), limit());
    // No timer has moved, but the record of a repetition on another node may have expired.
    let resumed_at = writer.clock.since_boot() + IDEMPOTENT_SEND_WINDOW;
    let sent = writer.lock().send(1, LEADER, resumed_at);
    assert!(sent.is_none());
    assert_eq!(acquisition.decision().await, Err(NodeError::no_leader()));
}

#[tokio::test]
async fn a_node_that_replays_the_log_does_not_ask_for_an_upgrade() {
    let (writer, _queue) = testing::writer();
    let next = CLUSTER_VERSION_MAX + 1;
    let refusal = || writer.require_cluster_version(next).unwrap_err();
    assert!(matches!(refusal(), NodeError::NoLeader { .. }));
    writer.caught_up();
    assert!(matches!(refusal(), NodeError::NotUpgraded));
}

#[tokio::test]
async fn an_action_of_the_next_version_is_not_proposed_before_the_raise() {
    let (writer, _queue) = testing::writer();
    writer.caught_up();
    let command = SessionCommand {
        caller: KeyId(1),
        id: SessionId([1; 16]),
        step: SessionStep::CloseSupervised(None),
    };
    let decided = writer.decide(Action::Session(Box::new(command))).await;
    assert_eq!(decided, Err(NodeError::NotUpgraded));
}

#[tokio::test(start_paused = true)]
async fn an_acquire_that_reports_its_wait_stays_queued_until_it_is_dropped() {
    let (writer, _queue) = testing::writer();
    let mut acquisition = Acquisition::start(&writer, resumable(true).acquire, resource(), limit());
    acquisition.report_queued();
    let deciding = tokio::spawn(async move { (acquisition.decision().await, acquisition) });
    tokio::task::yield_now().await;
    let began = tokio::time::Instant::now();
    writer
        .lock()
        .decided(id(1), &queued(), &mut FollowUps::default());
    let (answer, acquisition) = deciding.await.unwrap();
    assert_eq!(
        (answer, began.elapsed()),
        (Ok(queued().with_details(None)), Duration::ZERO)
    );
    assert!(!writer.lock().has_open());
    drop(acquisition);
    assert!(writer.lock().has_open(), "it leaves the queue");
}

#[tokio::test(start_paused = true)]
async fn the_release_of_an_undelivered_grant_waits_behind_its_tenants_releases() {
    for is_grant_seen in [false, true] {
        let (writer, _queue) = testing::writer();
        let limit = limit();
        let acquire = resumable(false).acquire;
        let outcome = Outcome::Granted(Granted {
            holder: acquire.holder.clone(),
            fencing_token: 1,
            expires_in_ms: 1_000,
            waited_ms: 0,
            attempts: 1,
            member: None,
        });
        let mut acquisition = Acquisition::start(&writer, acquire, resource(), limit.clone());
        let log_index = 3;
        let granted = Decision { log_index, outcome };
        writer
            .lock()
            .decided(id(1), &granted, &mut FollowUps::default());
        if is_grant_seen {
            acquisition.decision().await.unwrap();
        }
        let cancelling = limit.for_cancelling();
        let permits: Vec<_> = std::iter::from_fn(|| cancelling.try_acquire()).collect();
        drop(acquisition);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!writer.lock().has_open(), "the licence is at its limit");
        drop(permits);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(writer.lock().has_open(), "it releases the grant");
    }
}
