//! A timeout for futures that are usually ready at their first poll.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// Returns the output of `work`, or `None` if it takes longer than `limit`. Polls once before
/// starting a timer, so a future that is already ready does not read the clock.
///
/// Hot paths should pass `pin!(work)`. Each `async fn` that takes a future by value stores a copy
/// of it, and such copies once grew the release handler's future to 5.8 KB.
pub(crate) async fn poll_or_timeout<T>(
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    let at_once = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
    match at_once {
        Poll::Ready(done) => Some(done),
        Poll::Pending => tokio::time::timeout(limit, work).await.ok(),
    }
}
