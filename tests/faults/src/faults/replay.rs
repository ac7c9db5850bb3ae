//! Requests that are repeated or arrive late, and answers that are lost, between clients and nodes.

use std::thread;
use std::time::Duration;

use evermind_checker::history::{Op, Reply};

use crate::context::Context;
use crate::load::caller::Caller;
use crate::load::operation::Operation;

/// First number of these rows' own clients.
const NUMBER: u64 = 1_000;
const LEASE_MS: u64 = 1_000;
const EXTEND_MS: u64 = 5_000;
/// The answer was lost, and the retry received the same one.
const SAME_ANSWER: &str = "retries with the same answer";

struct Session<'s> {
    context: &'s Context<'s>,
    caller: Caller<'s>,
}

impl<'s> Session<'s> {
    fn new(context: &'s Context<'s>, number: u64) -> Self {
        let node = context.random_node();
        let caller = Caller::new(context.cluster, context.load, NUMBER + number, node);
        Self { context, caller }
    }

    fn call_until_answered(&mut self, operation: &Operation) -> Option<Reply> {
        let reply = self.caller.call_until_answered(operation);
        self.context
            .require(reply.is_some(), || format!("no answer to {operation:?}"));
        reply
    }
}

fn operation(key: &str, uuid: &str, op: Op, idempotency: Option<String>) -> Operation {
    Operation {
        idempotency,
        ..Operation::of(key, uuid, op)
    }
}

fn acquire(lease_ms: u64) -> Op {
    Op::Acquire {
        lease_ms,
        retry_attempts: 30,
        retry_delay_ms: 100,
        retry_jitter_ms: 0,
        fifo: true,
    }
}

fn is_refused(reply: &Reply, expected: &str) -> bool {
    matches!(reply, Reply::Refused { code, .. } if code == expected)
}

/// An acquire that is repeated after its lock was released must not acquire it again.
pub(crate) fn acquire_after_release(context: &Context<'_>) {
    while context.has_time() {
        let round = context.injected();
        let (key, uuid) = (format!("replay-{}", round % 3), format!("replay-{round}"));
        let mut session = Session::new(context, 0);
        let acquire = operation(
            &key,
            &uuid,
            acquire(10_000),
            Some(format!("{uuid}-acquire")),
        );
        let Some(Reply::Granted { .. }) = session.call_until_answered(&acquire) else {
            context.require(false, || format!("{key} was not granted to {uuid}"));
            return;
        };
        let release = operation(&key, &uuid, Op::Release, None);
        session.call_until_answered(&release);
        // At several nodes.
        for _ in 0..=context.random_below(3) {
            context.record_fault();
            let reply = session.call_until_answered(&acquire);
            let ended = reply.is_some_and(|reply| is_refused(&reply, "grant_ended"));
            context.require(ended, || {
                format!("a repeated acquire of {uuid} was not refused")
            });
            context.record_effect(
                "repeated acquires refused with grant_ended",
                u64::from(ended),
            );
            session.caller.next_node();
        }
        let read = operation(&key, &uuid, Op::Read, None);
        let free = session.call_until_answered(&read) == Some(Reply::Free);
        context.require(free, || format!("{key} is held after its release"));
    }
}

/// A release that arrives after the lock was granted to another client must not end that grant.
pub(crate) fn delayed_release(context: &Context<'_>) {
    while context.has_time() {
        let round = context.injected();
        let (key, old, new) = (
            format!("late-{}", round % 3),
            format!("old-{round}"),
            format!("new-{round}"),
        );
        let mut session = Session::new(context, 1);
        session.call_until_answered(&operation(&key, &old, acquire(LEASE_MS), None));
        // Waits until the lease has expired.
        let granted = session.call_until_answered(&operation(&key, &new, acquire(10_000), None));
        let Some(Reply::Granted { token, .. }) = granted else {
            context.require(false, || format!("{key} was not granted to {new}"));
            return;
        };
        context.record_fault();
        let reply = session.call_until_answered(&operation(&key, &old, Op::Release, None));
        let refused = reply.is_some_and(|reply| is_refused(&reply, "not_owner"));
        context.require(refused, || {
            format!("{key}: a late release of {old} was not refused")
        });
        context.record_effect("late releases refused with not_owner", u64::from(refused));
        let seen = session.call_until_answered(&operation(&key, &new, Op::Read, None));
        let holds = matches!(seen, Some(Reply::Held(view)) if view.token == token);
        context.require(holds, || {
            format!("{key}: the new holder's grant is gone: {seen:?}")
        });
        session.call_until_answered(&operation(&key, &new, Op::Release, None));
    }
}

/// The answer is lost and the client retries: the operation must be carried out once, and the retry
/// must get the same answer.
pub(crate) fn lost_replies(context: &Context<'_>) {
    while context.has_time() {
        let round = context.injected();
        let (key, uuid) = (format!("lost-{}", round % 3), format!("lost-{round}"));
        let mut session = Session::new(context, 2);
        let once = |kind: &str| Some(format!("{uuid}-{kind}"));
        let acquire = operation(&key, &uuid, acquire(10_000), once("acquire"));
        let extend = operation(
            &key,
            &uuid,
            Op::Extend {
                extend_by_ms: EXTEND_MS,
            },
            once("extend"),
        );
        let release = operation(&key, &uuid, Op::Release, once("release"));
        let first = lose_answer(&mut session, &acquire);
        let again = session.call_until_answered(&acquire);
        same_token(context, &uuid, first.as_ref(), again.as_ref());
        let first = lose_answer(&mut session, &extend);
        thread::sleep(Duration::from_millis(context.random_below(20)));
        let again = session.call_until_answered(&extend);
        same_token(context, &uuid, first.as_ref(), again.as_ref());
        if let Some(Reply::Extended { expires_in_ms, .. }) = again {
            context.require(expires_in_ms <= 10_000 + EXTEND_MS, || {
                format!("{uuid}: extended twice, {expires_in_ms} ms are left")
            });
        }
        let first = lose_answer(&mut session, &release);
        let again = session.call_until_answered(&release);
        let released = Some(Reply::Released);
        context.require(again == released, || {
            format!("{uuid}: a repeated release was answered with {again:?}")
        });
        context.record_effect(SAME_ANSWER, u64::from(first == released && again == first));
    }
}

/// Sends an operation and loses the answer. Returns the answer, if there was one.
fn lose_answer(session: &mut Session<'_>, operation: &Operation) -> Option<Reply> {
    let reply = session.caller.discard_answer(operation);
    session.context.record_fault();
    session.caller.next_node();
    (reply != Reply::Unknown).then_some(reply)
}

fn same_token(context: &Context<'_>, uuid: &str, first: Option<&Reply>, again: Option<&Reply>) {
    let token = |reply: Option<&Reply>| match reply {
        Some(Reply::Granted { token, .. } | Reply::Extended { token, .. }) => Some(*token),
        _ => None,
    };
    context.require(token(again).is_some(), || {
        format!("{uuid}: the retry was answered with {again:?}")
    });
    if let (Some(one), Some(other)) = (token(first), token(again)) {
        context.require(one == other, || {
            format!("{uuid}: token {one}, then {other}")
        });
        context.record_effect(SAME_ANSWER, u64::from(one == other));
    }
}
