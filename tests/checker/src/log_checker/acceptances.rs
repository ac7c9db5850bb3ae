//! A0 to A3: the rules of an accepted release. They end with the term of the accepting leader.
//!
//! The order of reads is checked in [`super::reads`], and the outcome in [`super::answers`].

mod hold;
mod promises;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use evermind_lock::claim::LockMode;
use evermind_lock::command::KeyId;
use evermind_lock::names::Holder;

use self::promises::Promise;
pub(super) use self::promises::Promises;
use super::logged::Names;
use super::replay::Replay;
use super::{broken, real_time};
use crate::check::Check;
use crate::health::{Health, is_answered, later};
use crate::history::acceptance::Acceptance;
use crate::history::{History, Moment, NoReply, Op, Record, Reply};
use crate::rules::describe;
use crate::spec::Model;
use crate::verdict::Verdict;

/// The remaining lease with which a release may be accepted, in ms.
const LEFT_MS: RangeInclusive<u64> = 1_000..=60_000;

/// A leader may give up a release after 5 s by its clock, which can be 10 % fast.
const PROMISED_MS: u64 = 4_500;

/// An accepted release.
struct Accepted<'a> {
    record: &'a Record,
    at: Acceptance,
    /// The term of the accepting leader; `None` if the acceptance names no committed entry.
    term: Option<u64>,
    /// The remaining lease; `None` unless the uuid held the lock and the API key was valid.
    left_ms: Option<u64>,
    has_waiter: bool,
}

impl Accepted<'_> {
    fn look(&mut self, term: u64, model: &Model, names: &Names<'_>) {
        self.term = Some(term);
        let expires_ms = self.expires_ms(model, names);
        self.left_ms = expires_ms.and_then(|ms| ms.checked_sub(self.at.cluster_ms));
        // Of a pool, only the granted member counts.
        let holder = Holder::new(&self.record.uuid).ok();
        let mut locks = self.record.locks().filter_map(|key| {
            let lock = names.parse(key)?;
            model.grant_of(&lock, holder.as_ref()?)?;
            model.lock(&lock)
        });
        self.has_waiter = locks.any(|lock| lock.waiting > 0);
    }

    fn expires_ms(&self, model: &Model, names: &Names<'_>) -> Option<u64> {
        if let Some(api_key) = &self.record.details.api_key {
            let id = api_key.strip_prefix("key_")?.parse().ok()?;
            model.tenant_of(KeyId(id)).ok()?;
        }
        let holder = Holder::new(&self.record.uuid).ok()?;
        let mut locks = self.record.locks().filter_map(|key| names.parse(key));
        locks.find_map(|lock| Some(model.grant_of(&lock, &holder)?.expires_ms))
    }

    /// The position of the release in the log, if the accepting leader committed it in its term. An
    /// identical request counts too, because the log cannot tell the two apart.
    fn position(&self, replay: &Replay<'_>) -> Option<usize> {
        let operations = replay.operations_of(self.record).iter();
        let first = operations
            .map(|id| &replay.operations[id])
            .filter(|logged| logged.index > self.at.index && !logged.is_stale)
            .find(|logged| logged.is_of(self.record))?;
        let position = replay.position(first.index)?;
        (Some(replay.terms[position]) == self.term).then_some(position)
    }

    fn report(&self, check: Check, why: &str, verdict: &mut Verdict) {
        let what = format!(
            "{why}: {}, accepted after entry {} at {} ms, and seen at {}",
            describe::record(self.record),
            self.at.index,
            self.at.cluster_ms,
            describe::at(self.at.seen)
        );
        broken(verdict, check, what);
    }

    fn check_conditions(&self, verdict: &mut Verdict) {
        let why = match self.left_ms {
            _ if self.record.op != Op::Release => "only a release may be accepted".to_owned(),
            _ if self.record.details.options.after_ms > 0 => "the release has `after`".to_owned(),
            _ if self.term.is_none() => "the acceptance names no committed entry".to_owned(),
            None => "the uuid did not hold the lock, or the API key was invalid".to_owned(),
            Some(ms) if !LEFT_MS.contains(&ms) => format!("the grant had {ms} ms left"),
            Some(_) => return,
        };
        self.report(Check::Acceptance, &why, verdict);
    }

    /// If the leader committed any request that was sent after the acceptance, it committed the
    /// release first. `requested` is [`real_time::last_request`].
    fn check_order(&self, replay: &Replay<'_>, requested: &[Moment], verdict: &mut Verdict) {
        let next = requested.partition_point(|sent| *sent < self.at.seen);
        if self.term.is_none() || replay.terms.get(next).copied() != self.term {
            return;
        }
        let (check, what) = match self.position(replay) {
            Some(position) if position <= next => return,
            Some(_) => (Check::AcceptedOrder, "precedes the release"),
            None if replay.now_ms[next] > self.at.cluster_ms + PROMISED_MS => return,
            None => (Check::AcceptedCommit, "its term lacks the release"),
        };
        let index = replay.first_index + next as u64;
        let why = format!("entry {index} was requested after the acceptance, but {what}");
        self.report(check, &why, verdict);
    }

    /// Clients take an outcome in the body as proof of the order.
    fn check_outcome(&self, replay: &Replay<'_>, verdict: &mut Verdict) {
        if is_answered(&self.record.reply) && self.position(replay).is_none() {
            let why = "the body has an outcome, but the accepting term lacks the release";
            self.report(Check::AcceptedOrder, why, verdict);
        }
    }

    fn count(&self, replay: &Replay<'_>, verdict: &mut Verdict) {
        let Record { reply, details, .. } = self.record;
        let options = &details.options;
        let has_left = details.no_reply == Some(NoReply::Disconnected);
        let is_committed = self.position(replay).is_some();
        verdict.count_reached("accepted release");
        for (name, is) in [
            ("in a batch", details.is_batched),
            ("of a shared lock", options.mode == LockMode::Shared),
            (
                "of permits",
                matches!(options.mode, LockMode::Permits { .. }),
            ),
            ("of several keys", !options.keys.is_empty()),
            ("of a pool", !options.any_of.is_empty()),
            ("in a session", options.session.is_some()),
            ("with a waiter", self.has_waiter),
            ("after a disconnect", has_left && is_committed),
            ("refused", matches!(reply, Reply::Refused { .. })),
            ("outlived its term", !is_committed),
        ] {
            if is {
                verdict.count_reached(&format!("accepted release {name}"));
            }
        }
    }
}

