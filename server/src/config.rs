//! The validated configuration of a node. Nothing is opened before it is complete.

mod initial_cluster;
mod listen_address;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::thread::available_parallelism;
use std::time::Duration;

use evermind_api::{AdminTokens, MetricsAccess, Origin, SecretKind, hash};
use evermind_lock::command::{KeyHash, NodeId};
use evermind_lock::member::Role;
use evermind_lock::names::IdentityId;
use evermind_raft::node::JoinConfig;
use evermind_raft::peer::{JoinToken, LEADER_PREFERENCE_DEFAULT, Secret};

use self::initial_cluster::parse_initial_cluster;
pub(crate) use self::listen_address::ListenAddress;
use crate::backup::Schedule;
use crate::settings::rate_limit::RateLimit;
use crate::settings::{LogFormat, Settings, TimingProfile};
use crate::tls;
use evermind_process::exit::Failure;

const LISTEN: &str = "127.0.0.1:7600";
const PEER_LISTEN: &str = "127.0.0.1:7610";
const GLOBAL_PREFIX: &str = "Evermind";
const SECRET_BYTES_MIN: usize = 16;
/// The identity (lock namespace) of the API key given with `--bootstrap-api-key`.
pub const BOOTSTRAP_IDENTITY: &str = "default";
const LOG_LEVEL: &str = "info";

#[allow(clippy::struct_excessive_bools, reason = "independent on/off settings")]
pub(crate) struct ServeConfig {
    /// The value of `--node-id`; `None` with `--join`, because the cluster then assigns the id.
    pub(crate) node_id: Option<NodeId>,
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: ListenAddress,
    pub(crate) peer_listen: ListenAddress,
    /// The peer address advertised to other nodes, as `host:port`.
    pub(crate) advertise_peer: String,
    advertise_http: Option<String>,
    pub(crate) region: String,
    pub(crate) timing: TimingProfile,
    pub(crate) leader_preference: u8,
    pub(crate) replace_dead_after: Option<Duration>,
    pub(crate) auto_level_after: Option<Duration>,
    pub(crate) initial_cluster: BTreeMap<NodeId, String>,
    pub(crate) bootstraps: bool,
    pub(crate) join: Option<JoinConfig>,
    pub(crate) cluster_secret: Option<Secret>,
    pub(crate) tls: Option<tls::Files>,
    pub(crate) insecure_http: bool,
    pub(crate) insecure_peers: bool,
    pub(crate) global_prefix: String,
    pub(crate) bootstrap_key: Option<(KeyHash, IdentityId)>,
    pub(crate) admin_token: Option<AdminTokens>,
    pub(crate) metrics: MetricsAccess,
    pub(crate) audit_log: Option<PathBuf>,
    pub(crate) rate_limit: Option<RateLimit>,
    pub(crate) advises: bool,
    pub(crate) cors_origins: Vec<Origin>,
    pub(crate) backups: Option<Schedule>,
    pub(crate) worker_threads: usize,
    pub(crate) log_format: LogFormat,
    pub(crate) log_level: String,
}

