//! Starts the Raft node: finds its address and name, and waits until it belongs to a cluster.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use evermind_api::Gauges;
use evermind_lock::names::NodeName;
use evermind_process::exit::{Failure, NODE_UNFIT};
use evermind_raft::node::{LogKept, Node, NodeConfig, SeedClient, StartError, Waiting};
use evermind_raft::peer::{Connect, Plain, Wrap};
use evermind_storage::disk::{RELIEVE_SHORTAGE, is_shortage};

use super::interfaces;
use super::own_address::Search;
use crate::config::ServeConfig;
use crate::listener;
use crate::settings::peer_address::PeerAddress;
use crate::tls::{Credentials, PeerTls};

/// A node that already answers `/livez`.
pub(super) struct Start<'a> {
    pub(super) config: &'a ServeConfig,
    pub(super) credentials: Option<Arc<Credentials>>,
    pub(super) gauges: &'a Arc<Gauges>,
    pub(super) connector: Arc<dyn Connect>,
    pub(super) parse_url: fn(&str) -> Result<String, String>,
    pub(super) waiting: Waiting,
    /// The address of the HTTP listener.
    pub(super) bound: SocketAddr,
    pub(super) log_kept: LogKept,
    pub(super) connections_max: usize,
    pub(super) lock_connections_max: usize,
}

impl Start<'_> {
    /// Returns the node once it belongs to a cluster, which may take arbitrarily long.
    pub(super) async fn run(self) -> Result<Node, Failure> {
        let config = self.config;
        let place = &config.place;
        let peer_security: Arc<dyn Wrap> = match &self.credentials {
            Some(credentials) => {
                tokio::spawn(Arc::clone(credentials).watch(Arc::clone(self.gauges)));
                Arc::new(PeerTls::new(Arc::clone(credentials), config.insecure_peers))
            }
            None => Arc::new(Plain),
        };
        let seeds: Vec<String> = place.seeds.iter().map(ToString::to_string).collect();
        let advertise_peer = match &place.advertise_peer {
            Some(address) => address.clone(),
            None => self.search(&seeds, &peer_security).await?.to_string(),
        };
        let advertise_http = config.advertise_http(self.bound, &advertise_peer, self.parse_url)?;
        let address = advertise_peer.parse::<PeerAddress>().ok();
        let host = address.as_ref().map(|address| &address.host);
        let name = place.name.as_ref().or(host).cloned().ok_or_else(|| {
            Failure::usage(format!(
                "the host of {advertise_peer} is not a valid node name"
            ))
            .hint("set --name to a DNS name or an IP address")
        })?;
        if let Some(credentials) = &self.credentials {
            let url_host = url_host(&advertise_http);
            let names = [Some(&name), host, url_host.as_ref()].into_iter().flatten();
            credentials.identify(names.map(ToString::to_string).collect())?;
        }
        let mut peer_listen = config.peer_listen.clone();
        if let Some(address) = address {
            peer_listen.set_default_port(address.port);
        }
        let peer_listener = Box::new(listener::bind(&peer_listen)?);
        tracing::info!(
            %name,
            data_dir = %config.data_dir.display(),
            http = %advertise_http,
            peer = %advertise_peer,
            version = env!("CARGO_PKG_VERSION"),
            worker_threads = tokio::runtime::Handle::current().metrics().num_workers(),
            connections_max = self.connections_max,
            lock_connections_max = self.lock_connections_max,
            "starting"
        );
        let node_config = NodeConfig {
            name,
            seeds,
            waiting: self.waiting,
            data_dir: config.data_dir.clone(),
            peer_listener,
            advertise_peer,
            advertise_http,
            region: config.region.clone(),
            leader_preference: config.leader_preference,
            replace_dead_after: config.replace_dead_after,
            auto_upgrade_after: config.auto_upgrade_after,
            cluster_secret: config.cluster_secret.clone(),
            peer_security,
            global_prefix: config.global_prefix.clone(),
            bootstrap_key: config.bootstrap_key.clone(),
            log_kept: self.log_kept,
        };
        let started = Node::start(node_config, self.connector, config.timing).await;
        let node = started.map_err(|error| not_started(&error, &config.data_dir))?;
        let data_dir = config.data_dir.clone();
        tokio::task::spawn_blocking(move || interfaces::record(&data_dir));
        Ok(node)
    }

    async fn search(
        &self,
        seeds: &[String],
        security: &Arc<dyn Wrap>,
    ) -> Result<PeerAddress, Failure> {
        let config = self.config;
        let search = Search::new(config, &*self.connector);
        let client = SeedClient::new(
            config.cluster_secret.clone(),
            Arc::clone(security),
            Arc::clone(&self.connector),
            config.timing,
        );
        let admitted = async || {
            let answers = client.survey(seeds).await;
            let names = answers.into_iter().flat_map(|answer| answer.admitted);
            names
                .collect::<std::collections::BTreeSet<_>>()
                .into_iter()
                .collect()
        };
        search
            .run(admitted, |reason| self.waiting.set_reason(reason))
            .await
    }
}

fn url_host(url: &str) -> Option<NodeName> {
    let authority = url.split('/').nth(2)?;
    Some(authority.parse::<PeerAddress>().ok()?.host)
}

/// Returns advice if `error` means that this process cannot write to `data_dir`, whose data is intact.
fn unwritable_hint(error: &StartError, data_dir: &Path) -> Option<String> {
    let source = error.io_error()?;
    if is_shortage(source) {
        return Some(format!("{RELIEVE_SHORTAGE}. Then start the node again"));
    }
    if source.kind() == ErrorKind::ReadOnlyFilesystem {
        return Some(crate::unwritable::hint(source).to_owned());
    }
    (source.kind() == ErrorKind::PermissionDenied).then(|| {
        let owner = match data_dir.metadata() {
            Ok(metadata) => format!("its owner has the user id {}", metadata.uid()),
            Err(_) => "this user cannot create it".to_owned(),
        };
        format!(
            "{} and everything in it must belong to the user that runs the node ({owner}): change the owner or \
             the user, or choose another --data-dir",
            data_dir.display()
        )
    })
}

fn not_started(error: &StartError, data_dir: &Path) -> Failure {
    let hint = unwritable_hint(error, data_dir).or_else(|| error.hint());
    let hint = hint.unwrap_or_else(|| {
        "fix the error above and start the node again; other nodes are not affected".to_owned()
    });
    let failure = Failure::caused_by("the node cannot start", error).hint(hint);
    if error.needs_operator() {
        return failure.code(NODE_UNFIT);
    }
    failure
}

#[cfg(test)]
mod tests {
    use evermind_storage::data_dir::DataDirError;

    use super::*;

    #[test]
    fn a_directory_of_another_user_exits_with_1_and_names_the_owner() {
        let error = StartError::DataDir(DataDirError::Io {
            path: "/lock".into(),
            source: ErrorKind::PermissionDenied.into(),
        });
        let failure = not_started(&error, Path::new("/"));
        assert_eq!(failure.code, 1);
        let hint = failure.hint.unwrap_or_default();
        assert!(hint.contains("user id") && hint.contains("--data-dir"));
    }
}
