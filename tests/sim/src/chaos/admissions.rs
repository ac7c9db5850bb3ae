//! The operator who runs `evermind cluster add` for each node that waits for it.

use std::path::Path;

use evermind_lock::command::Action;
use evermind_storage::data_dir::SET_ASIDE_DIR;

use crate::disk::DATA_DIR;
use crate::node::name;
use crate::trace;
use crate::world::World;

const POLL_INTERVAL_US: u64 = 250_000;

/// A part of the reason that such a node gives.
pub const NOT_ADMITTED: &str = "has not admitted the name";

#[derive(Default)]
pub(super) struct Admissions {
    /// The number of admissions of nodes that had set their data aside.
    pub(super) readmitted: u64,
}

impl Admissions {
    pub(super) fn tick(&mut self, world: &World) {
        if !world.now_us().is_multiple_of(POLL_INTERVAL_US) {
            return;
        }
        for (id, place) in &world.places {
            if place.waits_because(NOT_ADMITTED) {
                trace!(world.trace, "the operator admits machine {id}");
                let (name, role) = (name(*id), world.joining_role());
                drop(world.decide(Action::AdmitName { name, role }));
                let old = Path::new(DATA_DIR).join(SET_ASIDE_DIR).join("node");
                self.readmitted += u64::from(place.disk.now().files().contains(&old));
            }
        }
    }
}
