//! The Redis listeners of a cluster.

use std::net::SocketAddr;

use super::{TestCluster, named};
use crate::ports::redis_address;
use crate::redis::{Connection, REPLY_TIMEOUT};

impl TestCluster {
    /// Starts three nodes that also listen for Redis clients, and waits until they are ready.
    pub fn start_with_redis(more: &[&str]) -> Self {
        let cluster = Self::prepare_with(more).with_redis();
        cluster.start_and_bootstrap();
        cluster
    }

    /// Turns on the Redis listener of each prepared node.
    #[must_use]
    pub fn with_redis(mut self) -> Self {
        for at in 0..self.nodes.len() {
            let address = self.redis_address(self.nodes[at].id).to_string();
            let arguments = &mut self.nodes[at].arguments;
            arguments.extend(["--redis-listen".into(), address.into()]);
        }
        self
    }

    /// The address of a node's Redis listener.
    pub fn redis_address(&self, id: u64) -> SocketAddr {
        let http = self.node(id).http;
        if self.is_named {
            return SocketAddr::new(http.ip(), named::REDIS_PORT);
        }
        redis_address(http)
    }

    /// Opens a Redis connection with the cluster's first API key, or panics.
    #[track_caller]
    pub fn redis(&self, id: u64) -> Connection {
        self.redis_with(id, &self.api_key)
    }

    /// Opens a Redis connection with `api_key`, or panics.
    #[track_caller]
    pub fn redis_with(&self, id: u64, api_key: &str) -> Connection {
        Connection::log_in(self.redis_address(id), api_key, REPLY_TIMEOUT).unwrap()
    }
}
