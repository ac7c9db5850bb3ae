//! Time limits that let a response win if it arrived while the client could not run.
//!
//! When a frozen process or an idle runtime resumes, its timers fire before its tasks have read the
//! sockets. An accepted release would then be repeated, and reported as unconfirmed.

use std::time::Duration;

use tokio::time::sleep;

use crate::clock::Moment;

/// The time for reading the responses that arrived during a freeze.
const CATCH_UP: Duration = Duration::from_millis(50);

/// Waits for `limit`. If the limit passes during a freeze, waits for [`CATCH_UP`] after the freeze.
pub(crate) async fn expiry(limit: Duration) {
    let Some(most) = limit.checked_sub(CATCH_UP * 2) else {
        return sleep(limit).await;
    };
    let due = Moment::now().plus(limit);
    sleep(most).await;
    sleep(due.left().max(CATCH_UP)).await;
}

/// Returns the output of `future`, or `None` at the [`expiry`] of `limit`.
pub(crate) async fn within<F: Future + Unpin>(limit: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = expiry(limit) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_limit_does_not_expire_right_after_a_freeze() {
        let freeze = async {
            std::thread::sleep(CATCH_UP * 4);
            Moment::now()
        };
        let ((), resumed) = tokio::join!(biased; expiry(CATCH_UP * 3), freeze);
        assert!(Moment::now().since(resumed) >= CATCH_UP);
    }
}
