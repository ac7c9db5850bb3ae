//! Opens an event stream on any node, however long that takes.

use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::Code;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::backoff::Backoff;
use crate::client::refused;
use crate::clock::Moment;
use crate::error::Error;
use crate::node::Node;
use crate::node_pool::NodePool;
use crate::throttled::Throttled;
use crate::transport::{CallSpec, Download, REFRESH_PAUSE, Reply};
use crate::verdict::{Verdict, classify};

/// The longest `Retry-After` that is obeyed, so that a proxy's header cannot suspend a watcher.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);

/// Opens the stream. Returns `None` if no node has the events after the call's cursor.
///
/// After 1 s without a response, the request is also sent to the next endpoint. With a single
/// endpoint it is sent there again, because a proxy may pass it to another node.
pub(super) async fn connect(nodes: &NodePool, spec: &CallSpec) -> Result<Option<Download>, Error> {
    nodes.check_timeout()?;
    let never = Moment::now().plus(Duration::MAX);
    nodes.await_token(spec, None, never).await?;
    let mut refresh_from = Moment::now();
    let mut requests = JoinSet::new();
    let mut backoff = Backoff::default();
    let mut next_at = Instant::now();
    // The node of the latest request, until that request fails.
    let mut awaited: Option<Arc<Node>> = None;
    // Empty until the first `cursor_gone`. From then on, each node is asked only once.
    let mut asked: Vec<Arc<Node>> = Vec::new();
    // The nodes whose last response was not Evermind's.
    let mut foreign: Vec<Arc<Node>> = Vec::new();
    let mut throttled = Throttled::default();
    loop {
        let finished = tokio::select! {
            biased;
            Some(finished) = requests.join_next() => finished,
            () = sleep_until(next_at) => {
                if let Some(silent) = &awaited {
                    nodes.route.mark_slow(silent);
                }
                let is_untried = |node: &_| !asked.iter().any(|other| Arc::ptr_eq(other, node));
                next_at = Instant::now() + nodes.hedge_after(spec, 1);
                let is_eligible = |node: &_| is_untried(node) && throttled.allows(node);
                let Some(node) = nodes.route.next(is_eligible) else {
                    if asked.is_empty() {
                        continue;
                    }
                    return Ok(None);
                };
                if !asked.is_empty() {
                    asked.push(Arc::clone(&node));
                }
                awaited = Some(Arc::clone(&node));
                let transport = Arc::clone(&nodes.transport);
                let spec = spec.clone();
                let timeout = nodes.response_timeout();
                requests.spawn(async move {
                    let sent = Moment::now();
                    let begun = transport.download(&node.host, node.address_index, &spec, timeout);
                    (begun.await, node, sent)
                });
                continue;
            }
        };
        let (outcome, node, sent) = finished.map_err(|error| Error::Request(error.to_string()))?;
        if let Ok(Err(reply @ Reply { status: 401, .. })) = &outcome
            && reply.received >= refresh_from
        {
            nodes.await_token(spec, Some(reply), never).await?;
            refresh_from = Moment::now().plus(REFRESH_PAUSE);
        }
        let reply = match outcome {
            Ok(Ok(download)) => {
                nodes.prefer(&node, sent);
                return Ok(Some(download));
            }
            Ok(Err(reply)) if nodes.transport.has_newer_key(&reply) => {
                asked.retain(|other| !Arc::ptr_eq(other, &node));
                (awaited, next_at) = (None, Instant::now());
                continue;
            }
            Ok(Err(reply)) => Ok(reply),
            Err(error) => Err(error),
        };
        let (error, retry_after) = match classify(reply, node.endpoint()) {
            Verdict::Answered(reply) => (refused(&reply), Duration::ZERO),
            Verdict::Failed(failure) => (failure.error, failure.retry_after),
            Verdict::Forgotten(problem) => return Err(Error::Refused(problem)),
            Verdict::Fatal(error) => (error, Duration::ZERO),
        };
        let mut delay = retry_after.min(RETRY_AFTER_MAX);
        if error.is_proxy_limit() {
            delay = throttled.add(&nodes.route, &node, delay);
        }
        foreign.retain(|other| !Arc::ptr_eq(other, &node));
        foreign.extend(error.is_foreign().then(|| Arc::clone(&node)));
        let has_alternative = error.is_foreign() && foreign.len() < nodes.route.len();
        if error.code() == Some(&Code::CursorGone) {
            asked.push(Arc::clone(&node));
        } else if has_alternative || (error.is_temporary() && !is_too_large(&error)) {
            nodes.set_last_error(Some(&error));
            nodes.route.mark_slow(&node);
        } else {
            return Err(error);
        }
        // The failure of an earlier request does not change the schedule.
        if awaited
            .take_if(|latest| Arc::ptr_eq(latest, &node))
            .is_some()
        {
            let jitter = backoff.next_delay();
            next_at = Instant::now() + delay + jitter;
        }
    }
}

/// Returns `true` if the snapshot exceeds the server's limit, which no retry fixes.
fn is_too_large(error: &Error) -> bool {
    matches!(error, Error::Refused(problem) if problem.is_snapshot_too_large)
}
