//! Limits the commands that a licence has in progress.
//!
//! A command passes several queues: for its turn, for a script thread and for the log. If all commands
//! of thousands of connections entered them, each queue would take seconds, and commands would time
//! out half done. So a quantum first waits here, where it has cost only its parsing, and its
//! connection is not read. The queues behind stay short, for the other licences too.
//!
//! Holders and pollers have separate lanes, so a renewal overtakes the tries of its own licence. Only
//! tries are refused.

#[cfg(test)]
mod tests;

use std::time::Duration;

use evermind_admission::limits::{DISTANT_SCALE, REDIS_COMMANDS};
use evermind_admission::{KeyedSemaphore, Permit, SemaphoreLimit};
use evermind_api::{Backend, Gateway, GatewayClient};
use evermind_lock::command::{KeyId, LicenceId};
use tokio::time::{Instant, timeout};

use super::role::Role;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Holders,
    Pollers,
    /// Pollers beyond their licence's share of the connections. Their tries run only to be refused, so
    /// an API key has one such quantum in progress.
    Surplus,
    /// The quanta whose tries have waited too long. A licence has one of them in the fair queue, where
    /// thousands would delay its admitted commands.
    Refused,
}

/// The commands on keys in one quantum, and their sender.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    payer: (LicenceId, KeyId),
    holder_count: usize,
    try_count: usize,
    /// False if the connection is beyond its licence's share.
    has_share: bool,
    /// True if the node's commits cross regions.
    is_distant: bool,
}

impl Demand {
    /// Returns the demand of commands with these `roles`; `None` unless `client` may hold locks.
    pub(super) fn of<B: Backend>(
        client: &GatewayClient<B>,
        gateway: &Gateway<B>,
        roles: &[Option<Role>],
    ) -> Option<Self> {
        client.check_acquire().ok()?;
        let count = |wanted| roles.iter().filter(|role| **role == Some(wanted)).count();
        Some(Self {
            payer: client.key()?,
            holder_count: count(Role::Holder),
            try_count: count(Role::Poller),
            has_share: client.has_share(),
            is_distant: gateway.is_distant(),
        })
    }
}

/// The place of a quantum in its lanes, until this is dropped.
#[derive(Default)]
pub(super) struct Admission {
    /// True if the tries must be refused without a run.
    pub(super) refuses_tries: bool,
    /// The time for which the tries have waited.
    pub(super) waited: Duration,
    /// The permit of [`Lane::Refused`]. Drop it after the fair queue.
    pub(super) turn: Permit,
    _permits: [Option<[Permit; 2]>; 2],
}

pub(super) struct Lanes {
    /// An API key first waits behind its own work, so that its flood leaves room for the other keys.
    keys: KeyedSemaphore<(KeyId, Lane)>,
    licences: KeyedSemaphore<(LicenceId, Lane)>,
}

impl Lanes {
    pub(super) fn new() -> Self {
        let limit = |commands| SemaphoreLimit {
            capacity: commands * DISTANT_SCALE,
            ..REDIS_COMMANDS
        };
        Self {
            keys: KeyedSemaphore::new(limit(REDIS_COMMANDS.capacity / 2)),
            licences: KeyedSemaphore::new(limit(REDIS_COMMANDS.capacity)),
        }
    }

    /// Waits until a quantum may begin. Dropping the future leaves the queue.
    pub(super) async fn admit(&self, demand: Demand) -> Admission {
        let Demand {
            payer,
            holder_count,
            try_count,
            ..
        } = demand;
        let weight = if demand.is_distant { 1 } else { DISTANT_SCALE };
        let (mut tries, mut holders, mut waited) = (None, None, Duration::ZERO);
        if try_count > 0 {
            let (lane, units) = if demand.has_share {
                (Lane::Pollers, try_count * weight)
            } else {
                (Lane::Surplus, REDIS_COMMANDS.capacity / 2 * DISTANT_SCALE)
            };
            let began = Instant::now();
            tries = timeout(REDIS_COMMANDS.wait_max, self.enter(payer, lane, units))
                .await
                .ok();
            waited = began.elapsed();
        }
        let refuses_tries = try_count > 0 && tries.is_none();
        let mut turn = Permit::default();
        if holder_count > 0 {
            holders = Some(
                self.enter(payer, Lane::Holders, holder_count * weight)
                    .await,
            );
        } else if refuses_tries {
            turn = self
                .licences
                .wait(&(payer.0, Lane::Refused), usize::MAX)
                .await;
        }
        Admission {
            refuses_tries,
            waited,
            turn,
            _permits: [tries, holders],
        }
    }

    async fn enter(
        &self,
        (licence, key): (LicenceId, KeyId),
        lane: Lane,
        units: usize,
    ) -> [Permit; 2] {
        let of_key = self.keys.wait(&(key, lane), units).await;
        [of_key, self.licences.wait(&(licence, lane), units).await]
    }
}
