//! The responses of `GET /v1/history`, `/v1/blockers` and `/v1/deadlocks`, and of their admin forms.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The route of an [`Inspection`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Route {
    /// The recent grants and waits of a lock or a prefix.
    #[default]
    History,
    /// The holders that the waiters of one lock wait for.
    Blockers,
    /// The deadlocks of a tenant.
    Deadlocks,
}

/// One successful linearizable read, with all pages that the client received.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    /// The route that was read.
    pub route: Route,
    /// The tenant of the API key, or the tenant that an operator named.
    #[serde(rename = "identity")]
    pub tenant: String,
    /// The prefix of the API key; empty if it has none.
    pub scope: String,
    /// The requested key prefix, or the whole key if `is_exact`.
    pub prefix: String,
    /// True if `prefix` must match the whole key.
    pub is_exact: bool,
    /// The `since` parameter of a history, in ms of cluster time.
    pub since_ms: u64,
    /// The highest index that any node had applied when the first request was sent.
    pub from: u64,
    /// The highest index that any node had applied when its response arrived.
    pub until: u64,
    /// The body of each response.
    pub pages: Vec<Value>,
}

impl Inspection {
    /// Returns `true` if the client asked for this lock, and may see it.
    pub(crate) fn covers(&self, key: &str) -> bool {
        key.starts_with(&self.scope)
            && key.starts_with(&self.prefix)
            && (!self.is_exact || key.len() == self.prefix.len())
    }

    /// Describes the request, for a violation.
    pub(crate) fn describe(&self) -> String {
        format!(
            "{:?} of {:?} in {}, with the scope {:?}, between entries {} and {}",
            self.route, self.prefix, self.tenant, self.scope, self.from, self.until
        )
    }
}

/// The elements of a JSON array; empty for any other value.
pub(crate) fn elements(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}
