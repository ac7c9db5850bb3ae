//! The names of processes in messages.

use std::fmt;

use serde::{Deserialize, Serialize};

const LISTED_MAX: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::lock) struct Process {
    pub(super) pid: i32,
    pub(super) name: String,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.pid, self.name.escape_debug())
    }
}

/// Formats up to `LISTED_MAX` processes, followed by the count of the rest.
pub(super) fn list(processes: &[Process]) -> String {
    let named: Vec<String> = processes
        .iter()
        .take(LISTED_MAX)
        .map(ToString::to_string)
        .collect();
    let more = processes.len().saturating_sub(LISTED_MAX);
    let more = if more > 0 {
        format!(" and {more} more")
    } else {
        String::new()
    };
    named.join(", ") + &more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_shortened() {
        let process = |pid| Process {
            pid,
            name: "a".to_owned(),
        };
        let many: Vec<_> = (1..=7).map(process).collect();
        assert_eq!(list(&many), "1 (a), 2 (a), 3 (a), 4 (a), 5 (a) and 2 more");
        assert_eq!(list(&many[..1]), "1 (a)");
    }
}
