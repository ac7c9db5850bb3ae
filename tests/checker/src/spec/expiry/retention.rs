//! The removal of expired records. Each kind has a budget in every entry.

use evermind_lock::names::TenantId;
use evermind_lock::record::RecordKey;

use super::round::{earliest_tenants, rotated};
use crate::spec::{Ends, Model, Subject};

/// The least budget of each kind.
const WORK_MIN: u32 = 4;

impl Subject {
    fn tenant(&self) -> &TenantId {
        match self {
            Self::Lock(lock) | Self::Forced((lock, _)) => &lock.tenant,
            Self::Idempotency(RecordKey::Idempotency(id)) => &id.tenant,
            Self::Idempotency(key) => panic!("{key:?} is no idempotency key"),
            Self::Client(client) => &client.tenant,
        }
    }
}

impl Model {
    pub(in crate::spec) fn end_records(&mut self, budget: u32) {
        let least = WORK_MIN.max(budget / 8);
        let left = self.left;
        for ends in [Ends::Idempotency, Ends::Client, Ends::ForcedRelease] {
            self.end_in_turn(least, |model| {
                let due = model.deadlines.range((ends, 0, 0)..(ends, model.now_ms, 0));
                due.map(|(_, subject)| subject.clone()).collect()
            });
        }
        self.end_in_turn(least, |model| {
            model.expired_pins().map(Subject::Lock).collect()
        });
        self.left = left;
    }

    /// `expired` returns the records of one kind, earliest first.
    fn end_in_turn(&mut self, least: u32, expired: impl Fn(&Self) -> Vec<Subject>) {
        self.left = self.left.max(least);
        loop {
            let all = expired(self);
            if all.is_empty() {
                return;
            }
            for tenant in rotated(
                earliest_tenants(all.iter().map(Subject::tenant)),
                self.log_index,
            ) {
                let first = all.iter().find(|subject| *subject.tenant() == tenant);
                self.end_record(first.expect("the tenant has a record"));
                if self.left == 0 {
                    return;
                }
            }
        }
    }

    fn end_record(&mut self, subject: &Subject) {
        match subject {
            Subject::Client(client) => return self.check_client(client),
            Subject::Idempotency(id) => self.drop_idempotency(id),
            Subject::Forced(claim) => self.forget_forced(claim),
            Subject::Lock(semaphore) => self.unpin(semaphore),
        }
        self.spend();
    }
}
