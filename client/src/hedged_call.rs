//! Sends a call with retries, failover and hedging until a node answers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use evermind_protocol::Code;

use crate::attempt::{Attempt, FailedAttempt, classify};
use crate::backoff::Backoff;
use crate::clock::Moment;
use crate::connect_error::ConnectError;
use crate::error::{Error, Problem};
use crate::node_pool::NodePool;
use crate::operations::Operation;
use crate::queued_acquire::{QUEUED_MIN, QueuedAcquire};
use crate::transport::{Call, Reply, TransportError};

/// For this long, a call reports a specific error ("no leader") instead of a newer but vaguer error
/// ("connection refused").
const RECENT: Duration = Duration::from_secs(10);
/// A node's failure is not reported once it is this old, because the node may have recovered.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(40);

/// An acquire with no reply after this long is assumed to be waiting in the lock's queue. The other
/// cause of delay, a node without a leader, would have produced an error by then.
const CERTAINLY_QUEUED: Duration = Duration::from_secs(6);

/// The maximum number of open requests of one renewal, if there are fewer endpoints than this.
const RENEWALS_MAX: usize = 5;

type Outcome = Result<Result<Reply, TransportError>, Error>;

struct InFlight<'a> {
    outcome: Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>,
    operation: Option<Arc<Operation>>,
    endpoint: usize,
    sent: Moment,
}

impl InFlight<'_> {
    fn age(&self, now: Moment) -> Duration {
        now.since(self.sent)
    }

    /// Notes that the cluster replied, and so has registered this operation's client id.
    fn answered(&self, reply: &Reply) {
        if let Some(operation) = &self.operation {
            operation.answered(reply.received);
        }
    }
}

/// A call in progress. Dropping it cancels every request in flight.
///
/// If the latest request is slow, the call is also sent to the next endpoint (hedging), and the
/// first usable reply wins. This is safe because all copies of a write have one sequence number:
/// the cluster applies the write once and gives each copy the same response. A call that creates an
/// API key or a licence has no sequence number, and is never hedged.
pub(crate) struct HedgedCall<'a> {
    nodes: &'a NodePool,
    call: Call,
    /// The deadlines for waiting in the lock's queue, if the call is an acquire.
    queued: Option<QueuedAcquire>,
    backoff: Backoff,
    in_flight: Vec<InFlight<'a>>,
    /// The number of requests (retries and hedges) sent with the operation's sequence number.
    tries: u64,
    /// True if the cluster may have applied an earlier attempt and can no longer deduplicate it.
    may_be_applied: bool,
    next_at: Option<Moment>,
    /// The failure to report if all retries fail, with its time and endpoint index.
    failure: Option<(Moment, usize, FailedAttempt)>,
    node_failures: BTreeMap<usize, (Moment, String, Option<ConnectError>)>,
}

impl<'a> HedgedCall<'a> {
    pub(crate) fn new(nodes: &'a NodePool, call: Call, queued: Option<QueuedAcquire>) -> Self {
        Self {
            nodes,
            call,
            queued,
            backoff: Backoff::default(),
            in_flight: Vec::new(),
            tries: 0,
            may_be_applied: false,
            next_at: None,
            failure: None,
            node_failures: BTreeMap::new(),
        }
    }

