//! Coverage counters for each action, outcome, event and client behaviour that a run reaches.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;

use evermind_lock::command::Action;
use evermind_lock::outcome::{Event, Outcome, Refusal};

use crate::history::clocks::ClockBound;
use crate::history::grants::{Grant, grants};
use crate::history::{History, Op, Reply};

#[derive(Debug, Default)]
pub(super) struct Coverage(BTreeMap<String, u64>);

impl Coverage {
    pub(super) fn action(&mut self, action: &Action) {
        let has_two_layouts = action.as_acquire().is_some()
            || matches!(
                action,
                Action::Extend(_) | Action::Release(_) | Action::CreateApiKey { .. }
            );
        let is_newer = has_two_layouts && action.level() > 1;
        let suffix = if is_newer { " with options" } else { "" };
        self.count(format!("action {}{suffix}", variant(action)));
    }

    pub(super) fn outcome(&mut self, outcome: &Outcome) {
        self.count(format!("outcome {}", outcome_name(outcome)));
    }

    pub(super) fn event(&mut self, event: &Event) {
        match event {
            Event::WaitEnded { outcome, .. } => {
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
            let of_other_identity = grant.key.split_once(':');
            let is_same_key = |other: &Grant<'_>| {
                of_other_identity.is_some_and(|(_, key)| key == other.key)
                    && other.acked < grant.until
                    && grant.acked < other.until
            };
            if grants.iter().any(is_same_key) {
                self.count("client one key of two identities".to_owned());
            }
        }
        self.0
    }
}

fn outcome_name(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Refused(refusal) => format!("refused {}", refusal_name(refusal)),
        other => variant(other),
    }
}

pub(super) fn refusal_name(refusal: &Refusal) -> String {
    let name = variant(refusal);
    match refusal {
        Refusal::LockHeld { reason, .. } => format!("{name} {reason:?}"),
        Refusal::KeyRevoked { reason, .. } => format!("{name} {reason:?}"),
        Refusal::LimitReached(limit) => format!("{name} {limit:?}"),
        Refusal::Forbidden(missing) => format!("{name} {missing:?}"),
        Refusal::Member(reason) => format!("{name} {}", variant(reason)),
        _ => name,
    }
}

/// The name of an enum's variant, from its `Debug` text.
fn variant(value: &impl Debug) -> String {
    let text = format!("{value:?}");
    text.chars().take_while(|c| c.is_alphanumeric()).collect()
}
