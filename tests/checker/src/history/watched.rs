//! The event streams that watchers received from `GET /v1/events`.

use evermind_lock::lock_event::LockEvent;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::freezes::covers_any;
use crate::history::Moment;

/// One request for events, and everything received in response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// The number of the client. It sends a new request whenever a stream closes.
    pub client: u64,
    /// The id of the node that received the request.
    pub node: u64,
    /// The events that the client subscribed to.
    pub filter: WatchFilter,
    /// True if the stream starts with a snapshot of the held locks.
    pub snapshot: bool,
    /// The cursor after which the client resumes.
    pub after: Option<String>,
    /// Time just before the request was sent.
    pub asked: Moment,
    /// The HTTP status; `None` if there was no response.
    pub status: Option<u16>,
    /// Every event and progress mark, in order of arrival.
    pub lines: Vec<Value>,
}

/// The query parameters that select events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchFilter {
    /// The tenant of the client's API key; `None` for an operator, who sees all tenants.
    #[serde(rename = "identity")]
    pub tenant: Option<String>,
    /// The key prefix, or the whole key if `is_exact`.
    pub prefix: String,
    /// True if `prefix` must match the whole key.
    pub is_exact: bool,
    /// The event types to send; empty for the default types.
    pub types: Vec<String>,
}

impl WatchFilter {
    /// The path and the query of a request for these events.
    pub fn path(&self) -> String {
        let path = match self.tenant {
            Some(_) => "/v1/events",
            None => "/admin/events",
        };
        let name = if self.is_exact { "key" } else { "prefix" };
        let mut path = format!("{path}?{name}={}", self.prefix);
        if !self.types.is_empty() {
            path.push_str("&types=");
            path.push_str(&self.types.join(","));
        }
        path
    }

    /// Returns `true` if an event concerns the watched keys, whatever its type.
    pub(crate) fn selects(&self, event: &LockEvent) -> bool {
        let tenant = event.resource.tenant.as_str();
        let Some(freeze) = event.freeze() else {
            return self.has(tenant, event.resource.key.as_str());
        };
        self.tenant.as_deref().is_none_or(|own| own == tenant)
            && covers_any(&freeze.target, &self.prefix, !self.is_exact)
    }

    pub(crate) fn has(&self, tenant: &str, key: &str) -> bool {
        self.tenant.as_deref().is_none_or(|own| own == tenant)
            && key.starts_with(&self.prefix)
            && (!self.is_exact || key.len() == self.prefix.len())
    }
}

impl Watched {
    /// The latest cursor received. The client can resume from it at any node.
    pub fn cursor(&self) -> Option<&str> {
        let mut latest = self.lines.iter().rev();
        let newest = latest.find_map(|line| line["cursor"].as_str());
        newest.or(self.after.as_deref())
    }

    /// Adds a long-poll response: its events, and a progress mark with its cursor.
    pub fn add_polled(&mut self, body: &Value) {
        let events = body["events"].as_array().into_iter().flatten();
        self.lines.extend(events.cloned());
        let mark = json!({ "type": "progress", "cursor": body["cursor"] });
        self.lines.push(mark);
    }
}
