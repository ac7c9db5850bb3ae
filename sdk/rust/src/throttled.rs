//! The nodes that a call skips because of their own `Retry-After`.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Moment;
use crate::node::Node;
use crate::route::Route;

/// Each throttled node, with the end of its delay.
#[derive(Default)]
pub(crate) struct Throttled(Vec<(Arc<Node>, Moment)>);

impl Throttled {
    /// Skips `node` for `delay`. Returns the time until any node of `route` may be tried.
    pub(crate) fn add(&mut self, route: &Route, node: &Arc<Node>, delay: Duration) -> Duration {
        self.0.retain(|(other, _)| !Arc::ptr_eq(other, node));
        self.0.push((Arc::clone(node), Moment::now().plus(delay)));
        let shortest = route.nodes().iter().map(|node| self.delay(node)).min();
        shortest.unwrap_or_default()
    }

    pub(crate) fn allows(&self, node: &Arc<Node>) -> bool {
        self.delay(node).is_zero()
    }

    fn delay(&self, node: &Arc<Node>) -> Duration {
        let entry = self.0.iter().find(|(other, _)| Arc::ptr_eq(other, node));
        entry.map_or(Duration::ZERO, |(_, until)| until.left())
    }
}
