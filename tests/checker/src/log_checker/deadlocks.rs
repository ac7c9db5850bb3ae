//! DL: a response of `GET /v1/blockers` or `/v1/deadlocks` matches one state of the reference model
//! between its request and its arrival. It names only real deadlocks, and misses none.

mod edges;
mod graph;

use serde_json::Value;

use self::graph::{Graph, Tickets, is_plain};
use super::broken;
use crate::check::Check;
use crate::committed::Committed;
use crate::history::History;
use crate::history::inspection::{Inspection, Route, elements};
use crate::spec::Party;
use crate::verdict::Verdict;

/// Replays the log again, and compares each response with the states that it may have seen.
pub(super) fn check(history: &History, committed: &Committed, verdict: &mut Verdict) {
    let all = history.inspections.iter();
    let mut open: Vec<&Inspection> = all.filter(|one| one.route != Route::History).collect();
    if open.is_empty() {
        return;
    }
    let mut model = committed.model();
    for entry in committed.iter() {
        let index = entry.at.log_index;
        model.apply(entry.at, entry.command);
        open.retain(|read| {
            if index < read.from {
                return true;
            }
            let graph = Graph::new(&model, &read.tenant, &read.scope);
            match compare(read, &graph) {
                Ok(reached) => reached.iter().for_each(|name| verdict.count_reached(name)),
                Err(_) if index < read.until => return true,
                Err(what) => report(read, &what, verdict),
            }
            false
        });
    }
    for read in open {
        report(read, "the committed log ends before that", verdict);
    }
}

fn report(read: &Inspection, difference: &str, verdict: &mut Verdict) {
    let what = format!(
        "{} matches no state; in the last one, {difference}: {}",
        read.describe(),
        Value::from(read.pages.clone())
    );
    broken(verdict, Check::Deadlocks, what);
}

/// Compares a response with one state. Returns the names of its coverage counters.
fn compare(read: &Inspection, graph: &Graph) -> Result<Vec<&'static str>, String> {
    let body = read.pages.first().ok_or("there is no response")?;
    let named: Vec<&Value> = match read.route {
        Route::Blockers => body.get("deadlock").into_iter().collect(),
        _ => elements(&body["deadlocks"]).iter().collect(),
    };
    // No simulated tenant has enough waits to reach a bound of the search or of the response.
    let is_counted = read.route == Route::Blockers || body["count"] == named.len();
    if body["complete"] != true || !is_counted {
        return Err("the response is incomplete".to_owned());
    }
    let mut found = Found {
        stuck: graph.maybe_stuck(),
        ..Found::default()
    };
    for deadlock in &named {
        let cycle = edges::check_cycle(elements(&deadlock["cycle"]), graph, &read.scope)?;
        found.add(cycle, graph)?;
    }
    if read.route == Route::Blockers {
        edges::check_chain(elements(&body["chain"]), graph, read)?;
        found.check_lock(read, graph, &body["deadlocked"])?;
    } else {
        found.check_tenant(graph)?;
    }
    let is_named = !named.is_empty();
    let counters = [
        ("deadlock named", is_named),
        (
            "deadlock named to a scoped key",
            is_named && !read.scope.is_empty(),
        ),
        (
            "deadlock with a pool",
            found.waits.iter().any(|wait| wait.is_pool),
        ),
        (
            "deadlock with options",
            !found.waits.iter().all(|wait| is_plain(wait)),
        ),
        (
            "waits without a deadlock",
            !is_named && graph.waits.len() > 1,
        ),
    ];
    let reached = counters.into_iter().filter(|(_, is_reached)| *is_reached);
    Ok(reached.map(|(name, _)| name).collect())
}

/// The deadlocks that a response has named.
#[derive(Default)]
struct Found<'a> {
    /// All waits that may be stuck, named or not.
    stuck: Tickets,
    /// The waits of the named cycles.
    waits: Vec<&'a Party>,
    /// The waits of their deadlocks, which may have further cycles.
    deadlocked: Tickets,
}

impl<'a> Found<'a> {
    /// Adds a cycle. Its waits must stay stuck when all outside their component proceed.
    fn add(&mut self, cycle: Vec<&'a Party>, graph: &Graph) -> Result<(), String> {
        let component = graph.stuck(graph.component(cycle[0].number, &self.stuck));
        for wait in cycle {
            if !self.stuck.contains(&wait.number) || !component.contains(&wait.number) {
                return Err(format!("{wait:?} is not deadlocked"));
            }
            if self.waits.iter().any(|other| other.number == wait.number) {
                return Err(format!("{wait:?} is named twice"));
            }
            self.waits.push(wait);
        }
        self.deadlocked.extend(component);
        Ok(())
    }

    /// Returns `true` if a wait is in a named deadlock, or behind one.
    fn explains(&self, ticket: u64, graph: &Graph) -> bool {
        !(graph.reach(ticket, &self.stuck)).is_disjoint(&self.deadlocked)
    }

    /// Every stuck wait must lead to a named deadlock, and every plain cycle must be part of one.
    fn check_tenant(&self, graph: &Graph) -> Result<(), String> {
        let surely = graph.surely_stuck();
        let unexplained = surely.iter().find(|wait| !self.explains(**wait, graph));
        let mut plain = graph.in_plain_cycles(&surely).map(|wait| &wait.number);
        match unexplained.or_else(|| plain.find(|wait| !self.deadlocked.contains(wait))) {
            Some(ticket) => Err(format!("the deadlock of ticket {ticket} is not named")),
            None => Ok(()),
        }
    }

    /// One deadlock must be named if a wait for the lock is stuck, and the lock must be reported as
    /// deadlocked if it is in a plain cycle.
    fn check_lock(&self, read: &Inspection, graph: &Graph, reported: &Value) -> Result<(), String> {
        let is_for_lock = |wait: &&Party| wait.keys.iter().any(|key| read.covers(key.as_str()));
        let is_in_cycle = self.waits.iter().any(is_for_lock);
        if *reported != is_in_cycle {
            return Err("`deadlocked` contradicts the cycle".to_owned());
        }
        let surely = graph.surely_stuck();
        let all = graph.waits.iter().map(|wait| &wait.party);
        let mut own = all.filter(is_for_lock).map(|wait| wait.number);
        let is_right = if self.waits.is_empty() {
            !own.any(|ticket| surely.contains(&ticket))
        } else {
            own.any(|ticket| self.explains(ticket, graph))
        };
        if !is_right || !is_in_cycle && graph.in_plain_cycles(&surely).any(|w| is_for_lock(&w)) {
            return Err(format!("the stuck tickets are {surely:?}"));
        }
        Ok(())
    }
}
