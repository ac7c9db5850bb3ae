//! The extends of a lock that renews itself.

use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::{
    AcquireRequest, BatchOp, Code, ExtendRequest, Extended, Grant, StageRequest, StageStep,
};

use super::renewal::{Renew, Renewed};
use super::stage::Stage;
use crate::client::{Client, parse};
use crate::clock::{Moment, TRUST_MAX, as_ms, deadline};
use crate::error::{Error, Loss};
use crate::release_options::ReleaseOptions;
use crate::response::Response;
use crate::transport::{CallSpec, Reply};

#[derive(Clone)]
pub(super) struct Extender {
    key: String,
    uuid: String,
    fencing_token: u64,
    /// The lease that determines the pace of the renewals. `Duration::MAX` without expiry.
    length: Duration,
    /// The lease to which the grant is renewed.
    at_least: Duration,
    /// The longest time for which the holder relies on a response.
    trusted: Duration,
    pub(super) stage: Option<Arc<Stage>>,
}

impl Extender {
    pub(super) fn new(request: &AcquireRequest, grant: &Grant) -> Self {
        let lease = request.lease_ms.map(Duration::from_millis);
        Self {
            key: grant.config.key.clone(),
            uuid: request.uuid.clone().unwrap_or_default(),
            fencing_token: grant.fencing_token,
            length: lease.unwrap_or(Duration::MAX),
            at_least: lease.unwrap_or(TRUST_MAX),
            trusted: Duration::MAX,
            stage: None,
        }
    }

    /// Relies on no response for longer than the lease, although the grant has more time left.
    pub(super) fn within_lease(self) -> Self {
        let trusted = self.length;
        Self { trusted, ..self }
    }

    /// Renews `stage` too, at the pace of its lease `length`.
    pub(super) fn with_stage(self, stage: Stage, length: Duration) -> Self {
        let staged = Self {
            length,
            at_least: self.at_least.max(length.min(TRUST_MAX)),
            stage: Some(Arc::new(stage)),
            ..self
        };
        staged.within_lease()
    }

    pub(super) fn has_stage(&self) -> bool {
        self.stage.as_ref().is_some_and(|it| it.is_confirmed())
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// Returns the deadline on which the holder relies, for a lock that was `guaranteed` at `since`.
    pub(super) fn deadline(&self, since: Moment, guaranteed: Moment) -> Moment {
        guaranteed.min(deadline(since, Duration::ZERO, self.trusted))
    }

    /// Renews the lock, or starts its stage, within the client's time limit.
    pub(super) async fn start(&self, client: &Client) -> Result<Response<Extended>, Error> {
        let stage = self.stage.as_ref().map(|it| it.request(StageStep::Start));
        self.send(client, stage, self.at_least).await
    }

    /// Ends the stage with the outcome in `result`, and renews the grant to `lease`, within the time
    /// limit `until`. Returns the grant's remaining time.
    pub(super) async fn end(
        &self,
        client: &Client,
        lease: Duration,
        result: &ReleaseOptions,
        until: Moment,
    ) -> Result<Duration, Error> {
        // The extend of a stage cannot remove the expiry, so a second extend does that.
        let is_endless = lease == Duration::MAX;
        let at_least = if is_endless { TRUST_MAX } else { lease };
        let limited = client.limited_to(until);
        let stage = self.stage.as_ref().map(|stage| stage.end(result));
        let mut ended = self.send(&limited, stage, at_least).await?.value;
        if is_endless && ended.expires_in_ms > 0 && !ended.no_expiry {
            let limited = client.limited_to(until);
            let renewal = limited.renew(&self.key, &self.uuid, self.fencing_token, lease);
            ended = renewal.await?.value;
        }
        Ok(Duration::from_millis(ended.expires_in_ms))
    }

    async fn send(
        &self,
        client: &Client,
        stage: Option<StageRequest>,
        at_least: Duration,
    ) -> Result<Response<Extended>, Error> {
        // Without a number, the retry of an end would be refused once the next stage has started.
        let is_operation = stage.as_ref().is_some_and(|it| it.step == StageStep::End);
        let send = |stage| {
            let mut spec = self.call(client, stage, at_least);
            spec.is_operation = is_operation;
            client.send(spec)
        };
        let mut reply = send(stage).await?;
        if self.falls_back(&reply) {
            reply = send(None).await?;
        } else if reply.status == 200 {
            self.confirm_stage();
        }
        parse(reply).map_err(|error| error.about(&[&self.key]))
    }

    fn call(&self, client: &Client, stage: Option<StageRequest>, at_least: Duration) -> CallSpec {
        CallSpec::batchable(BatchOp::Extend).json(&ExtendRequest {
            key: Some(client.prefix.key(&self.key)),
            uuid: self.uuid.clone(),
            fencing_token: Some(self.fencing_token),
            at_least_ms: Some(as_ms(at_least).max(1)),
            stage,
            ..ExtendRequest::default()
        })
    }

    fn confirm_stage(&self) {
        if let Some(stage) = &self.stage {
            stage.confirm();
        }
    }
}

impl Renew for Extender {
    fn spec(&self, client: &Client, is_fallback: bool) -> CallSpec {
        let stage = self.stage.as_ref().filter(|_| !is_fallback);
        let stage = stage.map(|stage| stage.request(StageStep::Renew));
        self.call(client, stage, self.at_least)
    }

    fn length(&self) -> Duration {
        self.length
    }

    fn falls_back(&self, reply: &Reply) -> bool {
        (self.stage.as_ref()).is_some_and(|stage| stage.falls_back(reply))
    }

    fn accept(&self, reply: Reply, is_fallback: bool) -> Option<Result<Renewed, Loss>> {
        let extended = match parse::<Extended>(reply) {
            Ok(extended) if extended.value.fencing_token == self.fencing_token => extended,
            Err(error) if error.code() != Some(&Code::SessionNotFound) => {
                return error.to_loss(Some(&self.key)).map(Err);
            }
            _ => return None,
        };
        if !is_fallback {
            self.confirm_stage();
        }
        Some(Ok(Renewed {
            sent: extended.sent,
            deadline: self.deadline(extended.sent, extended.deadline()),
            // An end that is more than 24 h ahead does not determine the deadline.
            is_at_max_hold: extended.value.expires_in_ms < as_ms(self.length.min(TRUST_MAX)),
            prefers_other_node: false,
        }))
    }
}
