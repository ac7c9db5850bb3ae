//! Polls the cluster status, and reports progress.

use std::collections::BTreeSet;
use std::sync::Once;
use std::time::Duration;

use evermind_client::{Client, Moment};
use evermind_process::exit::Failure;
use evermind_process::say;
use tokio::time::sleep;

use super::reachability;
use super::views::{self, View, query_all};
use crate::cli::client_error::to_failure;

/// The pause between two queries. It is short, because an operator waits for the outcome.
const QUERY_INTERVAL: Duration = Duration::from_millis(250);
/// A wait that ends sooner than this prints no progress.
const QUIET: Duration = Duration::from_secs(1);
const MESSAGES_MAX: usize = 100;

/// Prints each reason for a wait once, on stderr.
pub(super) struct Progress {
    began: Moment,
    said: BTreeSet<String>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self {
            began: Moment::now(),
            said: BTreeSet::new(),
        }
    }

    pub(super) fn report(&mut self, why: &str) {
        // A count at the end, such as the lag, does not make a new reason.
        let reason = why.trim_end_matches(|c: char| c.is_ascii_digit());
        let is_due = Moment::now().since(self.began) >= QUIET && self.said.len() < MESSAGES_MAX;
        if is_due && self.said.insert(reason.to_owned()) {
            say!("evermind: {why}");
        }
    }
}

/// Polls the nodes until `check` succeeds, and prints its errors as progress. `check` also gets the
/// start of the polling. After `timeout`, the inner result is its last error. Fails if the nodes
/// belong to different clusters, or reject the credentials.
pub(super) async fn poll<T, E: AsRef<str>>(
    (client, is_operator): (&Client, bool),
    timeout: Duration,
    check: impl Fn(&[View], Moment) -> Result<T, E>,
) -> Result<Result<T, E>, Failure> {
    // A command may poll several times.
    static UNREACHED: Once = Once::new();
    let mut progress = Progress::new();
    loop {
        let mut views = query_all(client, is_operator).await;
        if let Some(failure) = views::mixed_clusters_error(&views) {
            return Err(failure);
        }
        let is_rejected = |(_, view): &View| view.as_ref().is_err_and(|e| !e.is_temporary());
        if views.iter().all(is_rejected)
            && let Some((_, Err(error))) = views.pop()
        {
            return Err(to_failure(error));
        }
        // A query waits for a node that hangs, so the leader's status may be seconds old by now. A
        // status from before the timeout must not be the last word.
        let asked = views::of_leader(&views).map_or_else(Moment::now, |leader| leader.sent);
        match check(&views, progress.began) {
            Err(why) if asked.since(progress.began) < timeout => {
                progress.report(why.as_ref());
            }
            outcome => {
                if let Some(warning) = reachability::warning(&views) {
                    UNREACHED.call_once(|| say!("warning: {warning}"));
                }
                return Ok(outcome);
            }
        }
        sleep(QUERY_INTERVAL).await;
    }
}
