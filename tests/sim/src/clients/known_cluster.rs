//! The `Evermind-Cluster` header, as `docs/reference/spec.md` specifies it for clients.

use std::sync::{Mutex, MutexGuard, PoisonError};

use http::{HeaderMap, HeaderValue};

const HEADER: &str = "evermind-cluster";

/// The first cluster that any client has seen, or its latest successor.
#[derive(Debug)]
pub struct KnownCluster {
    /// False for clients that predate the header.
    is_named: bool,
    /// The first token and the id.
    newest: Mutex<Option<(u64, String)>>,
}

impl KnownCluster {
    /// Creates the state of clients that have seen no cluster. Unless `is_named`, they ignore the
    /// header.
    pub fn new(is_named: bool) -> Self {
        Self {
            is_named,
            newest: Mutex::default(),
        }
    }

    fn newest(&self) -> MutexGuard<'_, Option<(u64, String)>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first fencing token of the cluster that requests name; 0 if they name none.
    pub fn first_token(&self) -> u64 {
        self.newest().as_ref().map_or(0, |(first, _)| *first)
    }

    /// The id of the cluster that requests name.
    pub fn id(&self) -> Option<String> {
        self.newest().as_ref().map(|(_, id)| id.clone())
    }

    /// Names the known cluster in the headers of a request.
    pub(super) fn name_in(&self, headers: &mut HeaderMap) {
        if let Some((_, id)) = &*self.newest() {
            let id = HeaderValue::from_str(id).expect("a part of a header");
            headers.insert(HEADER, id);
        }
    }

    /// Reads the headers of a response. Returns `false` if they name an unrelated cluster.
    pub(super) fn learn(&self, headers: &HeaderMap) -> bool {
        let value = headers.get(HEADER).filter(|_| self.is_named);
        let Some(text) = value.map(|value| value.to_str().expect("an ASCII header")) else {
            return true;
        };
        let (id, first) = text.split_once('/').expect("an id and a first token");
        let first = first.parse().expect("a decimal token");
        let ancestors = headers
            .get("evermind-ancestors")
            .and_then(|ids| ids.to_str().ok());
        let is_ancestor =
            |known: String| ancestors.is_some_and(|ids| ids.split(',').any(|id| id == known));
        if self.id().map_or(first > 0, is_ancestor) {
            *self.newest() = Some((first, id.to_owned()));
        }
        self.newest().as_ref().is_none_or(|(_, known)| known == id)
    }
}
