//! Logs a warning when a limit or a quota rejects requests, because clients may not report it.

use evermind_lock::command::LicenceId;
use evermind_raft::log_throttle::LogThrottle;

use crate::contract::ids::licence_id;
use crate::contract::problem::Problem;

/// Logs at most one warning per minute for each licence and error code.
pub(crate) struct RefusalLog(LogThrottle<(LicenceId, &'static str)>);

impl Default for RefusalLog {
    fn default() -> Self {
        Self(LogThrottle::with_keys_max(usize::MAX))
    }
}

impl RefusalLog {
    /// Counts a request that was refused with 402 or 429. Ignores all others.
    pub(crate) fn note(&self, licence: LicenceId, problem: &Problem) {
        let row = problem.code().row();
        if !matches!(row.status, 402 | 429) {
            return;
        }
        if let Some(times) = self.0.due((licence, row.code)) {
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