    pub(crate) async fn reply(mut self) -> Result<Reply, Error> {
        self.begin(self.call.clone())?;
        self.send()?;
        loop {
            let next_at = self.next_at;
            let is_waiting = !self.in_flight.is_empty();
            let (request, outcome) = tokio::select! {
                biased;
                finished = poll_fn(|cx| take_finished(&mut self.in_flight, cx)),
                    if is_waiting => finished,
                () = tokio::time::sleep(next_at.map_or(Duration::ZERO, Moment::left)),
                    if next_at.is_some() => {
                    self.send()?;
                    continue;
                }
                else => return Err(self.give_up()),
            };
            match classify(outcome?, &self.nodes.endpoints()[request.endpoint]) {
                Attempt::Fatal(error) => return Err(error),
                Attempt::Answered(reply) => {
                    self.nodes.prefer(request.endpoint, request.sent);
                    // A success is not read here: it may be a page of a thousand locks.
                    if reply.status == 200 {
                        request.answered(&reply);
                        return Ok(reply);
                    }
                    let problem = Problem::parse(reply.status, None, &reply.body);
                    // Other errors are returned before the cluster registers the client id.
                    if matches!(reply.status, 404 | 409 | 423) && problem.is_from_node() {
                        request.answered(&reply);
                    }
                    if problem.code == Code::LockHeld && self.is_superseded(&request) {
                        // The renewal arrived too late for this request, and has its own outcome.
                        continue;
                    }
                    match self.next_part_of_wait(&problem) {
                        Some(call) => {
                            self.begin(call)?;
                            self.send()?;
                        }
                        None => return Ok(self.result(reply, &problem)),
                    }
                }
                Attempt::Forgotten(problem) => self.on_forgotten(&request, problem)?,
                Attempt::Failed(failure) => {
                    // Otherwise the first extend after a restore would have an unknown outcome.
                    if failure.missed_cluster() && !self.is_superseded(&request) {
                        self.tries = self.tries.saturating_sub(1);
                    }
                    self.on_failure(&request, failure)?;
                }
            }
        }
    }

    fn begin(&mut self, mut call: Call) -> Result<(), Error> {
        if call.is_operation {
            // The previous operation stays unfinished while it has a request in flight. If it is a
            // wait, that request holds the queue position until the new operation has arrived.
            let successor = (self.call.operation.as_deref()).and_then(Operation::successor);
            let operation = successor.map_or_else(|| self.nodes.begin_operation(), Ok)?;
            call.operation = Some(Arc::new(operation));
        }
        self.tries = 0;
        self.call = call;
        Ok(())
    }

    /// Returns `true` if the call has been given a new sequence number since `request` was sent.
    fn is_superseded(&self, request: &InFlight<'_>) -> bool {
        request.operation.as_ref().map(Arc::as_ptr) != self.call.operation.as_ref().map(Arc::as_ptr)
    }

    /// Handles a reply saying that the operation's deduplication record is gone. Retries with a new
    /// sequence number if the operation is safe to apply twice, and fails otherwise.
    fn on_forgotten(&mut self, request: &InFlight<'_>, mut problem: Problem) -> Result<(), Error> {
        let is_expired = problem.code == Code::ClientExpired;
        if let Some(operation) = request.operation.as_ref().filter(|_| is_expired) {
            self.nodes.counters.expire(operation);
        }
        if self.is_superseded(request) {
            return Ok(());
        }
        let may_be_applied = !is_expired || self.tries > 1;
        self.may_be_applied |= may_be_applied;
        // A uuid acquires and releases a lock only once. Only an extension would be applied twice.
        let call = match &mut self.queued {
            Some(queued) => queued.next_call(Moment::now()),
            None if may_be_applied && !self.call.is_release() => {
                problem.code = Code::OutcomeUnknown;
                "outcome_unknown".clone_into(&mut problem.code_text);
                return Err(Error::Refused(Box::new(problem)));
            }
            None => self.call.clone(),
        };
        self.begin(call)?;
        self.on_failure(request, FailedAttempt::refused(problem))
    }

