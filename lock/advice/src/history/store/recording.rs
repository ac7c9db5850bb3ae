//! Turns notes into records.

use std::num::NonZeroU64;

use evermind_lock::lock_event::WaitEnd;

use super::Store;
use crate::history::note::{Change, End, Event, Fact, LogPoint, Note, Open};
use crate::history::record::Record;
use crate::history::time::Moment;

impl Store {
    pub(in crate::history) fn apply(&mut self, note: &Note) {
        let now = note.point.at;
        if self.head.since.wall_ms == 0 {
            self.head.since = now.moved_to(self.head.since.cluster_ms);
        }
        match &note.fact {
            Fact::Gap => self.skip_to(note.point),
            // In the millisecond of a gap, other nodes have seen more events and give other stamps.
            Fact::Event(event) if now.cluster_ms >= self.head.since.cluster_ms => {
                self.sweep(now.cluster_ms);
                self.head.stamp = self.head.stamp.next(now.cluster_ms);
                self.record(event, now);
            }
            Fact::Freeze(tenant, period) => {
                self.sweep(now.cluster_ms);
                self.freezes.record(tenant, period);
            }
            Fact::Event(_) | Fact::Progress => {}
        }
        self.head.last = note.point;
    }

    /// Continues after a gap. Drops the open records, because they may have ended in it.
    fn skip_to(&mut self, point: LogPoint) {
        self.head
            .coverage
            .miss(self.head.last.log_index, point.log_index);
        self.head.since = point.at.next();
        for slot in self.ordered_slots() {
            while self.evict_open(slot) {}
            self.recount(slot);
        }
    }

    fn record(&mut self, event: &Event, now: Moment) {
        let stamp = Some(self.head.stamp);
        let slot = match event.change {
            Change::Admitted { .. }
            | Change::Downgraded { .. }
            | Change::DelayEnded { .. }
            | Change::Refused => self.find(&event.resource),
            _ => Some(self.slot(&event.resource, now.wall_ms)),
        };
        let Some(slot) = slot else {
            return;
        };
        let mut resume = |id| {
            self.take(slot, id)
                .unwrap_or_else(|| Record::inferred(event, id, now))
        };
        match event.change {
            Change::Queued { ticket } => {
                let id = Open::Wait(ticket);
                self.put(slot, id, Record::new(event, id, stamp, now));
            }
            Change::Granted { token, ticket } => {
                let id = Open::Grant(token);
                let mut record = Record::new(event, id, stamp, now);
                if let Some(wait) = ticket.map(Open::Wait).map(resume) {
                    record.ticket = wait.ticket;
                    record.queued = wait.queued;
                    record.started_wall_ms = wait.started_wall_ms;
                }
                self.put(slot, id, record);
            }
            // The granted member has the record. A pool would otherwise leave up to 63 more.
            Change::Ended(id, End::NotGranted(WaitEnd::OtherMember)) => drop(self.take(slot, id)),
            Change::Ended(id, end) => {
                let mut record = resume(id);
                record.end = Some(end);
                record.ended = stamp;
                record.ended_wall_ms = now.wall_ms;
                record.add_outcome(event);
                self.lock(slot).push_ended(record);
            }
            Change::ReleaseDeferred { token } => {
                let mut record = resume(Open::Grant(token));
                record.released = stamp;
                record.released_wall_ms = now.wall_ms;
                record.add_outcome(event);
                self.put(slot, Open::Grant(token), record);
            }
            Change::Admitted { token } => {
                if let Some(mut record) = self.take(slot, Open::Grant(token)) {
                    record.admitted_by.clone_from(&event.description.owner);
                    self.put(slot, Open::Grant(token), record);
                }
            }
            Change::Downgraded { token } => {
                if let Some(record) = self.open.get_mut(&(slot, Open::Grant(token))) {
                    record.downgraded = stamp;
                }
            }
            Change::DelayEnded { token } => {
                let mut ended = self.lock(slot).ended.iter_mut();
                if let Some(record) = ended.rfind(|record| record.token == NonZeroU64::new(token)) {
                    record.delay_ended = stamp;
                }
            }
            Change::Refused => {
                let lock = self.lock(slot);
                lock.refusals = lock.refusals.wrapping_add(1);
            }
        }
        let displaced_tenant = self.add_job(slot);
        self.make_room(slot);
        if let Some(tenant) = displaced_tenant {
            self.enforce_limits(tenant);
        }
    }
}
