//! Statistics of one frequently used lock.

use std::collections::VecDeque;

use evermind_lock::limits::LEASE_MS_MAX;
#[cfg(test)]
use evermind_lock::limits::{KEY_BYTES_MAX, TENANT_BYTES_MAX};
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent, LockUse, WaitEnd};
use evermind_lock::names::Resource;
use evermind_lock::outcome::HeldReason;

use crate::arrivals::{ArrivalEnd, Arrivals};
use crate::period::{PERIOD_MS, Period};

/// Maximum number of tracked grants per lock. Further holders of a semaphore are not measured.
const OPEN_MAX: usize = 32;
/// Maximum number of tracked expired grants, whose clients may still be working.
const EXPIRED_MAX: usize = 8;
/// A holder that sends nothing for this many lease durations is assumed to have crashed.
const LATE_LEASES: u64 = 10;

/// A grant that has not ended yet.
#[derive(Debug)]
struct Open {
    fencing_token: u64,
    granted_ms: u64,
    /// Time of the grant or of its last extension.
    renewed_ms: u64,
    is_extended: bool,
    /// Sequence number of this grant's acquire in the lock's [`Arrivals`], if it was recorded.
    arrival: Option<u32>,
}

#[derive(Debug)]
pub(super) struct LockRecord {
    pub(super) resource: Resource,
    pub(super) asked: AcquireParams,
    period: u64,
    current: Period,
    last: Period,
    open: Vec<Open>,
    expired: VecDeque<Open>,
    busy_since_ms: u64,
    queue: u32,
    /// The last time at which a request met a freeze, or a long lock ended; `u64::MAX` while a long
    /// lock lasts.
    pub(super) closed_until_ms: Option<u64>,
    pub(super) arrivals: Option<Box<Arrivals>>,
}

impl LockRecord {
    pub(super) fn new(resource: Resource, at_ms: u64) -> Self {
        Self {
            resource,
            asked: AcquireParams::default(),
            period: at_ms / PERIOD_MS,
            current: Period::default(),
            last: Period::default(),
            open: Vec::new(),
            expired: VecDeque::new(),
            busy_since_ms: at_ms,
            queue: 0,
            closed_until_ms: None,
            arrivals: None,
        }
    }

    pub(super) fn contention(&self, now_ms: u64) -> u32 {
        if self.period + 1 < now_ms / PERIOD_MS {
            return 0;
        }
        let counts = &self.current.counts;
        counts.waited + counts.refused + counts.refused_at_once
    }

    pub(super) fn recent(&mut self, now_ms: u64) -> Period {
        self.turn(now_ms);
        self.count_busy(now_ms);
        self.last.plus(&self.current)
    }

    fn turn(&mut self, now_ms: u64) {
        let period = now_ms / PERIOD_MS;
        while self.period < period {
            self.count_busy((self.period + 1) * PERIOD_MS);
            self.last = std::mem::take(&mut self.current);
            // Periods before the previous one are discarded.
            self.period = (self.period + 1).max(period - 1);
            self.busy_since_ms = self.busy_since_ms.max(self.period * PERIOD_MS);
        }
    }

    fn count_busy(&mut self, until_ms: u64) {
        if !self.open.is_empty() {
            let busy_ms = until_ms.saturating_sub(self.busy_since_ms);
            let counts = &mut self.current.counts;
            counts.busy_ms += u32::try_from(busy_ms).unwrap_or(0);
        }
        self.busy_since_ms = self.busy_since_ms.max(until_ms);
    }

    pub(super) fn note(&mut self, event: &LockEvent) {
        let now_ms = event.at_ms;
        let asked = event.asked;
        self.turn(now_ms);
        if asked.is_frozen {
            self.closed_until_ms = self.closed_until_ms.max(Some(now_ms));
        }
        let waited_ms = now_ms.saturating_sub(asked.since_ms);
        let counts = &mut self.current.counts;
        match event.change {
            LockChange::Queued(_) => {
                self.queue += 1;
                counts.longest_queue = counts.longest_queue.max(self.queue);
            }
            LockChange::Granted(token, ticket) => {
                counts.grants += 1;
                if ticket.is_some() {
                    counts.waited += 1;
                    self.queue = self.queue.saturating_sub(1);
                }
                self.current.waits.add(waited_ms);
                self.asked = asked;
                if u64::from(asked.lease_ms) > LEASE_MS_MAX {
                    self.closed_until_ms = Some(u64::MAX);
                }
                self.open(token, now_ms, asked);
            }
            LockChange::Released(token) => self.close(token, now_ms, ArrivalEnd::Released),
            LockChange::Expired(token) => {
                counts.expired += 1;
                self.close(token, now_ms, ArrivalEnd::Expired);
            }
            LockChange::ForceReleased(token) => {
                counts.forced += 1;
                self.close(token, now_ms, ArrivalEnd::ReleasedOtherwise);
            }
            // The request counts at the member that it got.
            LockChange::WaitEnded(_, WaitEnd::OtherMember) => {
                self.queue = self.queue.saturating_sub(1);
            }
            LockChange::WaitEnded(_, why) => {
                self.queue = self.queue.saturating_sub(1);
                let is_refused = why == WaitEnd::Refused(HeldReason::WindowPassed);
                let end = if is_refused {
                    counts.refused += 1;
                    self.asked = asked;
                    ArrivalEnd::Refused
                } else {
                    counts.gave_up += 1;
                    ArrivalEnd::GaveUp
                };
                self.current.cut_waits.add(waited_ms);
                self.arrived(asked, end, waited_ms);
            }
            LockChange::Used(LockUse::RefusedAtOnce) => {
                counts.refused_at_once += 1;
                self.arrived(asked, ArrivalEnd::Refused, 0);
            }
            LockChange::Used(LockUse::CameTooLate) => self.came_too_late(now_ms),
            LockChange::SessionEnded(_)
            | LockChange::DelayEnded(_)
            | LockChange::Downgraded(_)
            | LockChange::ReleaseDeferred(_)
            | LockChange::Admitted(_)
            | LockChange::Finished(_)
            | LockChange::Frozen
            | LockChange::Unfrozen(_)
            | LockChange::LimitChanged(_) => {}
            LockChange::Extended(token) => {
                counts.extended += 1;
                let mut open = self.open.iter_mut();
                if let Some(open) = open.find(|open| open.fencing_token == token) {
                    self.current
                        .gaps
                        .add(now_ms.saturating_sub(open.renewed_ms));
                    open.renewed_ms = now_ms;
                    open.is_extended = true;
                }
            }
        }
    }

