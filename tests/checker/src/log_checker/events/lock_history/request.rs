//! Groups the reference model's events by request, and derives the record of each.

use std::collections::BTreeMap;

use evermind_lock::lock_event::{LockChange, LockEvent, LockUse, WaitEnd};
use serde_json::{Value, json};

use crate::log_checker::events::Place;
use crate::log_checker::events::text::{add_mode, add_result, kind, reason};

/// An event, and its position.
type Placed = (Place, LockEvent);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Number {
    Ticket(u64),
    Token(u64),
}

/// The events of each request for a lock. A multi-key request counts once for each key.
#[derive(Default)]
pub(super) struct Requests<'a> {
    all: Vec<Vec<&'a Placed>>,
    /// Indexes into `all`, by tenant, key and number.
    indexes: BTreeMap<(&'a str, &'a str, Number), usize>,
}

impl<'a> Requests<'a> {
    pub(super) fn new(events: &'a [Placed]) -> Self {
        let mut requests = Self::default();
        // The requests that hold each lock. A refusal is an event of all of them.
        let mut holders = BTreeMap::<_, Vec<usize>>::new();
        for placed in events {
            let holders = holders.entry(&placed.1.resource).or_default();
            if is_refusal(&placed.1) {
                for index in &*holders {
                    requests.all[*index].push(placed);
                }
            }
            let (known_as, also) = match placed.1.change {
                LockChange::Queued(ticket) | LockChange::WaitEnded(ticket, _) => {
                    (Number::Ticket(ticket), None)
                }
                LockChange::Granted(token, Some(ticket)) => {
                    (Number::Ticket(ticket), Some(Number::Token(token)))
                }
                LockChange::Granted(token, None)
                | LockChange::Released(token)
                | LockChange::Expired(token)
                | LockChange::ForceReleased(token)
                | LockChange::Downgraded(token)
                | LockChange::Admitted(token)
                | LockChange::Finished(token)
                | LockChange::ReleaseDeferred(token)
                | LockChange::DelayEnded(token) => (Number::Token(token), None),
                _ => continue,
            };
            let lock = &placed.1.resource;
            let name = |number| (lock.tenant.as_str(), lock.key.as_str(), number);
            let next = requests.all.len();
            let index = *requests.indexes.entry(name(known_as)).or_insert(next);
            if index == next {
                requests.all.push(Vec::new());
            }
            requests.all[index].push(placed);
            if let LockChange::Granted(..) = placed.1.change {
                holders.push(index);
            } else if end(&placed.1).is_some() {
                holders.retain(|holder| *holder != index);
            }
            (requests.indexes).extend(also.map(|number| (name(number), index)));
        }
        requests
    }

    /// The events of each request of a tenant.
    pub(super) fn of(&self, tenant: &str) -> impl Iterator<Item = &[&'a Placed]> {
        let all = self.all.iter().map(Vec::as_slice);
        all.filter(move |events| events[0].1.resource.tenant.as_str() == tenant)
    }

    /// The events of the request that a record names.
    pub(super) fn find(&self, tenant: &str, record: &Value) -> Option<&[&'a Placed]> {
        let token = record["fencingToken"].as_u64().map(Number::Token);
        let number = token.or_else(|| record["ticket"].as_u64().map(Number::Ticket))?;
        let name = (tenant, record["key"].as_str()?, number);
        Some(&self.all[*self.indexes.get(&name)?])
    }
}

/// One request, as of some position.
#[derive(Debug)]
pub(super) struct Request<'a> {
    /// The events up to that position: at least one.
    past: &'a [&'a Placed],
    /// The events after it.
    future: &'a [&'a Placed],
}

