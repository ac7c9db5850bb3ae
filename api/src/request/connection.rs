//! The connection that a request arrived on.

use std::net::IpAddr;
use std::sync::Arc;

use evermind_protocol::Code;

use crate::admission::slots::Slot;
use crate::contract::problem::Problem;

/// An extension of every request for the router.
#[derive(Clone)]
pub(crate) struct ClientConnection {
    /// The address of the client, or of a proxy in front of the nodes.
    pub(crate) address: IpAddr,
    /// `None` if nothing limits connections.
    pub(crate) slot: Option<Arc<Slot>>,
}

impl ClientConnection {
    /// The request has a valid key: its connection stays open until it is answered. Fails if the connection is
    /// already being closed for another.
    pub(crate) fn accept_key(&self) -> Result<(), Problem> {
        if self.slot.as_ref().is_none_or(|slot| slot.accept_key()) {
            return Ok(());
        }
        Err(full())
    }
}

/// The response if there are more connections than slots.
pub(crate) fn full() -> Problem {
    let detail =
        "this node has as many connections as it can serve: use another node, or retry later";
    Problem::new(Code::NotReady, detail).closing()
}
