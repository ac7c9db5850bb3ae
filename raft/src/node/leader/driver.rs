//! The task that runs the `engine`: it observes the node, and carries out the decisions.
//!
//! It never waits for the disk, a peer or openraft's core, because it must notice when they hang.

mod observer;
mod warnings;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Fuse};
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

pub(crate) use self::observer::Observer;
use self::warnings::Warnings;
use super::engine::{Action, Decision, Engine};
use super::transfer::transfer;
use crate::node::shared::{LeaderHint, Shutdown, StopReason};

/// Runs until Raft stops, and then requests the shutdown of the node.
pub(crate) async fn run(observer: Observer, shutdown: Arc<Shutdown>) {
    let Observer {
        raft,
        leadership,
        timing,
        ..
    } = &observer;
    let endpoint = observer.peers.endpoint();
    let mut metrics = raft.metrics();
    // These change only with the leader or the membership. The others change with every entry.
    let mut server_metrics = raft.server_metrics();
    let mut vote_writes = observer.log.watch_vote_writes();
    let mut connect_failures = endpoint.connect_failures.subscribe();
    let mut engine = Engine::new(*timing);
    let mut warnings = Warnings::default();
    let mut previous = Decision::default();
    let mut request = Fuse::terminated();
    let mut elected = None;
    let mut counted_term = None;
    let mut stepped_down_in = None;
    let mut jitter = endpoint.nonce()[0];
    let mut stepped_at = Instant::now();
    loop {
        // 1. Observe and decide.
        let current = metrics.borrow_and_update().clone();
        if current.running_state.is_err() {
            break;
        }
        let vote_write = *vote_writes.borrow_and_update();
        let now = observer.observe(&current, vote_write, jitter, &mut elected);
        let elapsed = std::mem::replace(&mut stepped_at, Instant::now()).elapsed();
        let decision = engine.step(&now, elapsed);

        // 2. Carry out the decision.
        warnings.log(&observer, &now, &previous, &decision, elapsed);
        if decision.may_resume != previous.may_resume {
            raft.runtime_config().elect(decision.may_resume);
        }
        if decision.condition != previous.condition {
            leadership.condition.send_replace(decision.condition);
        }
        if decision.leader != previous.leader {
            // A term has one leader. Losing contact with it and regaining it is no failover.
            if let Some(term) = decision.leader.term()
                && let Some(last_term) = counted_term.replace(term)
                && last_term != term
            {
                let resignation = leadership.liveness.resigned_for(last_term, stepped_at);
                // A step-down is a transfer too, and only the former leader knows its reason.
                if resignation.is_none() || stepped_down_in == Some(last_term) {
                    leadership.failovers.fetch_add(1, Ordering::Relaxed);
                }
            }
            leadership.leader.send_replace(decision.leader);
        }
        if let Some(action) = decision.action {
            if matches!(action, Action::StepDown(_)) {
                stepped_down_in = Some(now.term);
            }
            let takeover = TransferLeaderRequest::new(current.vote, current.id, None);
            request = send(&observer, action, takeover).fuse();
            jitter = endpoint.nonce()[0];
        }
        previous = decision;

        // 3. Wait for the next tick, or for an event that must not wait for it.
        let is_behind = {
            // The server metrics are updated first. Wait until the full metrics catch up.
            let server = server_metrics.borrow_and_update();
            (server.state, server.current_leader) != (current.state, current.current_leader)
                || server.vote != current.vote
                || server.membership_config != current.membership_config
        };
        let changed = tokio::select! {
            biased;
            () = &mut request => Ok(()),
            changed = metrics.changed(), if is_behind => changed,
            changed = server_metrics.changed() => changed,
            Ok(()) = vote_writes.changed() => Ok(()),
            Ok(()) = connect_failures.changed() => Ok(()),
            () = leadership.alarm.notified() => Ok(()),
            () = sleep(decision.interval) => Ok(()),
        };
        if changed.is_err() {
            break;
        }
    }
    leadership.leader.send_replace(LeaderHint::None);
    if !shutdown.has_begun() {
        // openraft sets the final metrics before it drops their sender.
        let failure = metrics.borrow_watched().running_state.clone().err();
        shutdown.request(StopReason::Consensus(failure.unwrap_or(Fatal::Stopped)));
    }
}

/// Returns the request for an action. A failure needs no handling: the next step sees its effects.
fn send(
    observer: &Observer,
    action: Action,
    takeover: TransferLeaderRequest<evermind_storage::types::TypeConfig>,
) -> BoxFuture<'_, ()> {
    let raft = &observer.raft;
    Box::pin(async move {
        match action {
            Action::Campaign => drop(raft.trigger().elect(true).await),
            // openraft ignores it if the vote has changed since.
            Action::TakeOver => drop(raft.handle_transfer_leader(takeover).await),
            Action::StepDown(_) => {
                drop(transfer(raft, &observer.leadership, &observer.directory, None).await);
            }
        }
    })
}