impl ServeConfig {
    pub(crate) fn new(mut settings: Settings) -> Result<Self, Failure> {
        let [
            cluster_secret,
            bootstrap_key,
            admin_token,
            join_token,
            metrics_token,
        ] = settings.read_secrets()?;
        let data_dir = required(
            settings.data_dir,
            "--data-dir",
            "--data-dir /var/lib/evermind",
        )?;
        let cluster_secret = cluster_secret.as_deref().map(parse_secret).transpose()?;
        let tls = tls_files(settings.tls_cert, settings.tls_key, settings.tls_ca)?;
        let insecure_http = settings.insecure_http.unwrap_or_default();
        let insecure_peers = settings.insecure_peers.unwrap_or_default();
        let listen = settings.listen.unwrap_or_else(|| LISTEN.to_owned());
        let peer_listen = (settings.peer_listen).unwrap_or_else(|| PEER_LISTEN.to_owned());
        let Place {
            node_id,
            initial_cluster,
            join,
            advertise_peer,
        } = match &settings.join {
            Some(members) => Place {
                node_id: None,
                initial_cluster: BTreeMap::new(),
                join: Some(join_config(members, join_token, settings.learner)?),
                advertise_peer: joiner_address(settings.advertise_peer, &peer_listen)?,
            },
            None => initial_member(
                settings.node_id,
                settings.initial_cluster,
                settings.advertise_peer,
            )?,
        };
        let listen = ListenAddress::resolve("--listen", listen)?;
        let peer_listen = ListenAddress::resolve("--peer-listen", peer_listen)?;
        for (address, insecure, is_insecure) in [
            (&listen, "--insecure-http", insecure_http),
            (&peer_listen, "--insecure-peers", insecure_peers),
        ] {
            let flag = address.flag;
            if cluster_secret.is_none() && !address.is_loopback() {
                return Err(Failure::usage(format!(
                    "{flag} {address} is reachable from other machines, which requires a cluster secret"
                ))
                .hint("create one with `openssl rand -hex 32 > cluster-secret` and give it to every node with --cluster-secret-file"));
            }
            if tls.is_none() && !is_insecure && !address.is_loopback() {
                return Err(Failure::usage(format!(
                    "{flag} {address} is reachable from other machines, which requires TLS"
                ))
                .hint(format!(
                    "create certificates with `evermind tls init` and set --tls-cert, --tls-key \
                     and --tls-ca; or, on a trusted network, set {insecure}"
                )));
            }
        }
        let metrics = metrics_access(metrics_token.as_deref(), &listen)?;
        Ok(Self {
            node_id,
            data_dir,
            listen,
            peer_listen,
            advertise_peer,
            advertise_http: settings.advertise_http,
            region: checked_region(settings.region)?,
            timing: settings.timing.unwrap_or_default(),
            leader_preference: leader_preference(settings.leader_preference)?,
            replace_dead_after: settings.replace_dead_after.map(|after| after.0),
            auto_level_after: settings.auto_level_after.map(|after| after.0),
            initial_cluster,
            bootstraps: settings.found.unwrap_or_default(),
            join,
            cluster_secret,
            tls,
            insecure_http,
            insecure_peers,
            global_prefix: checked_prefix(settings.global_prefix)?,
            bootstrap_key: bootstrap_key.as_deref().map(hashed_key).transpose()?,
            admin_token: (admin_token.as_deref())
                .map(|text| parse_tokens("admin-token", text))
                .transpose()?,
            metrics,
            audit_log: settings.audit_log,
            rate_limit: settings.rate_limit,
            advises: settings.advise.unwrap_or_default(),
            cors_origins: settings.cors_origin.unwrap_or_default(),
            backups: Schedule::new(
                settings.backup_dir,
                settings.backup_every,
                settings.backup_keep,
            )?,
            worker_threads: worker_threads(settings.worker_threads)?,
            log_format: settings.log_format.unwrap_or_default(),
            log_level: settings.log_level.unwrap_or_else(|| LOG_LEVEL.to_owned()),
        })
    }

    fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the URL advertised to clients. `listen` is the bound address of the HTTP listener.
    pub(crate) fn advertise_http(
        &self,
        listen: SocketAddr,
        parse_url: fn(&str) -> Result<String, String>,
    ) -> Result<String, Failure> {
        match &self.advertise_http {
            Some(url) => parse_url(url).map_err(|error| {
                Failure::usage(format!("--advertise-http: {error}"))
                    .hint("example: --advertise-http http://n1:7600")
            }),
            // Clients cannot connect to 0.0.0.0. The advertised peer host is the best guess.
            None if listen.ip().is_unspecified() => {
                let host = self.advertise_peer.rsplit_once(':');
                let host = host.map_or("", |(host, _)| host);
                Ok(format!("{}://{host}:{}", self.scheme(), listen.port()))
            }
            None => Ok(format!("{}://{listen}", self.scheme())),
        }
    }
}

