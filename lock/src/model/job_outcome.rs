//! The result of the work that a client did under a lock.

use serde::{Deserialize, Serialize};

use crate::names::OutcomeMessage;

/// The result of the work under a lock, as its holder reports it. It appears in the lock's history,
/// and affects no rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOutcome {
    /// True if the work succeeded.
    pub is_success: bool,
    /// A short explanation, such as an exit code.
    pub message: Option<OutcomeMessage>,
}
