//! Logs a warning when a limit or a quota rejects requests, because clients may not report it.

use std::collections::HashMap;

use evermind_lock::command::LicenceId;
use parking_lot::Mutex;

use crate::contract::ids::licence_id;
use crate::contract::problem::Problem;
use crate::log_throttle::LogThrottle;

/// One warning a minute for each licence and code. Bounded by the number of licences.
#[derive(Default)]
pub(crate) struct RefusalLog(Mutex<HashMap<(LicenceId, &'static str), LogThrottle>>);

impl RefusalLog {
    /// Counts a request that was refused with 402 or 429. Ignores all others.
    pub(crate) fn note(&self, licence: LicenceId, problem: &Problem) {
        let row = problem.code().row();
        if !matches!(row.status, 402 | 429) {
            return;
        }
        let mut throttles = self.0.lock();
        let throttle = throttles.entry((licence, row.code));
        let due = throttle.or_insert_with(LogThrottle::new).due();
        drop(throttles);
        if let Some(times) = due {
            let licence = licence_id(licence);
            tracing::warn!(
                licence,
                code = row.code,
                detail = problem.detail(),
                times,
                "requests refused; logged at most once a minute for each licence and code"
            );
        }
    }
}
