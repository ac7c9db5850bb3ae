//! The validated configuration of a node. Nothing is opened before it is complete.

pub(crate) mod check;
mod listen_address;
mod local_node;
mod place;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use evermind_api::{
    AdminTokens, BOOTSTRAP_TENANT, JOB_PREFIXES_MAX, JobPrefix, MetricsAccess, Origin,
    chosen_key_fault, hash,
};
use evermind_lock::command::KeyHash;
use evermind_lock::names::TenantId;
use evermind_process::exit::Failure;
use evermind_raft::node::Timing;
use evermind_raft::peer::{LEADER_PREFERENCE_DEFAULT, Secret};
use evermind_redis::member_address;

pub(crate) use self::listen_address::ListenAddress;
pub use self::local_node::LocalNode;
use self::place::{Place, default_ip, missing};
use crate::at_least::AtLeast;
use crate::backup::Schedule;
use crate::open_files::CONNECTIONS;
use crate::settings::peer_address::{HTTP_PORT, PEER_PORT, PeerAddress};
use crate::settings::rate_limit::RateLimit;
use crate::settings::{LogFormat, Settings};
use crate::tls::{Files, Issuer, SelfIssued, Source};
use crate::{cpu_limit, tls};

const GLOBAL_PREFIX: &str = "Evermind";
const SECRET_BYTES_MIN: usize = 16;
const LOG_LEVEL: &str = "info";

/// Validates and normalises a URL the way that clients parse it.
pub(crate) type ParseUrl = fn(&str) -> Result<String, String>;

#[allow(clippy::struct_excessive_bools, reason = "independent on/off settings")]
pub(crate) struct ServeConfig {
    pub(crate) place: Place,
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: ListenAddress,
    pub(crate) redis_listen: Option<ListenAddress>,
    pub(crate) peer_listen: ListenAddress,
    advertise_http: Option<String>,
    pub(crate) region: String,
    pub(crate) timing: Timing,
    pub(crate) leader_preference: u8,
    pub(crate) replace_dead_after: Option<Duration>,
    pub(crate) auto_upgrade_after: Option<Duration>,
    pub(crate) cluster_secret: Option<Secret>,
    pub(crate) tls: Option<tls::Source>,
    pub(crate) insecure_http: bool,
    pub(crate) insecure_peers: bool,
    pub(crate) global_prefix: String,
    pub(crate) bootstrap_key: Option<(KeyHash, TenantId)>,
    pub(crate) admin_token: Option<AdminTokens>,
    pub(crate) metrics: MetricsAccess,
    pub(crate) job_prefixes: Vec<JobPrefix>,
    pub(crate) audit_log: Option<PathBuf>,
    pub(crate) rate_limit: Option<RateLimit>,
    pub(crate) advises: bool,
    pub(crate) cors_origins: Vec<Origin>,
    pub(crate) backups: Option<Schedule>,
    pub(crate) worker_threads: usize,
    /// `None` follows the limit on open files.
    pub(crate) connections_max: Option<usize>,
    pub(crate) log_format: LogFormat,
    pub(crate) log_level: String,
}

impl ServeConfig {
    pub(crate) fn new(mut settings: Settings) -> Result<Self, Failure> {
        let [cluster_secret, bootstrap_key, admin_token, metrics_token] =
            settings.read_secrets()?;
        let data_dir = settings
            .data_dir
            .take()
            .ok_or_else(|| missing("--data-dir"))?;
        let cluster_secret = cluster_secret.as_deref().map(parse_secret).transpose()?;
        let tls = tls_source(&settings)?;
        let insecure_http = settings.insecure_http.unwrap_or_default();
        let insecure_peers = settings.insecure_peers.unwrap_or_default();
        let place = Place::new(&settings)?;
        let ip = default_ip(&settings)?;
        let listen = ListenAddress::new("--listen", settings.listen, (ip, HTTP_PORT))?;
        let peer_listen =
            ListenAddress::new("--peer-listen", settings.peer_listen, (ip, PEER_PORT))?;
        let redis_listen = redis_listen(settings.redis_listen, &listen, &peer_listen, &place)?;
        for (address, insecure, is_insecure) in [
            (Some(&listen), "--insecure-http", insecure_http),
            (redis_listen.as_ref(), "--insecure-http", insecure_http),
            (Some(&peer_listen), "--insecure-peers", insecure_peers),
        ] {
            let Some(address) = address.filter(|address| !address.is_loopback()) else {
                continue;
            };
            let flag = address.flag;
            if cluster_secret.is_none() {
                return Err(Failure::usage(format!(
                    "{flag} {address} is reachable from other machines, which requires a cluster secret"
                ))
                .hint("use the file of `evermind init`, or give every node the same random --cluster-secret-file"));
            }
            if tls.is_none() && !is_insecure {
                return Err(Failure::usage(format!(
                    "{flag} {address} is reachable from other machines, which requires TLS"
                ))
                .hint(format!(
                    "use the file of `evermind init`, or set --tls-cert, --tls-key and --tls-ca; \
                     or, on a trusted network, set {insecure}"
                )));
            }
        }
        let metrics = metrics_access(metrics_token.as_deref(), &listen)?;
        Ok(Self {
            place,
            data_dir,
            listen,
            redis_listen,
            peer_listen,
            advertise_http: settings.advertise_http,
            region: checked_region(settings.region)?,
            timing: timing(settings.election_timeout)?,
            leader_preference: leader_preference(settings.leader_preference)?,
            replace_dead_after: settings.replace_dead_after.map(|after| after.0),
            auto_upgrade_after: settings.auto_upgrade_after.map(|after| after.0),
            cluster_secret,
            tls,
            insecure_http,
            insecure_peers,
            global_prefix: checked_prefix(settings.global_prefix)?,
            bootstrap_key: bootstrap_key.as_deref().map(hashed_key).transpose()?,
            admin_token: admin_tokens(admin_token.as_deref(), settings.admin_token_hash)?,
            metrics,
            job_prefixes: job_prefixes(settings.monitor_jobs)?,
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
            connections_max: connections_max(settings.max_connections)?,
            log_format: settings.log_format.unwrap_or_default(),
            log_level: settings.log_level.unwrap_or_else(|| LOG_LEVEL.to_owned()),
        })
    }

    fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the URL advertised to clients. `listen` is the bound address of the HTTP listener,
    /// and `peer` the advertised peer address.
    pub(crate) fn advertise_http(
        &self,
        listen: SocketAddr,
        peer: &str,
        parse_url: ParseUrl,
    ) -> Result<String, Failure> {
        if let Some(url) = &self.advertise_http {
            return advertised_url(url, parse_url);
        }
        // Clients cannot connect to 0.0.0.0. The advertised peer host is the best guess, and the
        // certificate covers it.
        let host = peer.rsplit_once(':').map_or("", |(host, _)| host);
        Ok(format!("{}://{host}:{}", self.scheme(), listen.port()))
    }

    /// Returns the port at which clients reach the Redis listener. `http` and `redis` are the bound
    /// ports. A port mapping that `--advertise-http` describes is assumed to move both alike.
    pub(crate) fn advertised_redis_port(&self, http: u16, redis: u16, parse_url: ParseUrl) -> u16 {
        let url = self.advertise_http.as_deref();
        let url = url.and_then(|url| parse_url(url).ok());
        let advertised = url.and_then(|url| member_address(&url, redis.wrapping_sub(http)));
        advertised.map_or(redis, |(_, port)| port)
    }
}

fn redis_listen(
    text: Option<String>,
    listen: &ListenAddress,
    peer_listen: &ListenAddress,
    place: &Place,
) -> Result<Option<ListenAddress>, Failure> {
    let Some(text) = text else { return Ok(None) };
    let address = ListenAddress::resolve("--redis-listen", text)?;
    let advertised = place.advertise_peer.as_deref();
    let advertised = advertised.and_then(|text| text.parse::<PeerAddress>().ok());
    let mut peer_listen = peer_listen.clone();
    peer_listen.set_default_port(advertised.map_or(place.peer_port, |peer| peer.port));
    for other in [listen, &peer_listen] {
        if address.conflicts_with(other) {
            return Err(Failure::usage(format!(
                "--redis-listen {address} has the same port as {} {other}",
                other.flag
            ))
            .hint("give Redis clients a port of their own, for example 7800"));
        }
    }
    Ok(Some(address))
}

