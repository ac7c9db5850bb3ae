//! Searches the held locks.

use evermind_protocol::LocksPage;

use super::{Client, encode};
use crate::error::Error;
use crate::response::Response;

/// Selects the locks that [`Client::search_locks`] returns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocksQuery<'a> {
    /// The tenant (lock namespace) of the locks, for an [admin client](Client::admin). `None`
    /// selects the API key's own tenant.
    pub identity: Option<&'a str>,
    /// Only the locks whose keys start with this prefix.
    pub prefix: &'a str,
    /// Only the locks that have each of these words, ignoring case, in their key, or in the owner
    /// or a metadata value of a holder or a waiter. At most 16 words and 512 bytes.
    pub search: Option<&'a str>,
    /// Only the locks that are in their lock delay, or that a released grant still blocks.
    pub closed: bool,
    /// Also returns the [queues](LocksPage::queues), including those of locks without a holder.
    pub waiters: bool,
    /// The [cursor](LocksPage::cursor) of the previous page.
    pub cursor: Option<&'a str>,
    /// The maximum number of locks: 1 to 1000 (default 100).
    pub limit: Option<u32>,
    /// Reads one node's local state, which may lag behind the leader's.
    pub stale: bool,
}

impl Client {
    /// Returns a page of the held locks that match `query`, sorted by key. Only a page without a
    /// cursor is the last: a page of a search can be short or empty.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if a field of `query` is invalid, or the API key lacks access to these
    /// locks.
    pub async fn search_locks(&self, query: &LocksQuery<'_>) -> Result<Response<LocksPage>, Error> {
        let path = match query.identity.map(encode) {
            Some(identity) => format!("/admin/locks/{identity}"),
            None => "/v1/locks".to_owned(),
        };
        let prefix = self.prefix.join(query.prefix);
        let limit = query.limit.map(|limit| limit.to_string());
        let parameters = query_string([
            ("prefix", (!prefix.is_empty()).then_some(&*prefix)),
            ("search", query.search),
            ("closed", query.closed.then_some("true")),
            ("waiters", query.waiters.then_some("true")),
            ("cursor", query.cursor),
            ("limit", limit.as_deref()),
            ("consistency", query.stale.then_some("stale")),
        ]);
        self.read(path + &parameters).await
    }
}

/// Returns `?name=value&…` for the parameters that have a value, or nothing if none has.
pub(super) fn query_string<const N: usize>(parameters: [(&str, Option<&str>); N]) -> String {
    let pairs = parameters.into_iter();
    let pairs = pairs.filter_map(|(name, value)| Some(format!("{name}={}", encode(value?))));
    let pairs: Vec<_> = pairs.collect();
    let mark = if pairs.is_empty() { "" } else { "?" };
    format!("{mark}{}", pairs.join("&"))
}
