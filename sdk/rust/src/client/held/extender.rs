//! The request that renews a lock.

use std::time::Duration;

use evermind_protocol::{AcquireRequest, BatchOp, Code, ExtendRequest, Extended, Grant};

use super::renewal::{Renew, Renewed};
use crate::client::{Client, parse};
use crate::clock::{TRUST_MAX, as_ms};
use crate::error::Loss;
use crate::transport::{CallSpec, Reply};

pub(super) struct Extender {
    key: String,
    uuid: String,
    fencing_token: u64,
    /// `None` for a lock without expiry.
    length: Option<Duration>,
}

impl Extender {
    pub(super) fn new(request: &AcquireRequest, grant: &Grant) -> Self {
        Self {
            key: grant.config.key.clone(),
            uuid: request.uuid.clone().unwrap_or_default(),
            fencing_token: grant.fencing_token,
            length: request.lease_ms.map(Duration::from_millis),
        }
    }
}

impl Renew for Extender {
    fn spec(&self, client: &Client) -> CallSpec {
        CallSpec::batchable(BatchOp::Extend).json(&ExtendRequest {
            key: Some(client.prefix.key(&self.key)),
            uuid: self.uuid.clone(),
            fencing_token: Some(self.fencing_token),
            at_least_ms: Some(as_ms(self.length.unwrap_or(TRUST_MAX))),
            ..ExtendRequest::default()
        })
    }

    fn length(&self) -> Duration {
        self.length.unwrap_or(Duration::MAX)
    }

    fn accept(&self, reply: Reply) -> Option<Result<Renewed, Loss>> {
        let extended = match parse::<Extended>(reply) {
            Ok(extended) if extended.value.fencing_token == self.fencing_token => extended,
            Err(error) if error.code() != Some(&Code::SessionNotFound) => {
                return error.to_loss(Some(&self.key)).map(Err);
            }
            _ => return None,
        };
        Some(Ok(Renewed {
            sent: extended.sent,
            deadline: extended.deadline(),
            // An end that is more than 24 h ahead does not determine the deadline.
            is_at_max_hold: extended.value.expires_in_ms < as_ms(self.length().min(TRUST_MAX)),
            prefers_other_node: false,
        }))
    }
}
