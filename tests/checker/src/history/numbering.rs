//! Operations that a client numbers, as the SDK and the Rust client do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of settled ranges that a request may report.
const RANGES_MAX: usize = 16;

/// All clients that number operations, by their id: 32 hexadecimal digits.
#[derive(Debug, Default)]
pub struct Numbering(Mutex<BTreeMap<String, Numbered>>);

#[derive(Debug, Default)]
struct Numbered {
    last: u64,
    /// Operations whose outcome the client may still ask for.
    open: BTreeSet<u64>,
    is_known: bool,
    /// The sequence number of the client's final operation.
    closing: Option<u64>,
}

impl Numbering {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Numbered>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins an operation. Returns its name in the history: `CLIENT/SEQUENCE`.
    pub fn begin(&self, client: &str) -> String {
        let mut clients = self.lock();
        let numbered = clients.entry(client.to_owned()).or_default();
        numbered.last += 1;
        numbered.open.insert(numbered.last);
        if numbered.open.len() > RANGES_MAX {
            numbered.open.pop_first();
        }
        format!("{client}/{}", numbered.last)
    }

    /// The value of `Evermind-Operation` for a request that is sent now.
    pub fn header(&self, client: &str, sequence: u64) -> String {
        let clients = self.lock();
        let Some(numbered) = clients.get(client) else {
            return String::new();
        };
        let first = numbered.open.first().copied();
        let mark = first.unwrap_or(sequence).min(sequence);
        let mut header = format!("{sequence}/{mark}");
        // A settled operation is being retried: only earlier operations may be reported as settled.
        if numbered.open.contains(&sequence) {
            let mut separator = ';';
            for pair in numbered.open.iter().collect::<Vec<_>>().windows(2) {
                if *pair[0] + 1 < *pair[1] {
                    let _ = write!(header, "{separator}{}-{}", pair[0] + 1, pair[1] - 1);
                    separator = ',';
                }
            }
        }
        if !numbered.is_known {
            header.push_str(";open");
        }
        if numbered.closing == Some(sequence) {
            header.push_str(";close");
        }
        header
    }

    /// Records that the cluster has registered the client.
    pub fn know(&self, client: &str) {
        self.lock().entry(client.to_owned()).or_default().is_known = true;
    }

    /// Records that the client no longer needs the outcome of operation `sequence`.
    pub fn settle(&self, client: &str, sequence: u64) {
        if let Some(numbered) = self.lock().get_mut(client) {
            numbered.open.remove(&sequence);
        }
    }

    /// Marks operation `sequence` as the client's last.
    pub fn close(&self, client: &str, sequence: u64) {
        if let Some(numbered) = self.lock().get_mut(client) {
            numbered.closing = Some(sequence);
        }
    }
}

/// Parses `CLIENT/SEQUENCE`. Returns `None` for an `Idempotency-Key`.
pub fn numbered(name: &str) -> Option<(&str, u64)> {
    let (client, sequence) = name.split_once('/')?;
    Some((client, sequence.parse().ok()?))
}
