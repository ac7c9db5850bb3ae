//! The metrics of freezes. They have no labels, so that they name no tenant and no key.

use std::time::Duration;

use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::table::LockTable;
use evermind_raft::api::Consistency;

use crate::backend::{Backend, Clock};
use crate::metrics::page::Page;
use crate::metrics::table::{FREEZE_AGE, FREEZES};

pub(super) async fn write<B: Backend>(backend: &B, page: &mut Page) {
    let now_ms = backend.now_ms(Clock::Current);
    let read = |table: &LockTable| {
        // The table's time stands still between log entries, and a frozen cluster may have none.
        let idle_ms = now_ms.saturating_sub(table.now_ms());
        let mut count = 0;
        let mut age_ms = 0;
        for (_, freeze) in table.all_freezes() {
            count += 1;
            if freeze.expires_in_ms == NO_EXPIRY {
                age_ms = freeze.age_ms.saturating_add(idle_ms).max(age_ms);
            }
        }
        (count, Duration::from_millis(age_ms))
    };
    if let Ok((count, age)) = backend.read(Consistency::Stale, read).await {
        page.count(FREEZES, &[], count);
        page.number(FREEZE_AGE, &[], age.as_secs_f64());
    }
}
