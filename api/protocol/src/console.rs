//! Logins to the console.

use serde::{Deserialize, Serialize};

/// A ticket that logs one browser in to the console.
// No `Debug`, to keep the ticket out of logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleTicket {
    /// The secret ticket. Open `/console/#ticket=TICKET` at the node that issued it.
    pub ticket: String,
    /// The time for which the ticket is valid, in ms.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
}
