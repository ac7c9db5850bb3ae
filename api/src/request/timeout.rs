//! A timeout for work that is usually done at once.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// Returns the output of `work`, or `None` if it takes longer than `limit`. Polls once before it
/// arms a timer: work that is done at once does not read the clock.
///
/// Hot paths pass `pin!(work)`. Each `async fn` that takes a future by value has room for a copy, and that made the
/// future of a release 5.8 KB.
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