    /// Records an acquire, and returns its number. Returns `None` if this lock's arrivals are not
    /// kept.
    fn arrived(&mut self, asked: AcquireParams, end: ArrivalEnd, lasted_ms: u64) -> Option<u32> {
        let arrivals = self.arrivals.as_mut()?;
        Some(arrivals.add(asked, end, lasted_ms))
    }

    /// Starts to track a new grant, unless [`OPEN_MAX`] grants are tracked already.
    fn open(&mut self, fencing_token: u64, now_ms: u64, asked: AcquireParams) {
        let arrival = self.arrived(asked, ArrivalEnd::Holds, 0);
        if self.open.is_empty() {
            self.busy_since_ms = now_ms;
        }
        if self.open.len() < OPEN_MAX {
            self.open.push(Open {
                fencing_token,
                granted_ms: now_ms,
                renewed_ms: now_ms,
                is_extended: false,
                arrival,
            });
        }
    }

    fn close(&mut self, fencing_token: u64, now_ms: u64, end: ArrivalEnd) {
        self.closed_until_ms = self.closed_until_ms.map(|until_ms| until_ms.min(now_ms));
        let mut open = self.open.iter();
        let Some(place) = open.position(|open| open.fencing_token == fencing_token) else {
            return;
        };
        self.count_busy(now_ms);
        let open = self.open.swap_remove(place);
        self.held(&open, now_ms, end);
        if end == ArrivalEnd::Expired {
            if self.expired.len() == EXPIRED_MAX {
                self.expired.pop_front();
            }
            self.expired.push_back(open);
        }
    }

    /// Adds a grant that lasted until `until_ms` to the statistics.
    fn held(&mut self, open: &Open, until_ms: u64, end: ArrivalEnd) {
        let held_ms = until_ms.saturating_sub(open.granted_ms);
        let has_worked = matches!(end, ArrivalEnd::Released | ArrivalEnd::ReleasedLate);
        if has_worked {
            self.current.holds.add(held_ms);
        }
        if has_worked && open.is_extended {
            self.current
                .gaps
                .add(until_ms.saturating_sub(open.renewed_ms));
        } else if has_worked {
            let longest_ms = &mut self.current.counts.longest_hold_ms;
            *longest_ms = (*longest_ms).max(u32::try_from(held_ms).unwrap_or(u32::MAX));
        }
        let end = match end {
            ArrivalEnd::Released if open.is_extended => ArrivalEnd::ReleasedOtherwise,
            end => end,
        };
        if let (Some(arrivals), Some(number)) = (&mut self.arrivals, open.arrival) {
            arrivals.end(number, end, held_ms);
        }
    }

    /// Records an extend or release that arrived after its lease expired. The request's grant is
    /// unknown, so this assumes the oldest of the recently expired grants. A wrong guess does not
    /// change the sum of the hold times.
    fn came_too_late(&mut self, now_ms: u64) {
        let lease_ms = u64::from(self.asked.lease_ms);
        while let Some(open) = self.expired.pop_front() {
            let after_ms = now_ms.saturating_sub(open.renewed_ms);
            if after_ms <= lease_ms * LATE_LEASES {
                self.current.counts.too_late += 1;
                self.held(&open, now_ms, ArrivalEnd::ReleasedLate);
                return;
            }
            // The lease may be far too short, or this may be a retried release. So count the event,
            // but not its time as a hold.
            self.current.counts.too_late +=
                u32::from(self.expired.is_empty() && after_ms <= PERIOD_MS);
        }
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        // The longest tenant and key, plus their reference counts.
        let name = KEY_BYTES_MAX + TENANT_BYTES_MAX + 64;
        let arrivals = self.arrivals.as_ref();
        name + self.current.heap_bytes()
            + self.last.heap_bytes()
            + (self.open.capacity() + self.expired.capacity()) * size_of::<Open>()
            + arrivals.map_or(0, |arrivals| size_of::<Arrivals>() + arrivals.heap_bytes())
    }
}
