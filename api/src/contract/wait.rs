//! Reads the maximum wait of an acquire: `wait`, or the three retry fields.

use evermind_lock::limits::{SEVERAL_WINDOW_MS_MAX, WINDOW_MS_MAX};
use evermind_protocol::{AcquireRequest, Wait};

use super::problem::Problem;

pub(super) fn read<S, M>(request: &AcquireRequest<S, M>) -> Result<Wait, Problem> {
    let wait = request.wait();
    let is_multi_key = request.keys.is_some();
    if let Some(wait_ms) = request.wait_ms {
        if request.retry_attempts.is_some()
            || request.retry_delay_ms.is_some()
            || request.retry_jitter_ms.is_some()
        {
            return Err(Problem::invalid(
                "`wait` replaces `retryAttempts`, `retryDelay` and `retryJitter`: omit them",
            ));
        }
        check_window("wait", wait_ms, is_multi_key)?;
        return Ok(wait);
    }
    // Check the longest possible wait, so that validity does not depend on the random jitter.
    let window_ms = u64::from(wait.retry_attempts) * (wait.retry_delay_ms + wait.retry_jitter_ms);
    check_window(
        "retryAttempts x (retryDelay + retryJitter)",
        window_ms,
        is_multi_key,
    )?;
    Ok(wait)
}

fn check_window(name: &str, window_ms: u64, is_multi_key: bool) -> Result<(), Problem> {
    let (max_ms, about) = if is_multi_key {
        (
            SEVERAL_WINDOW_MS_MAX,
            "1 min with keys, because such a request reserves free locks while it waits",
        )
    } else {
        (WINDOW_MS_MAX, "10 min")
    };
    if window_ms > max_ms {
        return Err(Problem::invalid(format!(
            "{name} must be at most {max_ms} ms ({about}); it is {window_ms}"
        )));
    }
    Ok(())
}
