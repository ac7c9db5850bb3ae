//! The connections that peers have opened.

use std::collections::BTreeMap;

use evermind_lock::command::NodeId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::peer::purpose::Purpose;

/// The newest inbound connection per peer and purpose. A new connection replaces the previous one.
#[derive(Debug, Default)]
pub(crate) struct AcceptedConnections(Mutex<BTreeMap<(NodeId, Purpose), CancellationToken>>);

impl AcceptedConnections {
    /// Registers a new connection from `node`, and closes its previous connection for `purpose`.
    /// The caller must close the new connection when the returned token is cancelled.
    pub(crate) fn replace(&self, node: NodeId, purpose: Purpose) -> CancellationToken {
        let token = CancellationToken::new();
        // Several nodes without an id may enrol concurrently.
        if purpose != Purpose::Enrol {
            let before = self.0.lock().insert((node, purpose), token.clone());
            if let Some(before) = before {
                before.cancel();
            }
        }
        token
    }

    pub(crate) fn close(&self, node: NodeId) {
        self.0.lock().retain(|(of, _), token| {
            let is_other = *of != node;
            if !is_other {
                token.cancel();
            }
            is_other
        });
    }
}
