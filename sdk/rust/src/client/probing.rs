//! Decides when the client probes its nodes. Only calls start probes, so an idle client sends none.

use std::time::Duration;

use super::Client;

/// After a failover, a client that is in use returns to its region within this time.
const REGION_EVERY: Duration = Duration::from_mins(1);
const LEADER_EVERY: Duration = Duration::from_secs(10);
/// A client with fewer lock operations, such as most commands, would gain less than a probe costs.
const FOLLOWER_RESPONSES_MIN: u64 = 10;

impl Client {
    pub(super) fn seek_region(&self) {
        if self.nodes.prober.has_region() {
            self.probe_at_most_every(REGION_EVERY);
        }
    }

    pub(super) fn seek_leader(&self) {
        let nodes = &self.nodes;
        if nodes.transport.follower_responses() >= FOLLOWER_RESPONSES_MIN
            && nodes.route.len() > 1
            && !nodes.has_just_moved_on()
        {
            self.probe_at_most_every(LEADER_EVERY);
        }
    }

    fn probe_at_most_every(&self, interval: Duration) {
        if !self.nodes.prober.try_start(interval) {
            return;
        }
        let (nodes, closed) = (self.nodes.clone(), self.until_closed());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = closed => {}
                () = nodes.prober.run(&nodes.transport, &nodes.route) => {}
            }
        });
    }
}
