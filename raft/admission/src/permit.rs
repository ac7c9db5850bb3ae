//! The guard that all limiters return.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::ledger::{FairShareKey, Ledger};
use crate::limit::Refusal;

/// Capacity that was taken from a limiter. Dropping the permit returns it.
///
/// `Permit::default()` holds nothing, and stands for work that is not limited.
#[derive(Debug, Default)]
pub struct Permit(pub(crate) Source);

#[derive(Debug, Default)]
pub(crate) enum Source {
    #[default]
    Unlimited,
    FairShare(FairShareUnits),
    Semaphore {
        _units: OwnedSemaphorePermit,
    },
    RoundRobin {
        _running: OwnedSemaphorePermit,
        _first_of_licence: OwnedSemaphorePermit,
    },
}

#[derive(Debug)]
pub(crate) struct FairShareUnits {
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    pub(crate) key: FairShareKey,
    pub(crate) count: usize,
    pub(crate) is_long_lived: bool,
}

struct HeldBytes<T> {
    bytes: T,
    _permit: Permit,
}

impl Permit {
    /// Takes `units` more units from the permit's pool, or fails if they exceed the licence's share.
    /// Does nothing unless the permit is from a [`FairShare`](crate::FairShare).
    pub fn grow(&mut self, units: usize) -> Result<(), Refusal> {
        if let Source::FairShare(own) = &mut self.0 {
            let mut ledger = own.ledger.lock();
            ledger.check(&own.key, units, own.is_long_lived)?;
            ledger.change(&own.key, 0, units, own.is_long_lived);
            own.count += units;
        }
        Ok(())
    }

    /// Replaces an estimate with the real number of `units`, even beyond the licence's share. Does
    /// nothing unless the permit is from a [`FairShare`](crate::FairShare).
    pub fn resize(&mut self, units: usize) {
        if let Source::FairShare(own) = &mut self.0 {
            own.resize(units);
        }
    }

    /// Moves up to `units` units of a [`FairShare`](crate::FairShare) to a new permit.
    #[must_use]
    pub fn split(&mut self, units: usize) -> Self {
        let Source::FairShare(own) = &mut self.0 else {
            return Self::default();
        };
        let count = units.min(own.count);
        own.count -= count;
        Self(Source::FairShare(FairShareUnits {
            ledger: Arc::clone(&own.ledger),
            key: own.key.clone(),
            count,
            is_long_lived: own.is_long_lived,
        }))
    }

    /// Ties the permit to `bytes`, so that it lasts until they are written to the socket.
    pub fn hold(self, bytes: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        Bytes::from_owner(HeldBytes {
            bytes,
            _permit: self,
        })
    }
}

impl FairShareUnits {
    fn resize(&mut self, count: usize) {
        if count != self.count {
            let mut ledger = self.ledger.lock();
            ledger.change(&self.key, self.count, count, self.is_long_lived);
            self.count = count;
        }
    }
}

impl Drop for FairShareUnits {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for HeldBytes<T> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}
