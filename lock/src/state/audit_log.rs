//! The audit log of recent administrative changes.

use super::changed::Changed;
use crate::audit::{AuditEntry, AuditEvent};
use crate::collections::{CowMap, HashKey};
use crate::ensure::ensure;
use crate::ids::AuditId;
use crate::limits::AUDIT_EVENTS_MAX;
use crate::names::AuditText;

/// The most recent [`AUDIT_EVENTS_MAX`] audit events, numbered consecutively.
#[derive(Debug)]
pub(crate) struct AuditLog {
    events: CowMap<AuditId, AuditEvent>,
    next: u64,
    pub(crate) changed: Changed<AuditId>,
}

impl AuditLog {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key))
    }

    pub(crate) fn restore(events: CowMap<AuditId, AuditEvent>) -> Self {
        let newest = events.iter().map(|(AuditId(number), _)| *number).max();
        Self {
            events,
            next: newest.unwrap_or(0) + 1,
            changed: Changed::default(),
        }
    }

    pub(crate) fn events(&self) -> &CowMap<AuditId, AuditEvent> {
        &self.events
    }

    pub(crate) fn add(&mut self, entry: AuditEntry, at_ms: u64) -> AuditId {
        let id = AuditId(self.next);
        self.next += 1;
        let event = AuditEvent {
            at_ms,
            entry,
            outcome: None,
        };
        self.events.insert(id, event);
        self.changed.insert(id);
        if self.events.len() > AUDIT_EVENTS_MAX {
            let oldest = AuditId(id.0 - AUDIT_EVENTS_MAX as u64);
            self.events.remove(&oldest);
            self.changed.insert(oldest);
        }
        id
    }

    /// Sets the outcome of an event, unless it already has one.
    pub(crate) fn end(&mut self, id: AuditId, outcome: AuditText) {
        if let Some(event) = self.events.get_mut(&id)
            && event.outcome.is_none()
        {
            event.outcome = Some(outcome);
            self.changed.insert(id);
        }
    }

    /// Returns the id of the oldest stored event, and up to `limit` events with ids above `after`.
    /// If `after` is `None`, returns the newest events.
    pub(crate) fn after(
        &self,
        after: Option<u64>,
        limit: usize,
    ) -> (u64, Vec<(AuditId, AuditEvent)>) {
        let oldest = self.next - self.events.len() as u64;
        let first = match after {
            Some(after) => after.saturating_add(1),
            None => self.next.saturating_sub(limit as u64),
        };
        let numbers = first.max(oldest)..self.next;
        let events = numbers.filter_map(|number| {
            let id = AuditId(number);
            Some((id, self.events.get(&id)?.clone()))
        });
        (oldest, events.take(limit).collect())
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let count = self.events.len() as u64;
        ensure!(count <= AUDIT_EVENTS_MAX as u64, "too many audit events");
        let mut numbers = self.events.iter().map(|(AuditId(number), _)| *number);
        let has_gap = numbers.any(|number| number + count < self.next);
        ensure!(!has_gap, "audit events are missing");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_event_makes_room_and_numbers_go_on() {
        let text = || AuditText::new("x").unwrap();
        let entry = AuditEntry {
            by: text(),
            address: text(),
            request: text(),
            action: text(),
            details: text(),
        };
        let mut log = AuditLog::new(HashKey::default());
        for _ in 0..AUDIT_EVENTS_MAX + 2 {
            log.add(entry.clone(), 0);
        }
        log.check().unwrap();
        let (oldest, events) = log.after(Some(0), 1);
        assert_eq!((oldest, events[0].0), (3, AuditId(3)));
        // An outcome that arrives too late.
        log.end(AuditId(2), text());

        let mut restored = AuditLog::restore(log.events.clone());
        let next = restored.add(entry, 0);
        assert_eq!(next, log.add(events[0].1.entry.clone(), 0));
        restored.check().unwrap();
    }
}
