//! The wait of a call for a provider's token. See "Tokens" in `docs/reference/clients.md`.

use std::future::poll_fn;
use std::time::Duration;

use super::Call;
use super::attempt::{Attempt, take_finished};
use crate::clock::Moment;
use crate::error::{Error, Problem};
use crate::node::Outcome;
use crate::queued_acquire::QueuedAcquire;
use crate::transport::{REFRESH_PAUSE, Reply};

/// A candidate's call fails after this time without a token, so that its campaign can report the
/// outage before it continues.
const CANDIDATE_WAIT_MAX: Duration = Duration::from_secs(30);

/// Returns the time until which a call with the time limit `limit` waits for a token.
pub(crate) fn token_limit(queued: Option<&QueuedAcquire>, limit: Moment) -> Moment {
    if queued.is_some_and(QueuedAcquire::is_candidate) {
        return limit.min(Moment::now().plus(CANDIDATE_WAIT_MAX));
    }
    limit
}

impl Call<'_> {
    /// Waits for a provider's next token after a 401. Returns the reply for the caller if an earlier
    /// request gets it meanwhile: a wait outlives its token.
    pub(super) async fn refresh_token(
        &mut self,
        outcome: &Outcome,
    ) -> Result<Option<Reply>, Error> {
        let is_due = |reply: &&Reply| reply.received >= self.refresh_from;
        let Some(rejected) = rejection(outcome).filter(is_due) else {
            return Ok(None);
        };
        let nodes = self.nodes;
        let spec = self.spec.clone();
        let limit = token_limit(self.queued.as_ref(), self.limit);
        let mut refreshed = Box::pin(nodes.await_token(&spec, Some(rejected), limit));
        loop {
            let finished = tokio::select! {
                biased;
                refreshed = &mut refreshed => {
                    self.refresh_from = Moment::now().plus(REFRESH_PAUSE);
                    return refreshed.map(|()| None);
                }
                finished = poll_fn(|cx| take_finished(&mut self.in_flight, cx)) => finished,
            };
            let Some((attempt, outcome)) = finished else {
                self.on_heartbeat()?;
                continue;
            };
            if let Some(reply) = rejection(&outcome) {
                // The repetition of the first request replaces this one too.
                self.discount_rejected(&attempt, reply);
            } else if let Some(reply) = self.on_outcome(&attempt, outcome)? {
                return Ok(Some(reply));
            }
        }
    }

    /// Notes that `attempt` got the 401 `reply`.
    pub(super) fn discount_rejected(&mut self, attempt: &Attempt, reply: &Reply) {
        // If the repetition is rejected too, the acquire needs no clean-up.
        if let Some(pinned) = &attempt.ticket.pinned
            && Problem::parse(reply.status, None, &reply.body).is_from_node()
        {
            pinned.mark_rejected();
        }
        self.discount(attempt);
    }
}

fn rejection(outcome: &Outcome) -> Option<&Reply> {
    match outcome {
        Outcome::Sent(Ok(reply @ Reply { status: 401, .. })) => Some(reply),
        _ => None,
    }
}
