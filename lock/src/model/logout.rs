//! Logins to the console that were ended before their expiry. A login itself is only a cookie.

use serde::{Deserialize, Serialize};

use crate::collections::{HashKey, ShardKey};
use crate::limits::{LOGOUT_HORIZON_MS, LOGOUTS_PER_GROUP_MAX};

/// The logins that share a list of logouts: a hash of a tenant's id, or zeros for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LoginGroup(pub [u8; 8]);

impl ShardKey for LoginGroup {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([&self.0, &[]])
    }
}

/// A login to the console. Logins are ordered by expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Login {
    /// The expiry, in ms since 1970.
    pub expires_ms: u64,
    /// A random id, which is no secret.
    pub id: [u8; 12],
}

impl Login {
    /// Returns `true` if this login is dated so long after a current one that a clock was wrong.
    fn is_far_ahead_of(self, current: Login) -> bool {
        self.expires_ms.saturating_sub(current.expires_ms) > LOGOUT_HORIZON_MS
    }
}

/// The newest [`LOGOUTS_PER_GROUP_MAX`] ended logins of one group, in ascending order.
///
/// A full list also ends every older login of its group, so an evicted logout stays in effect.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logouts(Vec<Login>);

impl Logouts {
    /// Returns `true` if a login that has not expired was ended.
    pub fn covers(&self, login: Login) -> bool {
        match self.0.binary_search(&login) {
            Ok(_) => true,
            Err(0) => self.0.len() == LOGOUTS_PER_GROUP_MAX && !self.0[0].is_far_ahead_of(login),
            Err(_) => false,
        }
    }

    /// Ends a login that has not expired.
    pub fn insert(&mut self, login: Login) {
        let Err(at) = self.0.binary_search(&login) else {
            return;
        };
        self.0.insert(at, login);
        if self.0.len() > LOGOUTS_PER_GROUP_MAX
            && self.0.pop_if(|last| last.is_far_ahead_of(login)).is_none()
        {
            self.0.remove(0);
        }
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.0.len() <= LOGOUTS_PER_GROUP_MAX && self.0.is_sorted_by(|a, b| a < b)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: u64 = LOGOUTS_PER_GROUP_MAX as u64;

    fn login(expires_ms: u64) -> Login {
        Login {
            expires_ms,
            id: [0; 12],
        }
    }

    #[test]
    fn an_evicted_logout_stays_in_effect() {
        let mut logouts = Logouts::default();
        for ms in 1..3 * MAX {
            logouts.insert(login(ms));
            assert!(logouts.is_valid() && !logouts.covers(login(ms + 1)));
            assert!((1..=ms).all(|ms| logouts.covers(login(ms))));
            assert_eq!(logouts.covers(login(0)), ms >= MAX);
        }
    }

    #[test]
    fn logouts_under_a_wrong_date_lock_nobody_out() {
        let mut logouts = Logouts::default();
        for ms in 0..MAX {
            logouts.insert(login(2 * LOGOUT_HORIZON_MS + ms));
        }
        assert!(!logouts.covers(login(1)));
        logouts.insert(login(1));
        assert!(logouts.covers(login(1)) && !logouts.covers(login(2)));
    }
}