/// The accepted releases of a history, by the entry that their acceptance names.
pub(super) struct Acceptances<'a>(BTreeMap<u64, Vec<Accepted<'a>>>);

impl<'a> Acceptances<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        let mut by_index: BTreeMap<u64, Vec<Accepted<'a>>> = BTreeMap::new();
        for record in &history.records {
            if let Some(at) = record.details.acceptance {
                by_index.entry(at.index).or_default().push(Accepted {
                    record,
                    at,
                    term: None,
                    left_ms: None,
                    has_waiter: false,
                });
            }
        }
        Self(by_index)
    }

    fn iter(&self) -> impl Iterator<Item = &Accepted<'a>> {
        self.0.values().flatten()
    }

    /// Notes the state that the leader saw. Must be called after each entry of the replay.
    pub(super) fn look(&mut self, index: u64, term: u64, model: &Model, names: &Names<'_>) {
        for accepted in self.0.get_mut(&index).into_iter().flatten() {
            accepted.look(term, model, names);
        }
    }

    pub(super) fn promises(&self, replay: &Replay<'_>) -> Promises {
        let promise = |accepted: &Accepted<'_>| {
            Some(Promise {
                from: accepted.at.seen,
                until: later(accepted.record.invoked, PROMISED_MS),
                state: accepted.position(replay)? + 1,
            })
        };
        let mut all: Vec<_> = self.iter().filter_map(promise).collect();
        all.sort_by_key(|promise| promise.from);
        Promises(all)
    }

    pub(super) fn check(
        &self,
        history: &History,
        replay: &Replay<'_>,
        health: Option<&Health>,
        verdict: &mut Verdict,
    ) {
        let requested = real_time::last_request(history, replay);
        for accepted in self.iter() {
            accepted.check_conditions(verdict);
            accepted.check_order(replay, &requested, verdict);
            accepted.check_outcome(replay, verdict);
            accepted.count(replay, verdict);
        }
        if let Some(health) = health {
            hold::check(self, replay, health, verdict);
        }
    }
}
