//! The state that the connections of one listener share.

use std::sync::atomic::AtomicI64;

use evermind_api::{Backend, Gateway};
use evermind_lock::names::TenantId;
use evermind_raft::log_throttle::LogThrottle;
use tokio_util::sync::CancellationToken;

use crate::scripts::Scripts;
use crate::sentinel::Topology;

pub(crate) struct Listener<B> {
    pub(super) gateway: Gateway<B>,
    pub(super) port: u16,
    pub(super) scripts: Scripts,
    /// The last id for `CLIENT ID`.
    pub(super) last_id: AtomicI64,
    /// Limits each warning for each tenant.
    pub(super) warnings: LogThrottle<(TenantId, &'static str)>,
    pub(crate) stopping: CancellationToken,
}

impl<B: Backend> Listener<B> {
    pub(crate) fn new(gateway: Gateway<B>, port: u16) -> Self {
        Self {
            gateway,
            port,
            scripts: Scripts::default(),
            last_id: AtomicI64::new(0),
            warnings: LogThrottle::new(),
            stopping: CancellationToken::new(),
        }
    }

    pub(super) fn topology(&self) -> Topology {
        Topology::of(&self.gateway.cluster(), self.port)
    }
}
