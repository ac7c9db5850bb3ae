//! The state that all connections of a proxy share.

use std::future::pending;
use std::sync::Arc;

use anyhow::Result;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::message::Message;
use super::operations::{Operation, Operations};
use super::rule::Rule;
use crate::journal::{FILLER, Journal, Log, matches};

pub(super) struct Shared {
    pub(super) journal: Arc<Journal>,
    /// The first rule that matches a request applies.
    pub(super) rules: Mutex<Vec<Rule>>,
    /// Notified when a rule is lifted.
    pub(super) lifted: watch::Sender<()>,
    /// The connections of the requests before this index are closed.
    pub(super) cut_before: watch::Sender<usize>,
    /// The requests before this index get no more bytes.
    pub(super) frozen_before: Mutex<usize>,
}

impl Shared {
    pub(super) fn has_rule(&self, name: &str) -> bool {
        self.rules.lock().iter().any(|rule| rule.name == name)
    }

    pub(super) async fn until_lifted(&self, name: &str) -> Result<()> {
        let mut lifted = self.lifted.subscribe();
        lifted.wait_for(|()| !self.has_rule(name)).await?;
        Ok(())
    }

    pub(super) fn note_time(&self, operations: &Operations, field: &str) {
        let now = self.journal.now();
        for operation in &operations.all {
            self.journal.note(operation.index, field, json!(now));
        }
    }

    /// Records the operations of a request, and selects their rules. The first request of a
    /// connection gives it its number.
    pub(super) fn admit(
        &self,
        request: Message,
        endpoint: usize,
        connection: &mut Option<usize>,
    ) -> Operations {
        let entries = request.entries(endpoint);
        let is_batch = entries[0]["batched"] == true;
        let mut rules = self.rules.lock();
        let first = self.journal.len(Log::Requests);
        let all = entries.into_iter().map(|mut entry| {
            if entry["body"]["key"] == FILLER || entry["query"]["key"] == FILLER {
                entry = json!({"path": FILLER, "target": FILLER});
            }
            entry["request"] = json!(first);
            entry["connection"] = json!(connection.get_or_insert(first));
            let rule = take_rule(&mut rules, &entry);
            if let Some(rule) = &rule {
                entry["rule"] = json!(rule.name);
            }
            let index = self.journal.add(Log::Requests, entry);
            Operation::new(index, rule.unwrap_or_default(), is_batch)
        });
        Operations {
            request,
            all: all.collect(),
            is_batch,
        }
    }

    pub(super) async fn hang_if_frozen(&self, operations: &Operations) {
        if operations.all[0].index < *self.frozen_before.lock() {
            pending::<()>().await;
        }
    }
}

/// Returns the first rule that applies to a journal entry, and counts that use of it.
fn take_rule(rules: &mut [Rule], entry: &Value) -> Option<Rule> {
    let rule = rules.iter_mut().find(|rule| {
        let mut fields = rule.when.iter();
        rule.times != Some(0) && fields.all(|(name, pattern)| matches(pattern, &entry[name]))
    })?;
    rule.times = rule.times.map(|times| times - 1);
    Some(rule.clone())
}
