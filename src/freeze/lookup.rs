//! Reads the freezes for other commands.

use std::time::Duration;

use evermind_client::{Client, Freeze, FreezeTarget};
use evermind_process::say;

use crate::cli::progress::NO_RESPONSE_YET;

/// The time limit of an extra read, such as [`covering`]. The command already has its result.
pub(super) const COVERING_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the freezes that cover a key of `target`, for a command that shows them beside its own
/// result. A failure is only a warning.
pub(crate) async fn covering(
    client: &Client,
    tenant: Option<&str>,
    target: FreezeTarget<'_>,
) -> Vec<Freeze> {
    match tokio::time::timeout(COVERING_TIMEOUT, client.freezes(tenant, target)).await {
        Ok(Ok(response)) => return response.value.freezes,
        Ok(Err(error)) => say!("warning: cannot read the freezes: {error}"),
        Err(_) => say!("warning: cannot read the freezes: {NO_RESPONSE_YET}"),
    }
    Vec::new()
}
