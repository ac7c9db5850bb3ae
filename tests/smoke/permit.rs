//! Limits the clusters that run at once, whatever the number of test threads.

use parking_lot::{Condvar, Mutex};

/// On two cores or one slow disk, more clusters make elections time out.
const PERMITS: usize = 2;

static TAKEN: Mutex<usize> = Mutex::new(0);
static RETURNED: Condvar = Condvar::new();

/// The right to run nodes, until it is dropped. A test that starts a node acquires a permit first.
pub(crate) struct Permit;

impl Permit {
    pub(crate) fn acquire() -> Self {
        let mut taken = TAKEN.lock();
        RETURNED.wait_while(&mut taken, |taken| *taken == PERMITS);
        *taken += 1;
        Self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *TAKEN.lock() -= 1;
        RETURNED.notify_one();
    }
}
