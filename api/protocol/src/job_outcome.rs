//! The outcome that a release reports.

use crate::string_enum::string_enum;

/// The maximum length of an outcome's message, in bytes.
pub const OUTCOME_MESSAGE_BYTES_MAX: usize = 256;

string_enum! {
    /// The result of the work that a lock protected, as its holder reports it in the release.
    JobOutcome {
        /// The work succeeded.
        Success = "success",
        /// The work failed.
        Failure = "failure",
    }
}
