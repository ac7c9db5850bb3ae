//! The term must not increase faster than elections can explain.

use super::{ClusterView, Invariant};

/// With pre-vote (section 9.6 of the Raft thesis), a partition does not increase the term. Each
/// election takes at least the shortest election timeout, and there are none some time after the
/// last fault.
#[derive(Default)]
pub(super) struct TermsBounded {
    settled: Option<u64>,
}

/// No fault causes elections this often: a node campaigns at most twice a second.
const ELECTION_US: u64 = 100_000;

/// There are no more elections this long after the last fault.
const SETTLED_AFTER_US: u64 = 15_000_000;

impl Invariant for TermsBounded {
    fn name(&self) -> &'static str {
        "terms are bounded"
    }

    fn check(&mut self, view: &ClusterView) -> Result<(), String> {
        let Some(term) = view.nodes.iter().map(|(_, _, status)| status.term).max() else {
            return Ok(());
        };
        let most = 3 + view.now_us / ELECTION_US;
        if term > most {
            return Err(format!("term {term} after {} us", view.now_us));
        }
        if view.healed_us.is_some_and(|us| us > SETTLED_AFTER_US) {
            let settled = *self.settled.get_or_insert(term);
            if term > settled {
                return Err(format!(
                    "term {settled} became {term} long after the last fault"
                ));
            }
        }
        Ok(())
    }
}