    /// Returns the reply for the caller. If a release fails because the lock is no longer held, and
    /// an earlier attempt may have released it, the error is replaced with success.
    fn result(&self, mut reply: Reply, problem: &Problem) -> Reply {
        let is_gone = matches!(problem.code, Code::LockNotFound | Code::NotOwner);
        if self.may_be_applied && self.call.is_release() && is_gone {
            reply.status = 200;
            reply.body = Bytes::from_static(br#"{"released":true,"message":null}"#);
        }
        reply
    }

    /// Sends the call to the next endpoint, and schedules the next hedged request.
    fn send(&mut self) -> Result<(), Error> {
        let now = Moment::now();
        self.next_at = None;
        if let Some(queued) = &mut self.queued {
            if queued.may_be_silent(now) && is_queued(&self.in_flight, now) {
                self.backoff.reset();
            }
            if let Some(call) = queued.renew(now) {
                self.begin(call)?;
            }
        }
        // If every endpoint already has a request in flight, wait for those requests.
        let Some(endpoint) = self.next_endpoint() else {
            return Ok(());
        };
        let timeout = self.nodes.response_timeout;
        let timeout = (self.queued.as_ref()).map_or(timeout, |queued| queued.timeout(now, timeout));
        self.tries += 1;
        self.call.is_hedge = !self.in_flight.is_empty();
        self.in_flight.push(InFlight {
            outcome: Box::pin(self.nodes.send(endpoint, self.call.clone(), timeout)),
            operation: self.call.operation.clone(),
            endpoint,
            sent: now,
        });
        self.next_at = self.hedge_after(now).map(|delay| now.plus(delay));
        Ok(())
    }

    fn hedge_after(&self, now: Moment) -> Option<Duration> {
        let endpoints = self.nodes.endpoints().len();
        let usual = self.nodes.hedge_after(&self.call);
        match &self.queued {
            Some(queued) if queued.may_be_silent(now) => {
                let relief = queued.replace_after(endpoints);
                let is_only_one = self.in_flight.len() == 1 && endpoints > 1;
                Some(if is_only_one {
                    relief.min(usual)
                } else {
                    relief
                })
            }
            _ if self.call.creates.is_some() || !self.call.may_hedge => None,
            _ => self.next_endpoint().map(|_| usual),
        }
    }

    /// Selects the next endpoint to which this call has no request in flight, or returns `None` if
    /// there is none. A waiting acquire reuses an endpoint instead, because it keeps its queue
    /// position only if it sends a new request before the old request ends. So does a
    /// renewal, because one address may be a proxy that chooses another node for each request.
    fn next_endpoint(&self) -> Option<usize> {
        let is_free = |endpoint| self.in_flight.iter().all(|r| r.endpoint != endpoint);
        self.nodes.route.next(is_free).or_else(|| {
            let may_wait = self.queued.as_ref().is_some_and(QueuedAcquire::may_wait);
            let may_renew =
                self.nodes.hedge_renewal_after.is_some() && self.in_flight.len() < RENEWALS_MAX;
            let latest = self.in_flight.last().filter(|_| may_wait || may_renew)?;
            Some((latest.endpoint + 1) % self.nodes.endpoints().len())
        })
    }

    /// Returns a follow-up acquire if the server's wait for the lock timed out before the caller's
    /// deadline.
    fn next_part_of_wait(&mut self, problem: &Problem) -> Option<Call> {
        match &mut self.queued {
            Some(queued) if problem.status == 423 && problem.code == Code::LockHeld => {
                queued.continue_after_refusal(Moment::now())
            }
            _ => None,
        }
    }

    fn on_failure(
        &mut self,
        request: &InFlight<'_>,
        mut failure: FailedAttempt,
    ) -> Result<(), Error> {
        let now = Moment::now();
        // 1. Never retry if a key or licence may already have been created.
        if let (Some(what), true) = (self.call.creates, failure.is_uncertain) {
            return Err(Error::MaybeCreated {
                what,
                endpoint: self.nodes.endpoints()[request.endpoint].to_string(),
                why: failure.error.cause(),
            });
        }
        // 2. An acquire gets no response while it waits for the lock, so a timeout is no failure.
        let mut failing_since = request.sent;
        if let Some(queued) = (self.queued.as_mut()).filter(|queued| queued.may_be_silent(now)) {
            if failure.timed_out {
                // The request timed out. Usually a newer request has already replaced it.
                if self.in_flight.is_empty() {
                    self.backoff.reset();
                    self.next_at = Some(now);
                }
                return Ok(());
            }
            let age = request.age(now);
            if age >= QUEUED_MIN && failure.was_cut {
                queued.shorten_requests(age);
                self.backoff.reset();
                failing_since = now;
            }
            if is_queued(&self.in_flight, now) {
                self.backoff.reset();
                failing_since = now;
            }
        }
        // 3. Time in the hold-off after a restore counts as waiting, not as failing.
        if failure.error.code() == Some(&Code::Restoring)
            && let Some(queued) = &mut self.queued
            && let Some(pause) = queued.pause_in_hold_off(now, failure.retry_after)
        {
            self.backoff.reset();
            (failing_since, failure.retry_after) = (now, pause);
        }
        // 4. Try the next endpoint after a delay, unless a request is already scheduled for
        //    earlier. A delay that the server requested applies to every endpoint.
        self.nodes.route.avoid(request.endpoint);
        let random = getrandom::u64().map_err(|error| Error::Request(error.to_string()))?;
        let delay = (self.backoff).next_delay(failing_since, now, failure.retry_after, random);
        let retry_at = delay.map(|delay| now.plus(delay));
        self.next_at = match (retry_at, self.next_at) {
            (Some(retry_at), _) if failure.retry_after > Duration::ZERO => Some(retry_at),
            (Some(retry_at), Some(next_at)) => Some(retry_at.min(next_at)),
            (retry_at, _) => retry_at,
        };
        self.remember(now, request.endpoint, failure);
        match retry_at {
            Some(_) => Ok(()),
            None => Err(self.give_up()),
        }
    }

    /// Keeps the most informative recent failure: "no leader" from one node is more useful than
    /// "connection refused" from another.
    fn remember(&mut self, now: Moment, endpoint: usize, failure: FailedAttempt) {
        // A hold-off applies on every node, so earlier failures no longer explain anything.
        if failure.error.code() == Some(&Code::Restoring) {
            self.node_failures.clear();
        }
        // One hint is enough, and the reported failure keeps its own.
        let mut why = failure.error.cause();
        why.truncate(why.find("; hint: ").unwrap_or(why.len()));
        let node_failure = (now, why, failure.error.connect_error());
        self.node_failures.insert(endpoint, node_failure);
        let keeps_older = self.failure.as_ref().is_some_and(|(since, _, older)| {
            older.weight > failure.weight && now.since(*since) < RECENT
        });
        if !keeps_older {
            self.failure = Some((now, endpoint, failure));
        }
        let error = self.failure.as_ref().map(|(_, _, failure)| &failure.error);
        // An unreachable node does not delay an acquire that waits for its lock at another node.
        let is_waiting = !self.in_flight.is_empty()
            && (self.queued.as_ref()).is_some_and(|queued| queued.may_be_silent(now));
        if !is_waiting || matches!(error, Some(Error::Refused(_))) {
            self.nodes.set_last_error(error);
        }
    }

    fn give_up(&mut self) -> Error {
        let Some((_, endpoint, failure)) = self.failure.take() else {
            return Error::Request("no request was sent".to_owned());
        };
        self.node_failures.remove(&endpoint);
        let now = Moment::now();
        let others = self.node_failures.iter();
        let others = others.filter(|(_, (at, ..))| now.since(*at) < FAILURE_AGE_MAX);
        let connect_error = others.clone().filter_map(|(_, (.., error))| *error).min();
        let name = |endpoint: usize| &self.nodes.endpoints()[endpoint];
        let others = others.map(|(endpoint, (_, why, _))| format!("{} ({why})", name(*endpoint)));
        failure
            .error
            .with_others(&others.collect::<Vec<_>>(), connect_error)
    }
}

impl Drop for HedgedCall<'_> {
    /// Settles the operations now, because a batcher may still refer to them.
    fn drop(&mut self) {
        let earlier = self.in_flight.iter().map(|request| &request.operation);
        for operation in earlier.chain([&self.call.operation]).flatten() {
            operation.settle();
        }
    }
}

/// Removes a request that has finished, and returns it with its outcome.
fn take_finished<'a>(
    requests: &mut Vec<InFlight<'a>>,
    cx: &mut Context<'_>,
) -> Poll<(InFlight<'a>, Outcome)> {
    for at in 0..requests.len() {
        if let Poll::Ready(outcome) = requests[at].outcome.as_mut().poll(cx) {
            return Poll::Ready((requests.remove(at), outcome));
        }
    }
    Poll::Pending
}

fn is_queued(requests: &[InFlight<'_>], now: Moment) -> bool {
    requests
        .iter()
        .any(|request| request.age(now) >= CERTAINLY_QUEUED)
}
