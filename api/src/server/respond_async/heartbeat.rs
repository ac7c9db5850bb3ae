//! The bytes that tell a waiting client that its node still serves it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use evermind_lock::mutant;
use tokio::time::{Instant, Sleep, sleep};

use crate::server::lifecycle::Lifecycle;

/// The time between two heartbeats. Clients leave a node after 2.5 s of silence.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time between two checks while the node is not current. It is shorter than the interval, so
/// that a change of the leader does not send every waiting client to another node.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The timer for the heartbeats of one waiting acquire.
pub(super) struct Heartbeat {
    node: Arc<dyn Lifecycle>,
    timer: Pin<Box<Sleep>>,
}

impl Heartbeat {
    /// The first heartbeat is due at once, because some proxies hold a head back until its body
    /// begins.
    pub(super) fn new(node: Arc<dyn Lifecycle>) -> Self {
        let timer = Box::pin(sleep(Duration::ZERO));
        Self { node, timer }
    }

    /// Resolves when a heartbeat is due. A node that would not learn of a grant stays silent.
    pub(super) fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        mutant!(WaitIsSilent: return Poll::Pending);
        loop {
            ready!(self.timer.as_mut().poll(cx));
            if self.node.is_current() {
                self.timer.as_mut().reset(Instant::now() + INTERVAL);
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
    }
}
