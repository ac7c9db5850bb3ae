//! Reads the tables of running nodes for the checker: the table in memory, not the one on disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use evermind_checker::history::{LONGEST_LEASE_MS, LockView};
use evermind_checker::log_checker::LiveView;
use evermind_lock::command::LicenceId;
use evermind_lock::names::TenantId;
use evermind_lock::view::PageSize;
use evermind_raft::api::Consistency;
use evermind_raft::node::Node;

use crate::net::HostId;
use crate::node::TENANT;
use crate::world::World;

const CHECK_INTERVAL_US: u64 = 100_000;

/// Delay before rereading the applied index: a snapshot is installed just before it changes.
const CLOSES_US: u64 = 3_000;

/// More than the number of locks.
const PAGE: usize = 1_000;

/// A view whose second index is not known yet.
struct Open {
    at_us: u64,
    process: u64,
    view: LiveView,
}

/// The usage of all licences, once a node has answered.
type Charged = Arc<Mutex<Option<BTreeMap<LicenceId, u64>>>>;

/// Samples the in-memory tables of the running nodes.
#[derive(Default)]
pub struct LiveTables {
    open: Vec<Open>,
    views: Vec<LiveView>,
}

impl LiveTables {
    /// Returns all views collected.
    pub fn into_views(self) -> Vec<LiveView> {
        self.views
    }

    /// Reads the tables if it is time.
    pub fn tick(&mut self, world: &World) {
        let now_us = world.now_us();
        let due = |open: &Open| open.at_us + CLOSES_US <= now_us;
        let (due, open) = std::mem::take(&mut self.open).into_iter().partition(due);
        self.open = open;
        let due: Vec<Open> = due;
        self.views.extend(due.into_iter().filter_map(|mut open| {
            let node = running(world, open.view.node)?;
            // The process may have been replaced in between.
            let same = world.places[&open.view.node].starts == open.process;
            open.view.until = node.applied_index();
            same.then_some(open.view)
        }));
        if now_us.is_multiple_of(CHECK_INTERVAL_US) {
            for id in world.places.keys() {
                let view = running(world, *id).and_then(|node| view(*id, &node));
                let process = world.places[id].starts;
                self.open.extend(view.map(|view| Open {
                    at_us: now_us,
                    process,
                    view,
                }));
            }
        }
    }

    /// Reads the tables of a cluster at rest, and the usage of all licences.
    ///
    /// # Errors
    /// If a node does not answer.
    pub fn at_rest(&mut self, world: &mut World) -> Result<(), String> {
        const ANSWERS_US_MAX: u64 = 5_000_000;
        let queried: Vec<(HostId, Charged)> = world
            .places
            .iter()
            .map(|(id, place)| {
                let charged = Charged::default();
                if let Some(node) = place.process.seen().node.clone() {
                    place.host.spawn(query(node, Arc::clone(&charged)));
                }
                (*id, charged)
            })
            .collect();
        let began_us = world.now_us();
        let answer = |charged: &Charged| {
            let charged = charged.lock().unwrap_or_else(PoisonError::into_inner);
            charged.clone()
        };
        let mut from = BTreeMap::new();
        for id in world.places.keys() {
            let node = running(world, *id);
            from.insert(*id, node.map_or(0, |node| node.applied_index()));
        }
        while queried.iter().any(|(_, charged)| answer(charged).is_none()) {
            if world.now_us() > began_us + ANSWERS_US_MAX {
                return Err("live tables: a node does not return its licences".to_owned());
            }
            world.tick();
            self.tick(world);
        }
        for (id, charged) in queried {
            let shown = running(world, id).and_then(|node| view(id, &node));
            let Some(mut view) = shown else {
                return Err(format!("live tables: node {id} does not return its table"));
            };
            // If an entry was applied in between, the usage may be from before or after it.
            if view.until == from[&id] {
                view.used = answer(&charged);
            }
            self.views.push(view);
        }
        Ok(())
    }
}

async fn query(node: Node, charged: Charged) {
    if node.wait_for(Consistency::Linearizable).await.is_ok() {
        let wall_ms = node.wall_ms();
        let licences = node.read_local(|table| table.licences(None, PAGE, wall_ms));
        let used = licences
            .iter()
            .map(|licence| (licence.id, licence.usage.used));
        *charged.lock().unwrap_or_else(PoisonError::into_inner) = Some(used.collect());
    }
}

/// A node that runs and is not paused.
fn running(world: &World, id: HostId) -> Option<Node> {
    let place = &world.places[&id];
    if place.host.is_paused() {
        return None;
    }
    place.process.seen().node.clone()
}

/// Returns `None` until the node has applied the API key.
fn view(id: HostId, node: &Node) -> Option<LiveView> {
    let tenant = TenantId::new(TENANT).expect("a valid tenant");
    let applied = node.applied_index();
    let table =
        node.read_local(|table| table.check_key(LiveView::FIRST_KEY).map(|()| table.view()));
    let page = (table.ok()?).locks(&tenant, "", None, PageSize::listing(PAGE));
    assert!(page.next_after.is_none(), "more locks than a page holds");
    let held = page.locks.into_iter().map(|lock| {
        let grant = lock.oldest();
        let shown = LockView {
            token: grant.fencing_token,
            expires_in_ms: grant.expires_in_ms.min(LONGEST_LEASE_MS),
            waiting: lock.waiting,
            fifo: grant.fifo,
        };
        (lock.key.as_str().to_owned(), shown)
    });
    Some(LiveView {
        node: id,
        from: applied,
        until: applied,
        caller: LiveView::FIRST_KEY,
        held: held.collect(),
        through: None,
        used: None,
    })
}
