//! Extends the lease of a lock by the time that has passed.

use std::time::Duration;

use evermind_protocol::{Code, Grant, LONG_LEASE_MS_MAX};

use super::renewal::{Renew, due_at, renewing};
use crate::client::Client;
use crate::clock::{Moment, TRUST_MAX, as_ms, deadline};
use crate::error::{Error, Loss};
use crate::response::Response;

/// The distance that the remaining lease keeps from the server's limit: 24 h, or 366 days.
const HEADROOM: Duration = Duration::from_mins(1);
/// A lease below this length that is lost at once was probably meant in another unit.
const LENGTH_SHORT: Duration = Duration::from_secs(1);
/// The minimum time that the first extension of a late grant may take.
const FIRST_TIMEOUT_MIN: Duration = Duration::from_secs(2);

pub(super) struct Extender {
    client: Client,
    key: String,
    uuid: String,
    fencing_token: u64,
    length: Duration,
    /// The estimated end of the lease. It determines the next extension, never the deadline.
    expires: Moment,
    /// The earliest end of the lease. Unlike the deadline, it can be more than 24 h ahead.
    earliest_end: Moment,
}

impl Extender {
    pub(super) fn new(
        client: &Client,
        uuid: &str,
        length: Duration,
        grant: &Response<Grant>,
    ) -> Self {
        let expires_in = Duration::from_millis(grant.value.expires_in_ms);
        let waited = Duration::from_millis(grant.value.waited_ms);
        Self {
            client: renewing(client),
            key: grant.value.config.key.clone(),
            uuid: uuid.to_owned(),
            fencing_token: grant.value.fencing_token,
            length,
            expires: grant.received.plus(expires_in),
            earliest_end: deadline(grant.sent, waited, expires_in),
        }
    }

    /// Returns the first deadline of a grant. Extends the grant first if it arrived late, or after
    /// a long wait, until the call's `limit`. Fails with [`Error::Lost`] if the deadline has passed.
    pub(super) async fn confirm(
        &mut self,
        mut deadline: Moment,
        limit: Moment,
    ) -> Result<Moment, Error> {
        let mut reason = "no response in time".to_owned();
        if Moment::now() >= due_at(deadline, self.length) {
            let timeout = self.length.max(FIRST_TIMEOUT_MIN).min(limit.left());
            match tokio::time::timeout(timeout, self.renew(deadline)).await {
                Ok(Ok(extended)) => deadline = extended,
                Ok(Err(error)) => match error.to_loss(Some(&self.key)) {
                    Some(loss) => return Err(self.lost_at_once(loss.code, loss.reason)),
                    None => reason = error.to_string(),
                },
                Err(_) => {}
            }
        }
        if Moment::now() < deadline {
            return Ok(deadline);
        }
        Err(self.lost_at_once(None, reason))
    }

    fn lost_at_once(&self, code: Option<Code>, mut reason: String) -> Error {
        if self.length < LENGTH_SHORT {
            let length_ms = self.length.as_millis();
            reason = format!("{reason}; a lease of {length_ms} ms is too short to be kept");
        }
        self.lost(code, reason)
    }

    fn lost(&self, code: Option<Code>, reason: String) -> Error {
        let key = Some(self.key.clone());
        Loss { key, code, reason }.into()
    }
}

impl Renew for Extender {
    async fn renew(&mut self, current: Moment) -> Result<Moment, Error> {
        self.client.nodes.renewal_deadline = Some(current);
        let extend = |by_ms| self.client.extend(&self.key, &self.uuid, by_ms);
        let began = Moment::now();
        let expected = began.plus(self.length).max(self.expires);
        let mut outcome = extend(extend_by_ms(self.length, self.expires.left())).await;
        if let Err(Error::Refused(problem)) = &outcome
            && let Some(left_ms @ 1..) = problem.max_hold_left_ms
        {
            outcome = extend(left_ms).await;
        }
        // Only the holder gets this refusal, so it confirms a long lease that cannot grow.
        if self.length > TRUST_MAX
            && self.earliest_end.left() > HEADROOM
            && matches!(&outcome, Err(error) if error.code() == Some(&Code::MaxHold))
        {
            return Ok(deadline(began, Duration::ZERO, TRUST_MAX).min(self.earliest_end));
        }
        let extended = outcome?;
        if extended.value.fencing_token != self.fencing_token {
            let reason = "its uuid now holds a later grant".to_owned();
            return Err(self.lost(Some(Code::GrantEnded), reason));
        }
        let expires_in = Duration::from_millis(extended.value.expires_in_ms);
        self.expires = estimate_end(expected, &extended, expires_in);
        self.earliest_end = deadline(extended.sent, Duration::ZERO, expires_in);
        Ok(extended.deadline())
    }
}

/// Returns the end of the lease that is closest to `expected`. A response only bounds the end, and
/// counting from its arrival would shorten the next lease by its delay.
fn estimate_end<T>(expected: Moment, response: &Response<T>, expires_in: Duration) -> Moment {
    expected.clamp(
        response.sent.plus(expires_in),
        response.received.plus(expires_in),
    )
}

/// Returns the ms that bring the lease back to its full length; at least 1, the API's minimum.
fn extend_by_ms(length: Duration, remaining: Duration) -> u64 {
    let limit = if length > TRUST_MAX {
        Duration::from_millis(LONG_LEASE_MS_MAX)
    } else {
        TRUST_MAX
    };
    let full = length.min(limit.saturating_sub(HEADROOM));
    as_ms(full.saturating_sub(remaining)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_late_response_does_not_shorten_the_next_lease() {
        let at = |since_boot_ms| Moment::at_since_boot(ms(since_boot_ms));
        let late = Response {
            value: (),
            body: String::new(),
            sent: at(0),
            received: at(3_000),
        };
        assert_eq!(estimate_end(at(9_000), &late, ms(9_000)), at(9_000));
        // The cluster has added less, or more, than expected.
        assert_eq!(estimate_end(at(9_000), &late, ms(1_000)), at(4_000));
        assert_eq!(estimate_end(at(9_000), &late, ms(20_000)), at(20_000));
    }

    #[test]
    fn a_lease_is_extended_after_a_third_by_the_time_that_has_passed() {
        let start = Moment::now();
        let due = due_at(deadline(start, ms(0), ms(9_000)), ms(9_000));
        assert_eq!(due, start.plus(ms(2_910)));
        assert_eq!(extend_by_ms(ms(9_000), ms(6_000)), 3_000);
        assert_eq!(extend_by_ms(ms(9_000), ms(9_000)), 1);
    }

    #[test]
    fn a_late_grant_is_extended_immediately() {
        let start = Moment::now();
        assert!(due_at(deadline(start, ms(0), ms(2_000)), ms(9_000)) <= start);
        // 1 % of the wait is longer than the lease.
        let waited = ms(600_000);
        assert!(due_at(deadline(start, waited, ms(5_000)), ms(5_000)) < start.plus(waited));
    }

    #[test]
    fn an_extension_adds_at_most_one_lease_and_stays_below_24_hours() {
        assert_eq!(extend_by_ms(ms(9_000), ms(0)), 9_000);
        assert_eq!(extend_by_ms(ms(86_400_000), ms(0)), 86_340_000);
    }

    #[test]
    fn a_long_lease_is_restored_to_its_length_and_stays_below_366_days() {
        assert_eq!(extend_by_ms(ms(1 << 33), ms((1 << 33) - 60_000)), 60_000);
        let year = LONG_LEASE_MS_MAX;
        assert_eq!(extend_by_ms(ms(year), ms(year - 90_000)), 30_000);
    }
}
