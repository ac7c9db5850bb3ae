//! The listeners for clients: HTTP, and Redis if it is configured.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use evermind_api::{App, Gateway};
use evermind_process::exit::Failure;
use evermind_raft::node::{Node, Waiting};
use futures_util::FutureExt as _;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::reload::Reloaded;
use crate::config::{ParseUrl, ServeConfig};
use crate::listener;
use crate::tls::{ClientListener, Credentials};

pub(super) struct Listeners {
    http: ClientListener,
    /// The bound address of the HTTP listener.
    pub(super) bound: SocketAddr,
    redis: Option<Redis>,
}

struct Redis {
    listener: ClientListener,
    bound: SocketAddr,
    advertised_port: u16,
}

impl Listeners {
    /// Binds the ports, so that a conflict fails before the node waits for its cluster.
    pub(super) fn bind(
        config: &ServeConfig,
        credentials: Option<&Arc<Credentials>>,
        parse_url: ParseUrl,
    ) -> Result<Self, Failure> {
        let (http, bound) = listener::for_clients(&config.listen)?;
        let http = ClientListener::http(http, credentials, config.insecure_http)?;
        let redis = config.redis_listen.as_ref().map(listener::for_clients);
        let redis = redis.transpose()?.map(|(listener, redis)| Redis {
            listener: http.redis(listener),
            bound: redis,
            advertised_port: config.advertised_redis_port(bound.port(), redis.port(), parse_url),
        });
        Ok(Self { http, bound, redis })
    }

    /// Serves a node that has not started yet, always with the current admin tokens.
    pub(super) async fn serve_starting(
        &mut self,
        waiting: &Waiting,
        reloads: &mut watch::Receiver<Reloaded>,
    ) -> Infallible {
        loop {
            let admin = reloads.borrow_and_update().admin.clone();
            // Open connections have tasks of their own, and continue.
            tokio::select! {
                () = evermind_api::serve_starting(&mut self.http, waiting.clone(), admin) => {}
                never = close_connections(self.redis.as_mut()) => match never {},
                Ok(()) = reloads.changed() => {}
            }
        }
    }

    /// Serves clients until `shutdown` resolves. Returns one task for each listener.
    pub(super) fn spawn(
        self,
        app: App,
        gateway: Gateway<Node>,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> JoinSet<()> {
        let shutdown = shutdown.shared();
        let mut servers = JoinSet::new();
        if let Some(redis) = self.redis {
            let port = redis.advertised_port;
            tracing::info!(address = %redis.bound, advertised_port = port, "accepting Redis clients");
            let shutdown = shutdown.clone();
            let scripts = evermind_redis::ScriptPool::start(gateway.limits().parallelism);
            servers.spawn(evermind_redis::serve(
                redis.listener,
                gateway,
                scripts,
                port,
                shutdown,
            ));
        }
        servers.spawn(evermind_api::serve(self.http, app, shutdown));
        servers
    }
}

async fn close_connections(redis: Option<&mut Redis>) -> Infallible {
    match redis {
        Some(redis) => evermind_api::close_connections(&mut redis.listener).await,
        None => std::future::pending().await,
    }
}