impl<'a> Request<'a> {
    /// Returns `None` if the request began after `at`.
    pub(super) fn until(events: &'a [&'a Placed], at: Place) -> Option<Self> {
        let count = events.partition_point(|(place, _)| *place <= at);
        (count > 0).then(|| Self {
            past: &events[..count],
            future: &events[count..],
        })
    }

    /// The position of the first event, which identifies the request.
    pub(super) fn place(&self) -> Place {
        self.past[0].0
    }

    pub(super) fn key(&self) -> &str {
        self.past[0].1.resource.key.as_str()
    }

    fn events(&self) -> impl Iterator<Item = &LockEvent> {
        self.past.iter().map(|(_, event)| event)
    }

    /// Returns `true` for a wait that loses its record, now or later, because its pool is granted
    /// another member.
    pub(super) fn gets_other_member(&self) -> bool {
        self.past
            .iter()
            .chain(self.future)
            .any(|(_, event)| is_other_member(event))
    }

    pub(super) fn ended_ms(&self) -> Option<u64> {
        let last = self.events().find(|event| end(event).is_some());
        last.map(|event| event.at_ms)
    }

    /// The latest time at which the request was queued, granted or ended.
    pub(super) fn changed_ms(&self) -> u64 {
        let is_deferral =
            |event: &LockEvent| matches!(event.change, LockChange::ReleaseDeferred(_));
        let changes = self
            .events()
            .filter(|event| !is_amendment(event) && !is_deferral(event));
        changes.map(|event| event.at_ms).max().unwrap_or_default()
    }

    /// Compares a record with the request. Its node may have missed any first events of the request
    /// that precede `complete_ms`, or the end of its lock delay before then.
    pub(super) fn compare(&self, record: &Value, complete_ms: u64) -> Result<(), String> {
        let mut record = record.clone();
        // The reference model's events have no wall-clock time.
        for name in ["startedAt", "releasedAt", "endedAt", "stageFailedAt"] {
            remove(&mut record, name);
        }
        let refused = remove(&mut record, "refused").unwrap_or(0);
        let later = self.future.iter().filter(|(_, e)| is_refusal(e)).count() as u64;
        let next = self.future.first().map(|(_, event)| event);
        let old = self.events().take_while(|e| e.at_ms < complete_ms).count();
        let mut candidates = (0..=old).filter_map(|missed| self.record(missed));
        let grant = next.filter(|next| matches!(next.change, LockChange::Granted(..)));
        let matches = |mut expected: Value| {
            let refused_min = remove(&mut expected, "refused").unwrap_or(0);
            if record["delayEndedMs"].is_null()
                && expected["delayEndedMs"].as_u64() < Some(complete_ms)
            {
                remove(&mut expected, "delayEndedMs");
            }
            // A later page lacks the failure of a stage, if another outcome has replaced it since.
            if record["stageFailedMs"].is_null()
                && self.future.iter().any(|(_, later)| later.outcome.is_some())
            {
                forget_stage(&mut expected);
            }
            // A later page may show a wait with the owner and the mode of its grant.
            if let Some(grant) = grant.filter(|_| expected != record) {
                label(&mut expected, grant);
            }
            expected == record && (refused_min..=refused_min + later).contains(&refused)
        };
        if candidates.any(matches) {
            return Ok(());
        }
        let expected = self.record(0).unwrap_or_default();
        Err(format!(
            "it is complete since {complete_ms} ms, and has {record} with {refused} refusals, not {expected}"
        ))
    }

    /// The record at a node that has missed this many events; `None` if it has no record.
    fn record(&self, missed: usize) -> Option<Value> {
        let seen = self.events().skip(missed).skip_while(|e| is_amendment(e));
        let mut record = Value::Null;
        for event in seen {
            let at_ms = json!(event.at_ms);
            if record.is_null() {
                record = json!({ "key": self.key() });
                label(&mut record, event);
            }
            let is_first_of_grant = record["fencingToken"].is_null();
            match event.change {
                _ if is_other_member(event) => return None,
                LockChange::Used(_) => {
                    record["refused"] = json!(record["refused"].as_u64().unwrap_or(0) + 1);
                }
                LockChange::ReleaseDeferred(_) => record["releasedMs"] = at_ms,
                LockChange::Queued(ticket) => {
                    (record["ticket"], record["queuedMs"]) = (json!(ticket), at_ms);
                }
                LockChange::Granted(token, _) => {
                    (record["fencingToken"], record["grantedMs"]) = (json!(token), at_ms);
                    label(&mut record, event);
                }
                LockChange::Admitted(_) => {
                    record["admittedBy"] = json!(event.admitted_by());
                }
                // The deferred release has reported this outcome.
                LockChange::Finished(_) if !record["releasedMs"].is_null() => continue,
                LockChange::Finished(_) => {
                    forget_stage(&mut record);
                    if event
                        .outcome
                        .as_ref()
                        .is_some_and(|outcome| !outcome.is_success)
                    {
                        record["stageFailedMs"] = at_ms;
                        add_result(&mut record, event);
                    }
                    continue;
                }
                LockChange::Downgraded(_) => record["downgradedMs"] = at_ms,
                LockChange::DelayEnded(_) => record["delayEndedMs"] = at_ms,
                _ => (record["endedMs"], record["end"]) = (at_ms, json!(end(event))),
            }
            self.add_start(&mut record, event);
            if is_first_of_grant
                && !record["fencingToken"].is_null()
                && let Some(metadata) = event.description().and_then(|text| text.metadata.as_ref())
            {
                record["metadata"] = serde_json::from_str(metadata.as_str()).unwrap_or_default();
            }
            if (event.outcome.as_ref()).is_some_and(|new| new.is_success || new.message.is_some()) {
                forget_stage(&mut record);
            }
            add_result(&mut record, event);
        }
        (!record.is_null()).then_some(record)
    }

    /// Adds the start of a wait or a grant, which the event of its end repeats.
    fn add_start(&self, record: &mut Value, event: &LockEvent) {
        match event.change {
            LockChange::Granted(_, Some(ticket)) | LockChange::WaitEnded(ticket, _)
                if record["ticket"].is_null() =>
            {
                record["ticket"] = json!(ticket);
                record["queuedMs"] = json!(self.past[0].1.asked.since_ms);
            }
            LockChange::Released(token)
            | LockChange::ReleaseDeferred(token)
            | LockChange::Expired(token)
            | LockChange::ForceReleased(token) => {
                record["fencingToken"] = json!(token);
                if let Some(held_ms) = event.held_ms.filter(|_| record["grantedMs"].is_null()) {
                    record["grantedMs"] = json!(event.at_ms - held_ms);
                }
            }
            _ => {}
        }
    }
}

