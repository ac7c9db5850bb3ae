//! Access control and other options of the HTTP API.

use std::io;
use std::sync::Arc;

use evermind_raft::peer::Secret;
use futures_util::future::BoxFuture;

use crate::contract::admin_tokens::AdminTokens;
use crate::contract::origin::Origin;
use crate::metrics::gauges::Gauges;
use crate::tokens::SavedKeys;

/// The options of the HTTP API that are fixed at its start. [`crate::App::reload`] sets the others.
#[derive(Default)]
pub struct Access {
    /// The cluster secret, from which the key of the console's cookie is derived.
    pub cluster_secret: Option<Secret>,
    /// The file that receives one line before and one line after each administrative change.
    pub audit_file: Option<Arc<dyn AuditFile>>,
    /// Host-level values for `/metrics`, such as free disk space.
    pub gauges: Arc<Gauges>,
    /// The saved signing keys of token issuers. By default, no keys are saved.
    pub issuer_keys: SavedKeys,
    /// The web origins that may make cross-origin (CORS) requests, except to the admin routes.
    pub origins: Vec<Origin>,
    /// True if responses to acquires recommend a lease in the `Evermind-Advice` header.
    pub advises: bool,
}

/// The access policy for `/metrics`. Metrics identify no client or licence, and no lock except
/// those of [monitored jobs](crate::App::monitor_jobs).
#[derive(Debug, Clone, Default)]
pub enum MetricsAccess {
    /// Metrics are not served.
    #[default]
    Off,
    /// No token is needed, but the `Host` header must be `localhost` or a loopback address, and the
    /// request must not have proxy or `Origin` headers.
    Open,
    /// One of these bearer tokens is required. They give access to no other route.
    Tokens(AdminTokens),
}

/// The audit file, which gets one JSON line before and one after each administrative change.
pub trait AuditFile: Send + Sync + 'static {
    /// Appends a line, and returns once it is synced to disk. Fails if the write or sync fails.
    fn append(&self, line: String) -> BoxFuture<'_, io::Result<()>>;
}
