//! A machine that has the configuration and the secret of the nodes, and is not one of them.

use std::time::Duration;

use super::place::Place;
use super::{World, usual_link};
use crate::net::HostId;
use crate::node::{Machine, name};
use crate::trace;

/// The machine of a stranger. Its id is above the ids of the nodes' machines.
pub const STRANGER: HostId = 9;

/// The identity that a stranger claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// The machine whose name it uses.
    pub name: HostId,
    /// The machine whose address it advertises.
    pub address: HostId,
    /// The machine whose disk it has copied; `None` for an empty disk.
    pub disk: Option<HostId>,
}

impl World {
    /// Starts a stranger.
    ///
    /// # Panics
    /// If there is one already.
    pub fn start_stranger(&mut self, claim: Claim) {
        assert!(self.stranger.is_none(), "one stranger in one run");
        trace!(self.trace, "a stranger starts: {claim:?}");
        self.net.add_stranger(STRANGER, &usual_link());
        let mut place = Place::new(&self.rng, STRANGER, Duration::ZERO);
        place.host.tick(self.now_us);
        if let Some(original) = claim.disk {
            place.disk.replace(self.places[&original].disk.copy());
        }
        let machine = Machine {
            name: name(claim.name),
            advertised: claim.address,
            ..self.machine(STRANGER, &place)
        };
        place.host.start(machine.run(place.process.clone()));
        self.stranger = Some(place);
    }
}
