//! Finds the nearest node of a region.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::route::Route;
use crate::transport::{Probe, Transport};

/// The interval between latency probes while the client is in use. After a failover the client
/// returns to a nearby node within this time.
const MEASURE_EVERY: Duration = Duration::from_mins(1);
/// The timeout of a latency probe. A node that exceeds it is tried last.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sorts the endpoints in the background: the preferred region first, then by round-trip time.
pub(crate) struct Nearest {
    region: Arc<str>,
    measured: Mutex<Option<Moment>>,
}

impl Nearest {
    pub(crate) fn new(region: &str) -> Self {
        Self {
            region: region.into(),
            measured: Mutex::new(None),
        }
    }

    /// Probes the latency of all nodes in the background, at most once per [`MEASURE_EVERY`].
    pub(crate) fn measure(
        &self,
        transport: &Arc<Transport>,
        endpoints: &[Endpoint],
        route: &Arc<Route>,
    ) {
        let now = Moment::now();
        let mut measured = self.measured.lock();
        if measured.is_some_and(|at| now.since(at) < MEASURE_EVERY) {
            return;
        }
        *measured = Some(now);
        let mut probes = JoinSet::new();
        for endpoint in endpoints {
            let (transport, endpoint) = (Arc::clone(transport), endpoint.clone());
            probes
                .spawn(async move { (transport.probe(&endpoint, PROBE_TIMEOUT).await, endpoint) });
        }
        let (route, region) = (Arc::clone(route), Arc::clone(&self.region));
        tokio::spawn(async move {
            let mut answers = Vec::new();
            while let Some(Ok((probe, endpoint))) = probes.join_next().await {
                answers.extend(probe.map(|probe| (probe, endpoint)));
            }
            sort(&route, &region, answers);
        });
    }
}

fn sort(route: &Route, region: &str, mut answers: Vec<(Probe, Endpoint)>) {
    answers.sort_by_key(|(probe, _)| (probe.region != region, probe.round_trip));
    route.sort_by_key(|endpoint| {
        let rank = answers.iter().position(|(_, other)| other == endpoint);
        rank.unwrap_or(usize::MAX)
    });
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::tls::{Trust, tls_config};

    #[test]
    fn the_own_region_comes_first_then_the_fastest_node() {
        let endpoint = |host: &str| format!("http://{host}").parse::<Endpoint>().unwrap();
        let transport = Transport::new(None, tls_config(Trust::NoAuthority).unwrap());
        let route = Route::new(
            &Arc::new(transport),
            &["down", "far", "slow", "fast"].map(endpoint),
            0,
        );
        let answers = [("far", "us", 1), ("slow", "eu", 9), ("fast", "eu", 3)];
        let answers = answers.map(|(host, region, ms)| {
            let probe = Probe {
                region: region.to_owned(),
                round_trip: Duration::from_millis(ms),
            };
            (probe, endpoint(host))
        });
        sort(&route, "eu", answers.into());
        for host in ["fast", "slow", "far", "down"] {
            let node = route.first();
            assert_eq!(node.endpoint().host(), host);
            route.mark_slow(&node);
        }
    }
}
