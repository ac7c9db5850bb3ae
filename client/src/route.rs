//! The order in which calls try the endpoints.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::transport::Transport;

/// The interval between latency probes while the client is in use. After a failover the client
/// returns to a nearby node within this time.
const MEASURE_EVERY: Duration = Duration::from_mins(1);
/// The timeout of a latency probe. A node that exceeds it is tried last.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The order of the endpoints, and the position at which the next call starts. Clones share both.
#[derive(Clone)]
pub(crate) struct Route(Arc<Mutex<Order>>);

struct Order {
    endpoints: Vec<usize>,
    /// The position in `endpoints` that the next call tries first.
    first: usize,
    /// The time of the last sort by latency, or of the last switch away from a busy node.
    sorted: Option<Moment>,
}

/// The sort key for choosing a node: the preferred region first, then the lowest round-trip time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    is_other_region: bool,
    round_trip: Duration,
}

impl Distance {
    /// The sort key of a node that did not respond to the latency probe. It sorts last.
    const UNKNOWN: Self = Self {
        is_other_region: true,
        round_trip: Duration::MAX,
    };
}

impl Route {
    /// Creates a round-robin order of `endpoints` indices that starts at the index `first`.
    pub(crate) fn new(endpoints: usize, first: usize) -> Self {
        Self(Arc::new(Mutex::new(Order {
            endpoints: (0..endpoints).collect(),
            first,
            sorted: None,
        })))
    }

    /// Returns the first endpoint for which `is_free` is true, in the current round-robin order.
    pub(crate) fn next(&self, is_free: impl Fn(usize) -> bool) -> Option<usize> {
        let order = self.0.lock();
        let (after, from) = order.endpoints.split_at(order.first);
        let mut round = from.iter().chain(after).copied();
        round.find(|endpoint| is_free(*endpoint))
    }

    /// Makes later calls start at `endpoint`, which responded to a request sent at `sent`. Has no
    /// effect if the endpoints were reordered after `sent`.
    pub(crate) fn prefer(&self, endpoint: usize, sent: Moment) {
        let mut order = self.0.lock();
        if order.sorted.is_some_and(|sorted| sent <= sorted) {
            return;
        }
        let at = order.endpoints.iter().position(|other| *other == endpoint);
        order.first = at.unwrap_or(order.first);
    }

    /// Makes later calls start at the next endpoint, if they would start at the failed `endpoint`.
    pub(crate) fn avoid(&self, endpoint: usize) {
        let mut order = self.0.lock();
        if order.endpoints[order.first] == endpoint {
            order.first = (order.first + 1) % order.endpoints.len();
        }
    }

    /// Makes later calls start at the next endpoint. Responses to requests that are already in
    /// flight do not undo the switch.
    pub(crate) fn advance(&self) {
        let mut order = self.0.lock();
        order.first = (order.first + 1) % order.endpoints.len();
        order.sorted = Some(Moment::now());
    }

    fn sort(&self, distances: &[Distance]) {
        let mut order = self.0.lock();
        order.endpoints.sort_by_key(|endpoint| distances[*endpoint]);
        order.first = 0;
        order.sorted = Some(Moment::now());
    }
}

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
        route: &Route,
    ) {
        let now = Moment::now();
        let mut measured = self.measured.lock();
        if measured.is_some_and(|at| now.since(at) < MEASURE_EVERY) {
            return;
        }
        *measured = Some(now);
        let probes: Vec<_> = endpoints
            .iter()
            .map(|endpoint| {
                let (transport, endpoint) = (Arc::clone(transport), endpoint.clone());
                let region = Arc::clone(&self.region);
                tokio::spawn(async move { distance(&transport, &endpoint, &region).await })
            })
            .collect();
        let route = route.clone();
        tokio::spawn(async move {
            let mut distances = Vec::new();
            for probe in probes {
                distances.push(probe.await.unwrap_or(Distance::UNKNOWN));
            }
            route.sort(&distances);
        });
    }
}

async fn distance(transport: &Transport, endpoint: &Endpoint, region: &str) -> Distance {
    if transport.resolve(endpoint).await.is_err() {
        return Distance::UNKNOWN;
    }
    let both = async {
        // The first request may have to open a connection.
        transport.probe(endpoint).await?;
        transport.probe(endpoint).await
    };
    match tokio::time::timeout(PROBE_TIMEOUT, both).await {
        Ok(Some(probe)) => Distance {
            is_other_region: probe.region != region,
            round_trip: probe.round_trip,
        },
        _ => Distance::UNKNOWN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn near(is_other_region: bool, ms: u64) -> Distance {
        Distance {
            is_other_region,
            round_trip: Duration::from_millis(ms),
        }
    }

    /// The whole round, as a call tries it.
    fn round(route: &Route) -> Vec<usize> {
        let mut tried = Vec::new();
        while let Some(next) = route.next(|endpoint| !tried.contains(&endpoint)) {
            tried.push(next);
        }
        tried
    }

    #[test]
    fn a_call_begins_after_the_endpoint_that_failed() {
        let route = Route::new(3, 1);
        assert_eq!(round(&route), [1, 2, 0]);
        route.avoid(1);
        // Another call has seen the same failure.
        route.avoid(1);
        assert_eq!(round(&route), [2, 0, 1]);
        route.avoid(2);
        assert_eq!(round(&route), [0, 1, 2]);
        route.prefer(2, Moment::now());
        assert_eq!(round(&route), [2, 0, 1]);
    }

    #[test]
    fn the_own_region_comes_first_then_the_fastest_node() {
        let route = Route::new(4, 2);
        let before = Moment::now();
        route.sort(&[
            Distance::UNKNOWN,
            near(true, 1),
            near(false, 9),
            near(false, 3),
        ]);
        assert_eq!(round(&route), [3, 2, 1, 0]);
        // The answer to a request that was under way meanwhile.
        route.prefer(1, before);
        assert_eq!(round(&route), [3, 2, 1, 0]);
        route.avoid(3);
        assert_eq!(round(&route), [2, 1, 0, 3]);
    }
}