/// Returns `true` for an event that changes a record, but never creates one.
fn is_amendment(event: &LockEvent) -> bool {
    matches!(
        event.change,
        LockChange::Downgraded(_)
            | LockChange::DelayEnded(_)
            | LockChange::Used(_)
            | LockChange::Admitted(_)
            | LockChange::Finished(_)
    )
}

/// Removes the outcome of a record, if it is that of a stage.
fn forget_stage(record: &mut Value) {
    if remove(record, "stageFailedMs").is_some() {
        remove(record, "outcome");
        remove(record, "outcomeMessage");
    }
}

fn is_refusal(event: &LockEvent) -> bool {
    event.change == LockChange::Used(LockUse::RefusedAtOnce)
}

fn is_other_member(event: &LockEvent) -> bool {
    matches!(event.change, LockChange::WaitEnded(_, WaitEnd::OtherMember))
}

/// Removes a field, and returns its value if that is a number.
fn remove(record: &mut Value, name: &str) -> Option<u64> {
    record.as_object_mut()?.remove(name)?.as_u64()
}

/// The `end` of a record, if the event ends a wait or a grant.
fn end(event: &LockEvent) -> Option<&'static str> {
    match event.change {
        LockChange::WaitEnded(_, why) => Some(reason(why)),
        LockChange::Released(_) | LockChange::Expired(_) | LockChange::ForceReleased(_) => {
            Some(kind(event))
        }
        _ => None,
    }
}

/// Copies the owner, the API key and the mode from an event to a record.
fn label(record: &mut Value, event: &LockEvent) {
    if let Some(fields) = record.as_object_mut() {
        let labels = ["owner", "apiKey", "mode", "permits", "limit"];
        fields.retain(|name, _| !labels.contains(&name.as_str()));
    }
    if let Some(key) = event.api_key {
        record["apiKey"] = json!(format!("key_{}", key.0));
    }
    if let Some(owner) = event.description().and_then(|says| says.owner.as_ref()) {
        record["owner"] = json!(owner.as_str());
    }
    add_mode(record, event.mode());
}
