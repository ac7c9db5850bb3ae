//! The names that the expressions of a case can use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::expression::expand;
use crate::journal::{Journal, Log};

/// The time by which a busy machine may delay a client, in ms. Only upper bounds need it.
const SLACK_MS: u32 = 2_000;
/// The time by which the proxy may notice a closed request later than its replacement, in ms.
const OVERLAP_MS: f64 = 500.0;

/// Selects entries of the journal. It is evaluated at each use, so it also finds later entries.
pub(crate) struct Query {
    pub(crate) log: Log,
    pub(crate) pattern: Value,
    /// The earliest time of an entry, in ms since the start of the case.
    pub(crate) since: f64,
}

pub(crate) struct Scope {
    pub(crate) journal: Arc<Journal>,
    pub(crate) values: BTreeMap<String, Value>,
    pub(crate) queries: BTreeMap<String, Query>,
}

impl Scope {
    pub(crate) fn new(journal: Arc<Journal>) -> Self {
        Self {
            journal,
            values: BTreeMap::from([("slack".to_owned(), json!(SLACK_MS))]),
            queries: BTreeMap::new(),
        }
    }

    pub(crate) fn entries(&self, query: &Query) -> Vec<Value> {
        let mut entries = self.journal.find(query.log, &query.pattern);
        entries.retain(|entry| entry["at"].as_f64() >= Some(query.since));
        entries
    }

    pub(crate) fn set(&mut self, name: &str, value: Value) {
        self.values.insert(name.to_owned(), value);
    }

    /// Replaces each `${expression}` in the strings of `value`.
    pub(crate) fn expand(&self, value: &Value) -> Result<Value> {
        expand(value, &|name| self.lookup(name))
    }

    /// Returns the value of a name such as `a.remaining` or `x.0.body.key`. Fails if it has none.
    pub(crate) fn lookup(&self, name: &str) -> Result<Value> {
        let path: Vec<&str> = name.split('.').collect();
        let value = match (self.queries.get(path[0]), self.values.get(path[0])) {
            (Some(query), _) => of_entries(self.entries(query), &path[1..]),
            (_, Some(value)) => descend(value, &path[1..]),
            _ => (name == "now").then(|| json!(self.journal.now())),
        };
        value.with_context(|| format!("{name} has no value"))
    }
}

fn of_entries(entries: Vec<Value>, path: &[&str]) -> Option<Value> {
    let is_open = |entry: &&Value| entry["closed"].is_null();
    match path {
        ["count"] => Some(json!(entries.len())),
        ["open"] => Some(json!(entries.iter().filter(is_open).count())),
        ["most_open"] => Some(json!(most_open(&entries))),
        ["distinct", field @ ..] => {
            let values = (entries.iter()).map(|entry| Some(descend(entry, field)?.to_string()));
            Some(json!(values.collect::<Option<BTreeSet<_>>>()?.len()))
        }
        ["longest_gap"] => {
            let gap = |pair: &[Value]| Some(pair[1]["at"].as_f64()? - pair[0]["at"].as_f64()?);
            let longest = entries.windows(2).filter_map(gap).reduce(f64::max);
            longest.map(Value::from)
        }
        ["last", field @ ..] => descend(entries.last()?, field),
        _ => descend(&Value::Array(entries), path),
    }
}

/// Returns the most HTTP requests that were open together for `OVERLAP_MS`, or are still open.
fn most_open(entries: &[Value]) -> usize {
    let span = |entry: &Value| {
        let end = entry["closed"].as_f64().unwrap_or(f64::INFINITY) - OVERLAP_MS;
        Some((entry["request"].as_u64()?, entry["at"].as_f64()?..end))
    };
    let spans: BTreeMap<_, _> = entries.iter().filter_map(span).collect();
    let open_at = |at: f64| spans.values().filter(|span| span.contains(&at)).count();
    let counts = spans.values().map(|span| open_at(span.start));
    counts.max().unwrap_or(0)
}

fn descend(value: &Value, path: &[&str]) -> Option<Value> {
    let found = path.iter().try_fold(value, |value, part| {
        (part.parse::<usize>()).map_or_else(|_| value.get(part), |index| value.get(index))
    });
    found.cloned()
}
