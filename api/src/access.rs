//! Access to the HTTP API, and what its responses disclose.

use std::sync::Arc;

use crate::audit_file::AuditFile;
use crate::contract::admin_tokens::AdminTokens;
use crate::metrics::gauges::Gauges;
use crate::server::cors::Origin;

/// Access beyond that of API keys and licence keys.
#[derive(Default)]
pub struct Access {
    /// Give access to the admin routes. `None` turns them off.
    pub admin: Option<AdminTokens>,
    /// Gets a line for the beginning and the end of each administrative change.
    pub audit_file: Option<Arc<dyn AuditFile>>,
    /// Who can read `/metrics`.
    pub metrics: MetricsAccess,
    /// What `/metrics` says of the surroundings of this node.
    pub gauges: Arc<Gauges>,
    /// The origins whose pages may call from browsers. The admin routes are never open to pages.
    pub origins: Vec<Origin>,
    /// Whether the response to an acquire names a better lease, in the header `Evermind-Advice`.
    pub advises: bool,
}

/// Who can read the metrics. They name no client, lock or licence.
#[derive(Debug, Clone, Default)]
pub enum MetricsAccess {
    /// They are not served.
    #[default]
    Off,
    /// Programs that send their request directly to `localhost` or a loopback address.
    Open,
    /// Everybody who has one of these tokens, which open nothing else.
    Tokens(AdminTokens),
}
