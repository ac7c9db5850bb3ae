//! The connection that a request arrived on.

use std::net::IpAddr;
use std::sync::Arc;

use evermind_lock::command::LicenceId;
use evermind_protocol::Code;

use crate::admission::slots::Slot;
use crate::contract::problem::Problem;

/// The connection of a request, attached to every routed request as an extension.
#[derive(Clone)]
pub(crate) struct ClientConnection {
    /// The address of the client, or of a proxy in front of the nodes.
    pub(crate) address: IpAddr,
    pub(crate) is_tls: bool,
    /// The connection's entry in the connection limiter; `None` if there is no limiter.
    pub(crate) slot: Option<Arc<Slot>>,
}

impl ClientConnection {
    /// Marks the request as authenticated, which protects the connection from eviction until the
    /// response. Fails if the connection has already been evicted.
    pub(crate) fn accept_key(&self) -> Result<(), Problem> {
        if self.slot.as_ref().is_none_or(|slot| slot.accept_key()) {
            return Ok(());
        }
        Err(full())
    }

    /// Counts the connection as a client that uses the locks of `licence`.
    pub(crate) fn use_for_locks(&self, licence: LicenceId) {
        if let Some(slot) = &self.slot {
            slot.use_for_locks(licence);
        }
    }

    /// Fails if the node has no room for another client of the request's licence. Each failure
    /// books a retry, so call this once for a request.
    pub(crate) fn check_room(&self) -> Result<(), Problem> {
        let Some(slot) = self.slot.as_ref().filter(|slot| slot.is_surplus()) else {
            return Ok(());
        };
        let detail = "this node has no room for more clients, and keeps its last connections for those that hold locks: retry later, or raise the node's CPU limit or its --max-connections";
        Err(Problem::new(Code::LimitReached, detail).retry_after(slot.book_retry()))
    }
}

/// The error for a connection beyond the connection limit.
pub(crate) fn full() -> Problem {
    let detail = "this node has reached its connection limit: use another node, or retry later";
    Problem::new(Code::NotReady, detail).closing()
}
