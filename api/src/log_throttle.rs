//! Limits a warning that many requests cause to one a minute.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

const EVERY: Duration = Duration::from_mins(1);

/// One kind of warning.
pub(crate) struct LogThrottle(Mutex<State>);

struct State {
    written_at: Option<Instant>,
    /// Occurrences since then.
    count: u64,
}

impl LogThrottle {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(State {
            written_at: None,
            count: 0,
        }))
    }

    /// Counts an occurrence. If the warning is due, returns the number of occurrences since the
    /// last one.
    pub(crate) fn due(&self) -> Option<u64> {
        self.due_at(Instant::now())
    }

    fn due_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.0.lock();
        state.count += 1;
        let written_at = state.written_at;
        if written_at.is_some_and(|written_at| now.duration_since(written_at) < EVERY) {
            return None;
        }
        state.written_at = Some(now);
        Some(std::mem::take(&mut state.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_written_once_a_minute_with_its_count() {
        let warning = LogThrottle::new();
        let start = Instant::now();
        assert_eq!(warning.due_at(start), Some(1));
        assert_eq!(warning.due_at(start + Duration::from_secs(1)), None);
        assert_eq!(warning.due_at(start + Duration::from_secs(59)), None);
        assert_eq!(warning.due_at(start + Duration::from_mins(1)), Some(3));
    }
}
