//! Idle connections to one node.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::clock::Moment;
use crate::transport::{Call, Connection, Host, Reply, Transport, TransportError};

const IDLE_MAX: usize = 16;
/// An older connection is not reused, because a proxy or a firewall may have dropped it.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// A pool connects only if it has no idle connection, so it never has more connections than it had
/// concurrent requests. The pool of `hyper-util` has no such bound.
pub(super) struct Pool {
    pub(super) transport: Arc<Transport>,
    host: Arc<Host>,
    address_index: usize,
    idle: Mutex<Vec<Idle>>,
}

struct Idle {
    connection: Connection,
    since: Moment,
    process_id: u32,
}

impl Pool {
    pub(super) fn new(transport: &Arc<Transport>, host: &Arc<Host>, address_index: usize) -> Self {
        Self {
            transport: Arc::clone(transport),
            host: Arc::clone(host),
            address_index,
            idle: Mutex::default(),
        }
    }

    /// Returns a connection, and the part of `timeout` that is left for its request.
    pub(super) async fn take(
        &self,
        timeout: Duration,
    ) -> Result<(Connection, Duration), TransportError> {
        while let Some(mut connection) = self.take_idle() {
            if tokio::time::timeout(timeout, connection.is_reusable()).await == Ok(true) {
                return Ok((connection, timeout));
            }
        }
        self.transport
            .connect(&self.host, self.address_index, timeout)
            .await
    }

    /// Sends a call on a connection from [`Pool::take`], and returns the connection to the pool.
    pub(super) async fn send(
        &self,
        mut connection: Connection,
        call: &Call,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        let reply = self.transport.send(&mut connection, call, timeout).await;
        let mut idle = self.idle.lock();
        match reply {
            // The next request connects again, and so finds a new address of the name.
            Err(_) | Ok(Reply { status: 421, .. }) => idle.clear(),
            Ok(_) if idle.len() == IDLE_MAX => {}
            Ok(_) => idle.push(Idle {
                connection,
                since: Moment::now(),
                process_id: std::process::id(),
            }),
        }
        reply
    }

    /// Closes the connections that have been idle since before `moment`.
    pub(super) fn close_idle_before(&self, moment: Moment) {
        self.idle().retain(|idle| idle.since >= moment);
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle();
        if Moment::now().since(idle.last()?.since) > IDLE_TIME_MAX {
            idle.clear();
        }
        idle.pop().map(|idle| idle.connection)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Idle>> {
        let mut idle = self.idle.lock();
        if idle
            .last()
            .is_some_and(|newest| newest.process_id != std::process::id())
        {
            // After a fork, the sockets and their runtime belong to the parent.
            std::mem::forget(std::mem::take(&mut *idle));
        }
        idle
    }
}
