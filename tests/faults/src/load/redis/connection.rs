//! The connection of a Redis client, which moves between nodes and records each command.

use std::time::Duration;

use evermind_checker::history::Moment;
use evermind_checker::history::redis::{RedisCall, RedisOp, RedisReply};
use evermind_harness::http::is_timeout;
use evermind_harness::redis::{self, MASTER_NAME, Reply};

use crate::cluster::Cluster;
use crate::load::Load;

/// Longer than a healthy cluster may take.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::load) enum Route {
    /// Asks each node in turn for the master.
    Sentinel,
    /// Takes each node in turn, as a load balancer does.
    AnyNode,
}

pub(super) struct Connection<'a> {
    cluster: &'a Cluster,
    load: &'a Load,
    name: &'static str,
    route: Route,
    dialled: usize,
    open: Option<Open>,
}

struct Open {
    socket: redis::Connection,
    node: u64,
    connected: Moment,
}

impl<'a> Connection<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        load: &'a Load,
        name: &'static str,
        route: Route,
    ) -> Self {
        Self {
            cluster,
            load,
            name,
            route,
            dialled: 0,
            open: None,
        }
    }

    /// Sends a command once. Returns `None` if it found no node to send it to.
    pub(super) fn call(&mut self, key: &str, op: RedisOp) -> Option<RedisReply> {
        let mut open = self.open.take().or_else(|| self.dial())?;
        let words = op.words(key);
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let invoked = self.load.timeline.now();
        let reply = match open.socket.try_call(&words) {
            Ok(reply) if reply == Reply::ok() => RedisReply::Ok,
            Ok(Reply::Null) => RedisReply::Null,
            Ok(Reply::Integer(number)) => RedisReply::Integer(number),
            Ok(Reply::Error(error)) => RedisReply::Error(error),
            // No command of these clients has such a reply, so the checker reports it.
            Ok(other) => RedisReply::Text(format!("{other:?}")),
            Err(error) if is_timeout(&error) => RedisReply::Disconnected,
            Err(_) => RedisReply::Closed,
        };
        let call = RedisCall {
            client: self.name.to_owned(),
            node: open.node,
            key: key.to_owned(),
            op,
            connected: open.connected,
            invoked,
            returned: self.load.timeline.now(),
            // A client cannot see log indexes. The unique value identifies the entry instead.
            applied: (0, u64::MAX),
            reply: reply.clone(),
        };
        (self.load.recorder).with(|history| history.redis.push(vec![call]));
        if !reply.is_unknown() && !matches!(reply, RedisReply::Error(_)) {
            self.open = Some(open);
        }
        Some(reply)
    }

    pub(super) fn close(&mut self) {
        self.open = None;
    }

    fn dial(&mut self) -> Option<Open> {
        let cluster = self.cluster;
        let log_in =
            |id| redis::Connection::log_in(cluster.redis(id), &cluster.api_key, REPLY_TIMEOUT).ok();
        let ids = cluster.ids();
        self.dialled += 1;
        let mut node = ids[self.dialled % ids.len()];
        if self.route == Route::Sentinel {
            let question = ["SENTINEL", "get-master-addr-by-name", MASTER_NAME];
            let master = log_in(node)?.try_call(&question).ok()?.address()?;
            node = ids.into_iter().find(|id| cluster.redis(*id) == master)?;
        }
        let connected = self.load.timeline.now();
        let mut socket = log_in(node)?;
        let named = socket.try_call(&["CLIENT", "SETNAME", self.name]).ok()?;
        (named == Reply::ok()).then_some(Open {
            socket,
            node,
            connected,
        })
    }
}
