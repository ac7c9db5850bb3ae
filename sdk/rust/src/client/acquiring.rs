//! Sends an acquire within the client's limit on waiting calls.

use std::pin::pin;
use std::time::Duration;

use evermind_protocol::{AcquireRequest, Code, Grant, Wait};

use super::{Client, Role, parse};
use crate::acceptance::Acceptance;
use crate::clock::Moment;
use crate::error::Error;
use crate::queued_acquire::QueuedAcquire;
use crate::response::Response;
use crate::telemetry::{AcquireOutcome, Hook, TelemetryEvent};

/// The first interval at which a call without a wait slot tries its lock. The interval doubles, so
/// that many such calls cause little load.
const POLL_FIRST: Duration = Duration::from_millis(250);
/// Caps the polling interval, so that a long wait still finds a free lock.
const POLL_MAX: Duration = Duration::from_secs(30);

impl Client {
    pub(super) async fn send_acquire(
        &self,
        request: &AcquireRequest,
    ) -> Result<Response<Grant>, Error> {
        let keys = request.all_keys();
        let is_pool = request.any_of.is_some();
        let mut report = Report {
            hook: Some(&self.nodes.hook),
            key: keys.first().map_or("", String::as_str),
            began: Moment::now(),
        };
        let mut request = request.clone();
        for key in request
            .key
            .iter_mut()
            .chain(request.keys.iter_mut().flatten())
            .chain(request.any_of.iter_mut().flatten())
        {
            *key = self.prefix.key(key);
        }
        let until = report.began.plus(request.wait().duration_max());
        let releases = self
            .nodes
            .shared
            .pending_releases
            .accepted(request.all_keys());
        let spare = (!releases.is_empty()).then(|| request.clone());
        // On the heap, to keep the future of every caller small.
        let mut grant = Box::pin(self.wait(request, until)).await;
        if let (Some(request), Err(error)) = (spare, &grant)
            && matches!(error.code(), Some(Code::LockHeld | Code::WouldDeadlock))
            && self.may_have_overtaken(&releases, until).await
        {
            let request = request.with_wait(Wait::lasting(until.left()));
            grant = Box::pin(self.wait(request, until)).await;
        }
        let grant = grant.map_err(|error| error.about(keys));
        if is_pool && let Ok(grant) = &grant {
            let member = keys.iter().find(|key| **key == grant.value.config.key);
            report.key = member.map_or(report.key, String::as_str);
        }
        report.finish(
            grant
                .as_ref()
                .map_or_else(AcquireOutcome::Failed, |_| AcquireOutcome::Granted),
        );
        grant
    }

    /// Waits for the client's own accepted releases, within the time limit of the acquire. Returns
    /// `true` if they have ended, and the acquire may have been applied before one of them.
    async fn may_have_overtaken(&self, releases: &[Acceptance], until: Moment) -> bool {
        let all_ended = async {
            let mut any = false;
            for release in releases {
                any |= release.may_be_overtaken().await;
            }
            any
        };
        tokio::select! {
            any = all_ended => any,
            () = tokio::time::sleep(until.plus(self.nodes.timeout).left()) => false,
            () = self.until_closed() => false,
        }
    }

    async fn wait(&self, request: AcquireRequest, until: Moment) -> Result<Response<Grant>, Error> {
        let may_wait = !request.wait().duration_max().is_zero();
        let slot = may_wait.then(|| self.nodes.shared.wait_slots.try_acquire());
        match slot {
            Some(Err(_)) => Box::pin(self.wait_in_client(request, until)).await,
            _ => self.wait_at_node(request, until).await,
        }
    }

    /// Waits for a slot. Polls meanwhile, because all slots may be waiting for other locks.
    async fn wait_in_client(
        &self,
        request: AcquireRequest,
        until: Moment,
    ) -> Result<Response<Grant>, Error> {
        let lasting = |wait| request.clone().with_wait(Wait::lasting(wait));
        let mut slot = pin!(self.nodes.shared.wait_slots.acquire());
        let mut pause = POLL_FIRST;
        loop {
            match self.wait_at_node(lasting(Duration::ZERO), until).await {
                Err(error)
                    if Moment::now() < until
                        && matches!(error.code(), Some(Code::LockHeld | Code::Restoring)) => {}
                outcome => return outcome,
            }
            tokio::select! {
                _slot = &mut slot => return self.wait_at_node(lasting(until.left()), until).await,
                () = tokio::time::sleep(pause.min(until.left())) => pause = POLL_MAX.min(pause * 2),
                () = self.until_closed() => return Err(Error::Closed),
            }
        }
    }

    /// Sends an acquire as it is. The time limit counts from `until`, the end of the caller's wait.
    async fn wait_at_node(
        &self,
        request: AcquireRequest,
        until: Moment,
    ) -> Result<Response<Grant>, Error> {
        let timeout = self.nodes.timeout;
        let pool = request.any_of.clone();
        let (mut queued, spec) = QueuedAcquire::new(request, Moment::now(), timeout);
        if self.role == Role::Candidate {
            queued.set_candidate();
        }
        let reply = self
            .send_until(spec, Some(queued), until.plus(timeout))
            .await?;
        let Some(pool) = pool else {
            return parse(reply);
        };
        let (endpoint, status) = (reply.endpoint.clone(), reply.status);
        let grant = parse::<Grant>(reply)?;
        if pool.contains(&self.prefix.key(&grant.value.config.key)) {
            return Ok(grant);
        }
        let why = "the grant names no member of the pool".to_owned();
        Err(Error::UnexpectedResponse {
            endpoint,
            status,
            why,
        })
    }
}

/// Reports the end of an acquire once, also if the acquire is cancelled.
struct Report<'a> {
    hook: Option<&'a Hook>,
    key: &'a str,
    began: Moment,
}

impl Report<'_> {
    fn finish(&mut self, outcome: AcquireOutcome<'_>) {
        if let Some(hook) = self.hook.take() {
            hook.record(&TelemetryEvent::Acquire {
                key: self.key,
                waited: Moment::now().since(self.began),
                outcome,
            });
        }
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        self.finish(AcquireOutcome::Cancelled);
    }
}