fn advertised_url(url: &str, parse_url: ParseUrl) -> Result<String, Failure> {
    parse_url(url).map_err(|error| {
        Failure::usage(format!("--advertise-http: {error}"))
            .hint("example: --advertise-http http://n1:7600")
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

fn timing(election_timeout: Option<AtLeast<1>>) -> Result<Timing, Failure> {
    let default = Timing::DEFAULT;
    let election_timeout = election_timeout.map_or(default.election_timeout, |timeout| timeout.0);
    if election_timeout <= Timing::ELECTION_TIMEOUT_MAX {
        return Ok(Timing {
            election_timeout,
            ..default
        });
    }
    Err(Failure::usage("--election-timeout must be 1s to 3s")
        .hint("omit it unless `evermind doctor` advises a value"))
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

/// Validates the bootstrap API key, and returns its hash and tenant. The key is never stored.
fn hashed_key(key: &str) -> Result<(KeyHash, TenantId), Failure> {
    if let Some(fault) = chosen_key_fault(key) {
        return Err(Failure::usage(format!("--bootstrap-api-key: {fault}"))
            .hint("to create one: printf 'evk_%s\\n' \"$(openssl rand -hex 32)\" > api-key"));
    }
    let tenant = TenantId::new(BOOTSTRAP_TENANT).expect("BOOTSTRAP_TENANT is a valid tenant");
    Ok((hash(key.as_bytes()), tenant))
}

fn parse_tokens(flag: &str, text: &str) -> Result<AdminTokens, Failure> {
    AdminTokens::parse(text).map_err(|fault| {
        Failure::usage(format!("--{flag}: {fault}")).hint(format!(
            "create one with `openssl rand -hex 32 > {flag}` and use it on every node"
        ))
    })
}

fn admin_tokens(
    tokens: Option<&str>,
    hashes: Option<Vec<String>>,
) -> Result<Option<AdminTokens>, Failure> {
    let tokens = tokens
        .map(|text| parse_tokens("admin-token", text))
        .transpose()?;
    let hashes = hashes.filter(|lines| !lines.is_empty());
    let hashes = hashes.map(|lines| AdminTokens::parse_hashes(&lines.join("\n")));
    let hashes = hashes.transpose().map_err(|fault| {
        Failure::usage(format!("--admin-token-hash: {fault}"))
            .hint("expected `NAME sha256:HEX`, with HEX from: printf %s \"$TOKEN\" | sha256sum")
    })?;
    Ok(hashes.into_iter().chain(tokens).reduce(AdminTokens::and))
}

fn metrics_access(token: Option<&str>, listen: &ListenAddress) -> Result<MetricsAccess, Failure> {
    Ok(match token {
        Some(token) => MetricsAccess::Tokens(parse_tokens("metrics-token", token)?),
        None => listen.metrics_without_token(),
    })
}

/// Sorts the prefixes, so that nodes export the same jobs whatever the order of their lists.
fn job_prefixes(prefixes: Option<Vec<JobPrefix>>) -> Result<Vec<JobPrefix>, Failure> {
    let mut prefixes = prefixes.unwrap_or_default();
    prefixes.sort();
    prefixes.dedup();
    if prefixes.len() <= JOB_PREFIXES_MAX {
        return Ok(prefixes);
    }
    let message = format!("--monitor-jobs has more than {JOB_PREFIXES_MAX} prefixes");
    Err(Failure::usage(message).hint("name a prefix that the jobs share, such as default:cron/"))
}

/// Returns the number of worker threads, 1 to 1024. The default is half the CPU cores, which leaves
/// the rest for disk writes and the kernel; more threads would add cross-thread wake-ups.
fn worker_threads(threads: Option<u16>) -> Result<usize, Failure> {
    match threads {
        Some(threads) if (1..=1024).contains(&threads) => Ok(threads.into()),
        Some(_) => Err(Failure::usage("--worker-threads must be 1 to 1024")
            .hint("omit it to use half the CPU cores")),
        None => Ok((cpu_limit::cores() / 2).clamp(1, 1024)),
    }
}

fn connections_max(connections: Option<usize>) -> Result<Option<usize>, Failure> {
    if connections.is_none_or(|connections| CONNECTIONS.contains(&connections)) {
        return Ok(connections);
    }
    let (least, most) = CONNECTIONS.into_inner();
    Err(
        Failure::usage(format!("--max-connections must be {least} to {most}"))
            .hint("omit it to follow the limits on open files and CPU"),
    )
}

#[cfg(test)]
mod tests;

/// Returns the source of the node's certificate, or `None` without TLS. Certificate files take
/// precedence over a CA key, so that they can be added to the file of `evermind init`.
fn tls_source(settings: &Settings) -> Result<Option<Source>, Failure> {
    let paths = [&settings.tls_cert, &settings.tls_key, &settings.tls_ca];
    match paths.map(Clone::clone) {
        [None, None, None] => self_issued(settings),
        [Some(certificate), Some(key), Some(authorities)] => Ok(Some(Source::Files(Files {
            certificate,
            key,
            authorities,
        }))),
        _ => Err(
            Failure::usage("--tls-cert, --tls-key and --tls-ca must be set together")
                .hint("set all three; with the file of `evermind init`, a node needs none of them"),
        ),
    }
}

fn self_issued(settings: &Settings) -> Result<Option<Source>, Failure> {
    let issuer = match (&settings.ca_cert, &settings.ca_key) {
        (None, None) => return Ok(None),
        (Some(authorities), Some(key)) => Issuer::read(authorities, key),
        _ => Err("they must be set together".to_owned()),
    };
    let issuer = issuer.map_err(|why| {
        Failure::usage(format!("--ca-cert and --ca-key: {why}"))
            .hint("both hold PEM text, not paths; `evermind init` writes them")
    })?;
    let names = settings.tls_names.iter().flatten();
    let names = names.map(|name| name.0.clone()).collect();
    Ok(Some(Source::SelfIssued(SelfIssued::new(issuer, names))))
}