/// A node's id and peer address, and the cluster that it bootstraps or joins.
struct Place {
    node_id: Option<NodeId>,
    initial_cluster: BTreeMap<NodeId, String>,
    join: Option<JoinConfig>,
    advertise_peer: String,
}

fn initial_member(
    node_id: Option<u64>,
    initial_cluster: Option<String>,
    advertise_peer: Option<String>,
) -> Result<Place, Failure> {
    let node_id = required(node_id, "--node-id", "--node-id 1")?;
    if node_id == 0 {
        return Err(Failure::usage("--node-id starts at 1").hint("example: --node-id 1"));
    }
    let example = "--initial-cluster 1=n1:7610,2=n2:7610,3=n3:7610, the same on every node";
    let initial_cluster = required(initial_cluster, "--initial-cluster", example)?;
    let initial_cluster = parse_initial_cluster(&initial_cluster)?;
    let Some(listed) = initial_cluster.get(&node_id).cloned() else {
        return Err(Failure::usage(format!(
            "--initial-cluster does not list this node, --node-id {node_id}"
        ))
        .hint("list all initial members, including this node"));
    };
    Ok(Place {
        node_id: Some(node_id),
        initial_cluster,
        join: None,
        // A node may change its address: it tells its peers the new one.
        advertise_peer: advertise_peer.unwrap_or(listed),
    })
}

fn join_config(
    members: &[String],
    token: Option<String>,
    learner: Option<bool>,
) -> Result<JoinConfig, Failure> {
    let token = required(token, "--join-token-file", "--join-token-file join-token")?;
    let token: JoinToken = token.parse().map_err(|error| {
        Failure::usage(format!("--join-token: {error}"))
            .hint("create a join token with `evermind cluster token`")
    })?;
    if members.iter().any(|member| !member.contains(':')) {
        return Err(
            Failure::usage("--join expects host:port").hint("example: --join n1:7610,n2:7610")
        );
    }
    Ok(JoinConfig {
        members: members.to_vec(),
        token,
        role: if learner.unwrap_or_default() {
            Role::Learner
        } else {
            Role::Voter
        },
    })
}

fn joiner_address(advertised: Option<String>, peer_listen: &str) -> Result<String, Failure> {
    match advertised {
        Some(address) => Ok(address),
        None if peer_listen.starts_with("0.0.0.0:") || peer_listen.starts_with("[::]:") => Err(
            Failure::usage("--advertise-peer is required with --join").hint(
                "set the address at which the other nodes reach this one: --advertise-peer n4:7610",
            ),
        ),
        None => Ok(peer_listen.to_owned()),
    }
}

fn required<T>(value: Option<T>, flag: &str, example: &str) -> Result<T, Failure> {
    value.ok_or_else(|| {
        Failure::usage(format!("{flag} is required")).hint(format!(
            "example: {example}; to start a local cluster without flags, run `evermind dev`"
        ))
    })
}

/// Parses a cluster secret: one line, or two during a rotation.
fn parse_secret(text: &str) -> Result<Secret, Failure> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    if lines.iter().any(|line| line.len() < SECRET_BYTES_MIN) {
        return Err(
            Failure::usage("--cluster-secret needs at least 16 bytes").hint(
                "create one with `openssl rand -hex 32 > cluster-secret` and use it on every node",
            ),
        );
    }
    match lines[..] {
        [only] => Ok(Secret::new(only.as_bytes())),
        [first, second] => Ok(Secret::new(first.as_bytes()).or(second.as_bytes())),
        _ => Err(Failure::usage("--cluster-secret has more than two lines")
            .hint("put the secret on line 1; during a rotation, put the other accepted secret on line 2")),
    }
}

