//! Decides when the client probes its nodes. Only calls start probes, so an idle client sends none.

use std::time::Duration;

use super::Client;
use crate::clock::Moment;
use crate::transport::SEARCH_INTERVAL;

/// After a failover, a client that is in use returns to its region within this time.
const REGION_INTERVAL: Duration = Duration::from_mins(1);

impl Client {
    pub(super) fn seek_region(&self) {
        let prober = &self.nodes.prober;
        if prober.has_region() && prober.try_start(REGION_INTERVAL) {
            self.probe();
        }
    }

    pub(super) fn seek_leader(&self) {
        let (nodes, now) = (&self.nodes, Moment::now());
        let search = &nodes.transport.leader_search;
        let is_due = search.lock().is_due(now);
        if is_due
            && nodes.route.len() > 1
            && !nodes.has_just_moved_on()
            && nodes.prober.try_start(SEARCH_INTERVAL)
        {
            search.lock().start(now);
            self.probe();
        }
    }

    fn probe(&self) {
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
