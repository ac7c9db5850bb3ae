//! Reads the maximum wait of an acquire: `wait`, or the three retry fields.

use std::time::Duration;

use evermind_lock::limits::{
    RETRY_ATTEMPTS_MAX, RETRY_STEP_MS_MAX, SEVERAL_WINDOW_MS_MAX, WINDOW_MS_MAX,
};
use evermind_protocol::Wait;

use super::fields::Fields;
use super::problem::Problem;

pub(super) const WAIT: &str = "wait";
pub(super) const RETRY_ATTEMPTS: &str = "retryAttempts";
pub(super) const RETRY_DELAY: &str = "retryDelay";
pub(super) const RETRY_JITTER: &str = "retryJitter";

pub(super) fn read<const N: usize>(
    fields: &Fields<'_, N>,
    is_multi_key: bool,
) -> Result<Wait, Problem> {
    let attempts = fields.optional_number(RETRY_ATTEMPTS, 0..=RETRY_ATTEMPTS_MAX.into())?;
    let delay_ms = fields.optional_number(RETRY_DELAY, 0..=RETRY_STEP_MS_MAX)?;
    let jitter_ms = fields.optional_number(RETRY_JITTER, 0..=RETRY_STEP_MS_MAX)?;
    if let Some(wait_ms) = fields.optional_number(WAIT, 0..=WINDOW_MS_MAX)? {
        if attempts.or(delay_ms).or(jitter_ms).is_some() {
            return Err(Problem::invalid(
                "`wait` replaces `retryAttempts`, `retryDelay` and `retryJitter`: omit them",
            ));
        }
        check_window(WAIT, wait_ms, is_multi_key)?;
        return Ok(Wait::lasting(Duration::from_millis(wait_ms)));
    }
    let default = Wait::default();
    let attempts = attempts.unwrap_or(default.retry_attempts.into());
    let wait = Wait {
        retry_attempts: u32::try_from(attempts).expect("retryAttempts is at most 1000"),
        retry_delay_ms: delay_ms.unwrap_or(default.retry_delay_ms),
        retry_jitter_ms: jitter_ms.unwrap_or(default.retry_jitter_ms),
    };
    // Check the longest possible wait, so that validity does not depend on the random jitter.
    let window_ms = attempts * (wait.retry_delay_ms + wait.retry_jitter_ms);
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
