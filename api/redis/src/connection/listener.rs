//! The state that the connections of one listener share.

use std::sync::atomic::AtomicI64;

use evermind_api::{Backend, Gateway, GatewayClient};
use evermind_lock::names::TenantId;
use evermind_raft::log_throttle::LogThrottle;
use tokio_util::sync::CancellationToken;

use super::lanes::Lanes;
use crate::error::Error;
use crate::scripts::{Script, ScriptPool};
use crate::sentinel::Topology;

pub(crate) struct Listener<B> {
    pub(super) gateway: Gateway<B>,
    pub(super) port: u16,
    pub(super) scripts: ScriptPool,
    pub(super) lanes: Lanes,
    /// The last id for `CLIENT ID`.
    pub(super) last_id: AtomicI64,
    /// Limits each warning for each tenant.
    pub(super) warnings: LogThrottle<(TenantId, &'static str)>,
    pub(crate) stopping: CancellationToken,
}

impl<B: Backend> Listener<B> {
    pub(crate) fn new(gateway: Gateway<B>, scripts: ScriptPool, port: u16) -> Self {
        Self {
            gateway,
            port,
            scripts,
            lanes: Lanes::new(),
            last_id: AtomicI64::new(0),
            warnings: LogThrottle::new(),
            stopping: CancellationToken::new(),
        }
    }

    /// Counts and logs an `error` that ends a script which Redis would have run.
    pub(super) fn report_if_refused(
        &self,
        client: &GatewayClient<B>,
        script: &Script,
        error: &Error,
    ) {
        let Some(tenant) = client.tenant().filter(|_| error.is_refusal()) else {
            return;
        };
        self.gateway.count_refused_script();
        if let Some(times) = self.warnings.due((tenant.clone(), "script")) {
            tracing::warn!(
                %tenant,
                client = %client.address(),
                sha1 = script.name(),
                reply = error.to_string(),
                times,
                "refused a script of a Redis client, which may now be unable to renew or release its lock; logged at most once a minute for each tenant"
            );
        }
    }

    pub(super) fn topology(&self) -> Topology {
        Topology::of(&self.gateway.cluster(), self.port)
    }
}
