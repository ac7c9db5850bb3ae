//! Opens an event stream on any node, however long that takes.

use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::Code;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::attempt::{Attempt, classify};
use crate::backoff::Backoff;
use crate::client::refused;
use crate::clock::Moment;
use crate::error::Error;
use crate::node_pool::NodePool;
use crate::transport::{Call, Download};

/// The longest `Retry-After` that is obeyed, so that a proxy's header cannot suspend a watcher.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);

/// Opens the stream. Returns `None` if no node has the events after the call's cursor.
///
/// After 1 s without a response, the request is also sent to the next endpoint. With a single
/// endpoint it is sent there again, because a proxy may pass it to another node.
pub(super) async fn connect(nodes: &NodePool, call: &Call) -> Result<Option<Download>, Error> {
    let mut requests = JoinSet::new();
    let mut backoff = Backoff::default();
    let mut next_at = Instant::now();
    // The endpoint of the latest request, until that request fails.
    let mut awaited = None;
    // Set by the first `cursor_gone`: the endpoints that may still have the events.
    let mut untried: Option<Vec<usize>> = None;
    loop {
        let finished = tokio::select! {
            biased;
            Some(finished) = requests.join_next() => finished,
            () = sleep_until(next_at) => {
                if let Some(silent) = awaited {
                    nodes.route.avoid(silent);
                }
                let is_untried = |index| untried.as_ref().is_none_or(|all| all.contains(&index));
                let Some(index) = nodes.route.next(is_untried) else {
                    return Ok(None);
                };
                if let Some(untried) = &mut untried {
                    untried.retain(|other| *other != index);
                }
                awaited = Some(index);
                next_at = Instant::now() + nodes.hedge_after(call);
                let transport = Arc::clone(&nodes.transport);
                let call = call.clone();
                let endpoint = nodes.endpoints()[index].clone();
                let timeout = nodes.response_timeout;
                requests.spawn(async move {
                    let sent = Moment::now();
                    (index, sent, transport.download(&endpoint, &call, timeout).await)
                });
                continue;
            }
        };
        let (index, sent, outcome) = finished.map_err(|error| Error::Request(error.to_string()))?;
        let reply = match outcome? {
            Ok(Ok(download)) => {
                nodes.prefer(index, sent);
                return Ok(Some(download));
            }
            Ok(Err(reply)) => Ok(reply),
            Err(error) => Err(error),
        };
        let (error, retry_after) = match classify(reply, &nodes.endpoints()[index]) {
            Attempt::Answered(reply) => (refused(&reply), Duration::ZERO),
            Attempt::Failed(failure) => (failure.error, failure.retry_after),
            Attempt::Forgotten(problem) => return Err(Error::Refused(Box::new(problem))),
            Attempt::Fatal(error) => return Err(error),
        };
        if error.code() == Some(&Code::CursorGone) {
            let untried = untried.get_or_insert_with(|| (0..nodes.endpoints().len()).collect());
            untried.retain(|other| *other != index);
        } else if error.is_temporary() && !is_too_large(&error) {
            nodes.set_last_error(Some(&error));
            nodes.route.avoid(index);
        } else {
            return Err(error);
        }
        // The failure of an earlier request does not change the schedule.
        if awaited.take_if(|latest| *latest == index).is_some() {
            let jitter = backoff.jitter(getrandom::u64().unwrap_or_default());
            next_at = Instant::now() + retry_after.min(RETRY_AFTER_MAX) + jitter;
        }
    }
}

/// Returns `true` if the snapshot exceeds the server's limit, which no retry fixes.
fn is_too_large(error: &Error) -> bool {
    matches!(error, Error::Refused(problem) if problem.is_snapshot_too_large)
}
