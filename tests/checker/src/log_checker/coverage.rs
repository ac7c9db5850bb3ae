//! Coverage counters for each action, outcome, event and client behaviour that a run reaches.

pub(super) mod names;
pub(super) mod situations;

use std::collections::{BTreeMap, HashMap};

use evermind_lock::command::{Action, LeaseChange};
use evermind_lock::outcome::{Event, Outcome};

use self::names::{outcome_name, refusal_name, variant};
use crate::history::clocks::ClockBound;
use crate::history::grants::{Grant, grants};
use crate::history::sessions::SessionOp;
use crate::history::{History, NO_EXPIRY, Op, Record, Reply};
use crate::spec::{Model, Step};

#[derive(Debug, Default)]
pub(super) struct Coverage(BTreeMap<String, u64>);

impl Coverage {
    pub(super) fn action(&mut self, action: &Action) {
        let has_options = match action {
            Action::Extend(extend) => {
                extend.keys.count() > 1 || matches!(extend.change, LeaseChange::Set(_))
            }
            Action::Release(release) => {
                release.keys.count() > 1 || release.after_ms > 0 || release.outcome.is_some()
            }
            Action::CreateApiKey { terms, .. } => terms.is_some(),
            other => other
                .as_acquire()
                .is_some_and(|acquire| !acquire.claim.is_plain() || acquire.claim.is_long()),
        };
        let suffix = if has_options { " with options" } else { "" };
        self.count(format!("action {}{suffix}", variant(action)));
    }

    pub(super) fn outcome(&mut self, outcome: &Outcome) {
        self.count(outcome_name(outcome));
        if let Outcome::SessionsKept(results) = outcome {
            for refusal in results.iter().filter_map(|result| result.as_ref().err()) {
                self.count(format!("refused {}", refusal_name(refusal)));
            }
        }
    }

    pub(super) fn situations(&mut self, action: &Action, step: &Step, model: &Model) {
        for name in situations::situations(action, step, model) {
            self.count(name);
        }
    }

    pub(super) fn event(&mut self, event: &Event) {
        match event {
            Event::WaitEnded { outcome, .. } => {
                self.outcome(outcome);
                self.count(format!("wait {}", outcome_name(outcome)));
            }
            Event::Detached { .. } => self.count("wait Detached".to_owned()),
        }
    }

    fn count(&mut self, name: String) {
        *self.0.entry(name).or_default() += 1;
    }

    /// Adds the counters that come from the history instead of the log.
    pub(super) fn with_clients(
        mut self,
        history: &History,
        clocks: ClockBound<'_>,
    ) -> BTreeMap<String, u64> {
        for record in &history.records {
            let is_granted = matches!(record.reply, Reply::Granted { .. });
            if let Op::Acquire {
                retry_jitter_ms: 1..,
                ..
            } = record.op
                && is_granted
            {
                self.count("client jitter".to_owned());
            }
            if record.details.server_uuid && is_granted {
                self.count("client server-made uuid".to_owned());
            }
            if matches!(&record.reply, Reply::Listed(locks) if locks.len() > 1) {
                self.count("client list of several locks".to_owned());
            }
            for name in features(record) {
                self.count(format!("client {name}"));
            }
        }
        let grants = grants(history, clocks);
        let mut tokens: HashMap<(&str, &str), u64> = HashMap::new();
        for grant in &grants {
            let of_uuid = tokens.entry((grant.key, grant.uuid)).or_default();
            *of_uuid += 1;
            if *of_uuid == 2 {
                self.count("client uuid used again".to_owned());
            }
        }
        for grant in &grants {
            let Some((_tenant, key)) = grant.key.split_once(':') else {
                continue;
            };
            let is_same_key = |other: &Grant<'_>| {
                key == other.key && other.acked < grant.until && grant.acked < other.until
            };
            if grants.iter().any(is_same_key) {
                self.count("client one key of two identities".to_owned());
            }
        }
        self.0
    }
}

/// The features whose success a reply reports.
fn features(record: &Record) -> impl Iterator<Item = &'static str> {
    let (options, reply) = (&record.details.options, &record.reply);
    let is_granted = matches!(reply, Reply::Granted { .. });
    let holder = record.details.holder.as_ref();
    let is_forced = matches!(record.op, Op::Session(SessionOp::ForceClose { .. }));
    let is_member = is_granted && !options.any_of.is_empty();
    let is_set = matches!(
        (&record.op, reply),
        (Op::SetLease { .. }, Reply::Extended { .. })
    );
    let is_endless = matches!(
        record.op,
        Op::Acquire {
            lease_ms: NO_EXPIRY,
            ..
        }
    );
    let features = [
        ("member in a batch", is_member && record.details.is_batched),
        (
            "member in a session",
            is_member && options.session.is_some(),
        ),
        (
            "member with lockDelay",
            is_member && options.lock_delay_ms > 0,
        ),
        ("lock without expiry", is_granted && is_endless),
        ("lease set", is_set),
        (
            "outcome",
            *reply == Reply::Released && options.is_success.is_some(),
        ),
        ("multi-key grant", is_granted && !options.keys.is_empty()),
        ("session lock", is_granted && options.session.is_some()),
        ("maxHold", is_granted && options.max_hold_ms.is_some()),
        ("read of a lock delay", holder.is_some_and(|h| h.is_delayed)),
        (
            "read of a released lock",
            holder.is_some_and(|h| h.is_released),
        ),
        (
            "session closed by force",
            is_forced && *reply == Reply::SessionClosed,
        ),
        (
            "list of sessions",
            matches!(reply, Reply::Sessions(all) if !all.is_empty()),
        ),
        (
            "forced release reported",
            matches!(reply, Reply::SessionOpen(open) if !open.forced.is_empty()),
        ),
        (
            "wait abandoned",
            !record.details.settles.is_empty() && matches!(reply, Reply::Extended { .. }),
        ),
    ];
    features
        .into_iter()
        .filter_map(|(name, is)| is.then_some(name))
}