fn tls_files(
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    authorities: Option<PathBuf>,
) -> Result<Option<tls::Files>, Failure> {
    match (certificate, key, authorities) {
        (None, None, None) => Ok(None),
        (Some(certificate), Some(key), Some(authorities)) => Ok(Some(tls::Files {
            certificate,
            key,
            authorities,
        })),
        _ => Err(
            Failure::usage("--tls-cert, --tls-key and --tls-ca must be set together")
                .hint("set all three; `evermind tls init` creates the files"),
        ),
    }
}

fn checked_region(label: Option<String>) -> Result<String, Failure> {
    let label = label.unwrap_or_default();
    if label.len() <= 64 && label.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(label);
    }
    Err(
        Failure::usage("--region must be at most 64 visible ASCII characters")
            .hint("example: --region yyz"),
    )
}

fn leader_preference(number: Option<u8>) -> Result<u8, Failure> {
    let number = number.unwrap_or(LEADER_PREFERENCE_DEFAULT);
    if number <= 100 {
        return Ok(number);
    }
    Err(Failure::usage("--leader-preference must be 0 to 100")
        .hint("omit it unless some nodes should be preferred as leader"))
}

fn checked_prefix(text: Option<String>) -> Result<String, Failure> {
    let text = text.unwrap_or_else(|| GLOBAL_PREFIX.to_owned());
    if (1..=64).contains(&text.len()) && !text.chars().any(char::is_control) {
        return Ok(text);
    }
    Err(
        Failure::usage("--global-prefix must be 1 to 64 bytes without control characters")
            .hint("example: --global-prefix Evermind"),
    )
}

/// Validates the bootstrap API key, and returns its hash and identity. The key is never stored.
fn hashed_key(key: &str) -> Result<(KeyHash, IdentityId), Failure> {
    let is_visible = key.bytes().all(|byte| byte.is_ascii_graphic());
    let fault = if (16..=256).contains(&key.len()) && is_visible {
        SecretKind::ApiKey
            .fault(key)
            .map(|fault| format!(": {fault}"))
    } else {
        Some(" must be 16 to 256 visible ASCII characters".to_owned())
    };
    if let Some(fault) = fault {
        return Err(Failure::usage(format!("--bootstrap-api-key{fault}"))
            .hint("to create one: printf 'evk_%s\\n' \"$(openssl rand -hex 32)\" > api-key"));
    }
    let identity =
        IdentityId::new(BOOTSTRAP_IDENTITY).expect("BOOTSTRAP_IDENTITY is a valid identity");
    Ok((hash(key.as_bytes()), identity))
}

fn parse_tokens(flag: &str, text: &str) -> Result<AdminTokens, Failure> {
    AdminTokens::parse(text).map_err(|fault| {
        Failure::usage(format!("--{flag}: {fault}")).hint(format!(
            "create one with `openssl rand -hex 32 > {flag}` and use it on every node"
        ))
    })
}

fn metrics_access(token: Option<&str>, listen: &ListenAddress) -> Result<MetricsAccess, Failure> {
    Ok(match token {
        Some(token) => MetricsAccess::Tokens(parse_tokens("metrics-token", token)?),
        None if listen.is_loopback() => MetricsAccess::Open,
        None => MetricsAccess::Off,
    })
}

/// Returns the number of worker threads, 1 to 1024. The default is half the CPU cores, which leaves
/// the rest for disk writes and the kernel; more threads would add cross-thread wake-ups.
fn worker_threads(threads: Option<u16>) -> Result<usize, Failure> {
    match threads {
        Some(threads) if (1..=1024).contains(&threads) => Ok(threads.into()),
        Some(_) => Err(Failure::usage("--worker-threads must be 1 to 1024")
            .hint("omit it to use half the CPU cores")),
        None => Ok((available_parallelism().map_or(1, NonZeroUsize::get) / 2).max(1)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
