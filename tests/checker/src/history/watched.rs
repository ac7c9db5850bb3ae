//! What clients that watch locks were sent (`GET /v1/events`).

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::history::Moment;

/// One request for events, and everything that came.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// The client. It asks again after the end of each stream.
    pub client: u64,
    /// The node that got the request.
    pub node: u64,
    /// What the client watches.
    pub filter: WatchFilter,
    /// Whether the stream begins with the present locks.
    pub snapshot: bool,
    /// The cursor behind which the client goes on.
    pub after: Option<String>,
    /// Just before the request was sent.
    pub asked: Moment,
    /// The HTTP status; `None` if there was no response.
    pub status: Option<u16>,
    /// Every event and mark, in the order in which they came.
    pub lines: Vec<Value>,
}

/// The parameters that choose events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchFilter {
    /// The identity of the client's API key; `None` for an operator, who sees all.
    pub identity: Option<String>,
    /// The beginning of the keys, or the whole key.
    pub prefix: String,
    /// Whether only the lock with this key is watched.
    pub is_exact: bool,
    /// Only events of these types; the default ones if there are none.
    pub types: Vec<String>,
}

impl WatchFilter {
    /// The path and the query of a request for these events.
    pub fn path(&self) -> String {
        let path = match self.identity {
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

    pub(crate) fn has(&self, identity: &str, key: &str) -> bool {
        self.identity.as_deref().is_none_or(|own| own == identity)
            && key.starts_with(&self.prefix)
            && (!self.is_exact || key.len() == self.prefix.len())
    }
}

impl Watched {
    /// The newest cursor that the client knows. With it, the client goes on at any node.
    pub fn cursor(&self) -> Option<&str> {
        let mut latest = self.lines.iter().rev();
        let newest = latest.find_map(|line| line["cursor"].as_str());
        newest.or(self.after.as_deref())
    }

    /// Adds the response to a request with `wait`: its events, and a mark.
    pub fn add_polled(&mut self, body: &Value) {
        let events = body["events"].as_array().into_iter().flatten();
        self.lines.extend(events.cloned());
        let mark = json!({ "type": "progress", "cursor": body["cursor"] });
        self.lines.push(mark);
    }
}
