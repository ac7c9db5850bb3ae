//! The order in which a renewal tries the nodes, and the last response of each node.

use std::sync::Arc;

use evermind_protocol::Code;

use crate::clock::Moment;
use crate::error::Problem;
use crate::node::Node;
use crate::route::Route;
use crate::transport::{Reply, TransportError};

pub(super) const NO_RESPONSE: &str = "no response";

/// The nodes that a renewal has tried.
#[derive(Default)]
pub(super) struct Turns(Vec<Turn>);

pub(super) struct Turn {
    node: Arc<Node>,
    /// The start of the latest attempt at the node.
    pub(super) began: Moment,
    /// The end of the node's `Retry-After`.
    pub(super) not_before: Moment,
    pub(super) last_response: String,
}

impl Turns {
    pub(super) fn get(&self, node: &Arc<Node>) -> Option<&Turn> {
        self.0.iter().find(|turn| Arc::ptr_eq(&turn.node, node))
    }

    /// Returns the turn of `node`, which counts as tried from now on.
    pub(super) fn entry(&mut self, node: &Arc<Node>) -> &mut Turn {
        let known = self.0.iter().position(|turn| Arc::ptr_eq(&turn.node, node));
        let at = known.unwrap_or_else(|| {
            let now = Moment::now();
            self.0.push(Turn {
                node: Arc::clone(node),
                began: now,
                not_before: now,
                last_response: NO_RESPONSE.to_owned(),
            });
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// Returns the best untried node that is ready, or else the least recently tried node. The
    /// route alone would lead back to a node that answers every call but this renewal.
    pub(super) fn next(
        &self,
        route: &Route,
        is_ready: impl Fn(&Arc<Node>) -> bool,
    ) -> Option<Arc<Node>> {
        let untried = route.next(|node| self.get(node).is_none() && is_ready(node));
        untried.or_else(|| {
            let ready = route.nodes().into_iter().filter(is_ready);
            ready.min_by_key(|node| self.get(node).map(|turn| turn.began))
        })
    }

    /// Lists the endpoints that were tried, each with its last response.
    pub(super) fn summary(&self) -> String {
        let line = |turn: &Turn| format!("{}: {}", turn.node.endpoint(), turn.last_response);
        self.0.iter().map(line).collect::<Vec<_>>().join("; ")
    }
}

/// Describes a failed attempt. Omits the body of a proxy, which may repeat the holder's uuid.
pub(super) fn describe(sent: &Result<Reply, TransportError>, node: &Node) -> String {
    let reply = match sent {
        Ok(reply) => reply,
        Err(TransportError::TimedOut) => return NO_RESPONSE.to_owned(),
        Err(error) => return error.at(node.endpoint()).cause(),
    };
    let status = reply.status;
    if status < 300 {
        return format!("HTTP {status} without a confirmation");
    }
    let problem = Problem::parse(status, None, &reply.body);
    if problem.code == Code::Other {
        return format!("HTTP {status}");
    }
    let message = problem.message.split("; hint: ").next().unwrap_or_default();
    format!("HTTP {status}, {message}")
}
