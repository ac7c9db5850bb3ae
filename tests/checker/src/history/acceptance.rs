//! The head of the response to an accepted release.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Moment;

/// The acceptance of a release. It is not an outcome: the record's reply comes from the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acceptance {
    /// Time at which the client read the head.
    pub seen: Moment,
    /// The last entry that the leader had applied. It belongs to the leader's term.
    pub index: u64,
    /// The leader's clock, in ms of cluster time.
    pub cluster_ms: u64,
}

impl Acceptance {
    /// Parses the head of a response. `header` looks up a header by its name in lower case.
    pub fn of<'a>(
        status: u16,
        header: impl Fn(&str) -> Option<&'a str>,
        seen: Moment,
    ) -> Option<Self> {
        if status != 202 || header("preference-applied")? != "respond-async" {
            return None;
        }
        let (index, cluster_ms) = header("evermind-accepted-at")?.split_once('/')?;
        Some(Self {
            seen,
            index: index.parse().ok()?,
            cluster_ms: cluster_ms.parse().ok()?,
        })
    }

    /// The status of the outcome in the body that follows an acceptance.
    pub fn status_of(body: &Value) -> u16 {
        let status = body["status"].as_u64().unwrap_or(200);
        u16::try_from(status).unwrap_or_default()
    }
}
