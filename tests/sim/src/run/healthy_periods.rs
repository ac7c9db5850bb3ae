//! The periods without faults.

use evermind_checker::health::check_served;
use evermind_checker::history::{History, Moment};
use evermind_checker::{Health, HealthyPeriod, Violation};

use crate::chaos::Chaos;
use crate::world::World;

/// A healthy period begins this long after the last fault.
const QUIET_US: u64 = 2_000_000;

/// The longest round trip without faults, and a step of the simulation.
const TRANSIT_MS: u64 = 4;

/// A fault may have effects this long before it is recorded.
const NOTICED_US: u64 = 5_000;

/// After the last fault, every client must be served within this time.
const SERVICE_TIMEOUT_MS: u64 = 30_000;

/// Records the periods without faults.
#[derive(Debug, Default)]
pub struct HealthyPeriods {
    quiet_us: Option<u64>,
    clear_us: Option<u64>,
    open: Option<HealthyPeriod>,
    ended: Vec<HealthyPeriod>,
    healed_us: Option<u64>,
}

fn moment(us: u64) -> Moment {
    Moment(us * 1_000)
}

impl HealthyPeriods {
    /// Starts or ends a healthy period, according to the current faults.
    pub fn tick(&mut self, world: &World, chaos: &Chaos) {
        let now_us = world.now_us();
        if chaos.harms_clients(world) {
            self.clear_us = None;
        } else {
            self.clear_us.get_or_insert(now_us);
        }
        if !chaos.is_quiet(world) {
            self.quiet_us = None;
            self.end(now_us);
            return;
        }
        let quiet_us = *self.quiet_us.get_or_insert(now_us);
        let clear_us = self.clear_us.unwrap_or(quiet_us);
        if self.open.is_none() && now_us >= quiet_us + QUIET_US && serves(world) {
            self.open = Some(HealthyPeriod {
                quiet: moment(quiet_us),
                clear: moment(clear_us),
                from: moment(now_us),
                until: moment(now_us),
            });
        }
    }

    /// Records that all faults have ended and no more will follow.
    pub fn healed(&mut self, world: &World) {
        self.healed_us = Some(world.now_us());
    }

    /// Ends the current period.
    pub fn end(&mut self, now_us: u64) {
        if let Some(open) = self.open.take() {
            let until = moment(now_us.saturating_sub(NOTICED_US)).max(open.from);
            self.ended.push(HealthyPeriod { until, ..open });
        }
    }

    /// The length of all periods, in microseconds.
    pub fn lasted_us(&self) -> u64 {
        let lasted = |period: &HealthyPeriod| (period.until.0 - period.from.0) / 1_000;
        self.ended.iter().map(lasted).sum()
    }

    /// Returns the periods for the checker, and a violation for each client that never recovered.
    pub fn judge(self, world: &World, history: &History) -> (Health, Vec<Violation>) {
        let unserved = self.healed_us.map(|us| {
            let clients = 1..=world.clients_started();
            check_served(history, clients, moment(us), SERVICE_TIMEOUT_MS)
        });
        let ends_at_once = u64::from(world.apply_budget().expire).div_ceil(12);
        let health = Health::new(self.ended, TRANSIT_MS, ends_at_once);
        (health, unserved.unwrap_or_default())
    }
}

/// Returns `true` if all nodes are ready and agree on the leader.
fn serves(world: &World) -> bool {
    let leader = world.leader().map(|id| world.places[&id].node);
    leader.is_some()
        && world.places.values().all(|place| {
            let seen = place.process.seen();
            let node = seen.node.as_ref();
            node.is_some_and(|node| node.is_ready() && node.leader() == leader)
        })
}
