//! A response with its timing, from which lease deadlines are computed.

use std::time::Duration;

use evermind_protocol::{Extended, Grant, Session};

use crate::clock::{Moment, TRUST_MAX, deadline};

/// A successful response, and the times at which it was requested and received.
#[derive(Debug, Clone)]
pub struct Response<T> {
    /// The parsed body.
    pub value: T,
    /// The body as the server sent it, apart from the client's key prefix.
    pub body: String,
    /// The time just before the request was sent. After retries, the time of the answered attempt.
    pub sent: Moment,
    /// The time just after the response arrived.
    pub received: Moment,
}

impl<T> Response<T> {
    fn valid_until(&self, waited_ms: u64, expires_in_ms: u64) -> Moment {
        let ms = Duration::from_millis;
        deadline(self.sent, ms(waited_ms), ms(expires_in_ms).min(TRUST_MAX))
    }
}

impl Response<Grant> {
    /// Returns the time until which the lock is guaranteed to be held, at most 24 h ahead. See
    /// [`deadline()`].
    pub fn deadline(&self) -> Moment {
        self.valid_until(self.value.waited_ms, self.value.expires_in_ms)
    }
}

impl Response<Extended> {
    /// Returns the time until which the lock is guaranteed to be held, at most 24 h ahead. See
    /// [`deadline()`].
    pub fn deadline(&self) -> Moment {
        self.valid_until(0, self.value.expires_in_ms)
    }
}

impl Response<Session> {
    /// Returns the time until which the session and its locks are guaranteed to be valid. See
    /// [`deadline()`].
    pub fn deadline(&self) -> Moment {
        self.valid_until(0, self.value.expires_in_ms)
    }
}
