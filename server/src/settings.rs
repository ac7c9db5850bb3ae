//! The settings of a node, before they are validated.

mod file;
pub(crate) mod layers;
pub(crate) mod peer_address;
pub(crate) mod rate_limit;
pub(crate) mod unknown_variables;

use std::path::{Path, PathBuf};

use clap::{ArgMatches, FromArgMatches as _};
use evermind_api::{JobPrefix, Origin};
use evermind_process::exit::{Failure, OTHER};
use evermind_process::file::refuse_secret;
use evermind_process::secret;
use evermind_storage::data_dir::DataDir;
use evermind_storage::disk::RealDisk;
use serde::Deserialize;

use self::peer_address::{PeerAddress, TlsName};
use self::rate_limit::RateLimit;
use crate::at_least::AtLeast;
use crate::backup::Every;

// The headings in `evermind serve --help` and in the settings reference.
const NODE: &str = "Node and addresses";
const REGIONS: &str = "Regions, leadership and automation";
const SECURITY: &str = "Cluster secret and TLS";
const ADMINISTRATION: &str = "Administration";
const REQUESTS: &str = "Client requests";
const BACKUPS: &str = "Scheduled backups";
const PROCESS: &str = "Threads and logging";

/// The settings from flags, environment variables and the configuration file. All are optional,
/// because each layer may set only some. `ServeConfig` checks for required settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Settings {
    /// Nodes to ask for the cluster; a DNS name may resolve to several [default port: 7610]
    #[arg(long, value_name = "HOST[:PORT],…", value_delimiter = ',')]
    #[arg(help_heading = NODE)]
    #[arg(help = "Nodes to ask for the cluster", long_help)]
    pub(crate) seeds: Option<Vec<PeerAddress>>,
    /// Name of this node: a DNS name or an IP address [default: the advertised host]
    #[arg(long, value_name = "NAME")]
    #[arg(help_heading = NODE)]
    #[arg(help = "Name of this node", long_help)]
    pub(crate) name: Option<String>,
    /// Directory for the log and state of this node; created if missing
    #[arg(long, value_name = "DIR")]
    #[arg(help_heading = NODE)]
    #[arg(help = "Directory for the log and the state", long_help)]
    pub(crate) data_dir: Option<PathBuf>,
    /// Listen address for HTTP clients [default: port 7600 of all interfaces]
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(help_heading = NODE)]
    #[arg(help = "Address for HTTP clients", long_help)]
    pub(crate) listen: Option<String>,
    /// Listen address for Redis clients; its port must be the same distance from the HTTP port on
    /// every node [default: no Redis listener]
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(help_heading = NODE)]
    #[arg(help = "Address for Redis clients", long_help)]
    pub(crate) redis_listen: Option<String>,
    /// Listen address for peer traffic [default: the advertised port of all interfaces]
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(help_heading = NODE)]
    #[arg(help = "Address for peer traffic", long_help)]
    pub(crate) peer_listen: Option<String>,
    /// Peer address to advertise to other nodes [default: the seed that is this machine]
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(help_heading = NODE)]
    #[arg(help = "Address to advertise to other nodes", long_help)]
    pub(crate) advertise_peer: Option<String>,
    /// URL to advertise to clients [default: the advertised host, and the port of --listen]
    #[arg(long, value_name = "URL")]
    #[arg(help_heading = NODE)]
    #[arg(help = "URL to advertise to clients", long_help)]
    pub(crate) advertise_http: Option<String>,
    /// Region label of this node, up to 64 visible ASCII characters; shown by `evermind cluster`
    /// and in the Evermind-Region response header
    #[arg(long, value_name = "NAME")]
    #[arg(help_heading = REGIONS)]
    #[arg(help = "Region label of this node", long_help)]
    pub(crate) region: Option<String>,
    /// Lease of the Raft leader, from 1s to 3s, identical on every node. It must exceed the round
    /// trips between the nodes, and the pauses of their machines; `evermind doctor` says when to
    /// raise it. A silent leader is replaced after about twice this time [default: 1s]
    #[arg(long, value_name = "TIME")]
    #[arg(help_heading = REGIONS)]
    #[arg(help = "Lease of the Raft leader [default: 1s]", long_help)]
    pub(crate) election_timeout: Option<AtLeast<1>>,
    /// Leader priority, 0 to 100: a node with a higher value campaigns first, and leadership moves
    /// to it [default: 50]
    #[arg(long, value_name = "N")]
    #[arg(help_heading = REGIONS)]
    #[arg(help = "Leader priority, 0 to 100 [default: 50]", long_help)]
    pub(crate) leader_preference: Option<u8>,
    /// Replace a voter that has been unreachable for this long (at least 10s) with a caught-up
    /// learner; identical on every node [default: no automatic replacement]
    #[arg(long, value_name = "TIME")]
    #[arg(help_heading = REGIONS)]
    #[arg(help = "Replace a voter that is down for this long", long_help)]
    pub(crate) replace_dead_after: Option<AtLeast<10>>,
    /// Raise the cluster version once all nodes have run a newer binary for this long (at least
    /// 1s); nodes cannot be downgraded afterwards [default: only with `evermind cluster upgrade`]
    #[arg(long, value_name = "TIME")]
    #[arg(help_heading = REGIONS)]
    #[arg(help = "Raise the cluster version automatically", long_help)]
    pub(crate) auto_upgrade_after: Option<AtLeast<1>>,
    /// Shared secret of the cluster's nodes, at least 16 bytes; prefer --cluster-secret-file
    #[arg(long, value_name = "SECRET")]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "Shared secret of the nodes", long_help)]
    pub(crate) cluster_secret: Option<String>,
    /// File that contains the cluster secret; to rotate it, add a second accepted secret on line 2
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "File that contains the cluster secret", long_help)]
    pub(crate) cluster_secret_file: Option<PathBuf>,
    /// Trusted CA certificates, as PEM text; see `evermind init`
    #[arg(long, value_name = "PEM", allow_hyphen_values = true)]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "Trusted CA certificates, as PEM text", long_help)]
    pub(crate) ca_cert: Option<String>,
    /// CA key from which the node issues its own certificate, as PEM text; prefer --config
    #[arg(long, value_name = "PEM", allow_hyphen_values = true)]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "CA key that issues the node's certificate", long_help)]
    pub(crate) ca_key: Option<String>,
    /// More names for the certificate that the node issues, such as a load balancer
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "More names for the node's certificate", long_help)]
    pub(crate) tls_names: Option<Vec<TlsName>>,
    /// TLS certificate from your own CA, for clients and peers; overrides --ca-cert and --ca-key
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "TLS certificate from your own CA", long_help)]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Private key of the TLS certificate
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = SECURITY)]
    pub(crate) tls_key: Option<PathBuf>,
    /// CA certificate for verifying peers
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = SECURITY)]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Allow HTTP and Redis connections without TLS, even from other machines
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "Allow clients without TLS", long_help)]
    pub(crate) insecure_http: Option<bool>,
    /// Allow peer connections without TLS, even from other machines
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    #[arg(help_heading = SECURITY)]
    #[arg(help = "Allow peers without TLS", long_help)]
    pub(crate) insecure_peers: Option<bool>,
    /// Prefix of displayed lock names (PREFIX:tenant:key); set at bootstrap [default: Evermind]
    #[arg(long, value_name = "TEXT")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Prefix of displayed lock names", long_help)]
    pub(crate) global_prefix: Option<String>,
    /// Initial API key, at least 16 visible ASCII characters; prefer --bootstrap-api-key-file
    #[arg(long, value_name = "KEY")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Initial API key", long_help)]
    pub(crate) bootstrap_api_key: Option<String>,
    /// File that contains the initial API key
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "File with the initial API key", long_help)]
    pub(crate) bootstrap_api_key_file: Option<PathBuf>,
    /// Token for the admin API: at least 32 visible ASCII characters, identical on every node;
    /// prefer --admin-token-file [default: the admin API is disabled]
    #[arg(long, value_name = "TOKEN")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Token for the admin API", long_help)]
    pub(crate) admin_token: Option<String>,
    /// File that contains the admin token, or one `name token` line per operator
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "File with one or more admin tokens", long_help)]
    pub(crate) admin_token_file: Option<PathBuf>,
    /// Hash of an admin token, as `[NAME ]sha256:HEX`; repeatable; adds to --admin-token
    #[arg(long, value_name = "HASH,…", value_delimiter = ',')]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Hashes of more admin tokens", long_help)]
    pub(crate) admin_token_hash: Option<Vec<String>>,
    /// Token that grants access only to /metrics: at least 32 visible ASCII characters; prefer
    /// --metrics-token-file [default: /metrics is open on loopback, otherwise disabled]
    #[arg(long, value_name = "TOKEN")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Token for /metrics only", long_help)]
    pub(crate) metrics_token: Option<String>,
    /// File that contains the metrics token
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = ADMINISTRATION)]
    pub(crate) metrics_token_file: Option<PathBuf>,
    /// Report the locks under these prefixes as jobs in /metrics, for example default:cron/; up to
    /// 100 prefixes, identical on every node [default: no metric names a lock]
    #[arg(long, value_name = "TENANT:PREFIX,…", value_delimiter = ',')]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Report these locks as jobs in /metrics", long_help)]
    pub(crate) monitor_jobs: Option<Vec<JobPrefix>>,
    /// Append a JSON line to this file before and after each administrative change, in addition to
    /// the cluster's audit log (see `evermind audit`)
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = ADMINISTRATION)]
    #[arg(help = "Also write the audit log to this file", long_help)]
    pub(crate) audit_log: Option<PathBuf>,
    /// Request rate limit per licence on this node, for example 100/s; requests to extend or
    /// release a lock have a separate limit, 10 times as high [default: no limit]
    #[arg(long, value_name = "N/s")]
    #[arg(help_heading = REQUESTS)]
    #[arg(help = "Request rate limit per licence, such as 100/s", long_help)]
    pub(crate) rate_limit: Option<RateLimit>,
    /// Recommend a lease duration in the `Evermind-Advice` header of acquire responses; see
    /// `evermind optimize`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    #[arg(help_heading = REQUESTS)]
    #[arg(help = "Recommend leases in acquire responses", long_help)]
    pub(crate) advise: Option<bool>,
    /// Allowed CORS origin, such as `https://app.example`; repeatable; * allows any [default: none]
    #[arg(long, value_name = "ORIGIN,…", value_delimiter = ',')]
    #[arg(help_heading = REQUESTS)]
    #[arg(help = "Allowed CORS origins; * allows any", long_help)]
    pub(crate) cors_origin: Option<Vec<Origin>>,
    /// Maximum number of client connections, 128 to 1000000; new clients are turned away at two thirds of it; if it is not set, also at two thirds of 8000 for each core of the CPU limit [default: the open file limit minus 512, at most 50000]
    #[arg(long, value_name = "N")]
    #[arg(help_heading = REQUESTS)]
    #[arg(help = "Maximum number of client connections", long_help)]
    pub(crate) max_connections: Option<usize>,
    /// Existing directory, or `s3://BUCKET/PREFIX`, for scheduled backups [default: no backups]
    #[arg(long, value_name = "DIR")]
    #[arg(help_heading = BACKUPS)]
    #[arg(help = "Directory or S3 prefix for scheduled backups", long_help)]
    pub(crate) backup_dir: Option<PathBuf>,
    /// Interval between scheduled backups, at least 1m [default: 1h]
    #[arg(long, value_name = "TIME")]
    #[arg(help_heading = BACKUPS)]
    #[arg(help = "Interval between backups [default: 1h]", long_help)]
    pub(crate) backup_every: Option<Every>,
    /// Number of backups to keep in --backup-dir; older ones are deleted; 0 keeps all [default: 48]
    #[arg(long, value_name = "N")]
    #[arg(help_heading = BACKUPS)]
    #[arg(help = "Number of backups to keep [default: 48]", long_help)]
    pub(crate) backup_keep: Option<u32>,
    /// Worker threads for client and peer traffic, 1 to 1024 [default: half the CPU cores]
    #[arg(long, value_name = "N")]
    #[arg(help_heading = PROCESS)]
    #[arg(help = "Worker threads [default: half the CPU cores]", long_help)]
    pub(crate) worker_threads: Option<u16>,
    /// Format of the log on stderr [default: text]
    #[arg(long, value_enum, value_name = "FORMAT")]
    #[arg(help_heading = PROCESS)]
    #[arg(help = "Format of the log", long_help)]
    pub(crate) log_format: Option<LogFormat>,
    /// Log level: off, error, warn, info, debug or trace, also per module [default: info]
    #[arg(long, value_name = "LEVEL")]
    #[arg(help_heading = PROCESS)]
    #[arg(help = "Log level [default: info]", long_help)]
    pub(crate) log_level: Option<String>,
    /// True if `name` comes from the data directory, and not from the operator.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) is_name_stored: bool,
}

/// Returns the environment variable for a flag name, such as `EVERMIND_DATA_DIR` for `data-dir`.
pub(crate) fn variable(flag: &str) -> String {
    format!("EVERMIND_{}", flag.replace('-', "_").to_uppercase())
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LogFormat {
    /// Human-readable text
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

impl Settings {
    /// Overrides these settings with the values in `layer`: the environment or the command line.
    pub(crate) fn override_with(&mut self, layer: &ArgMatches, name: &str) -> Result<(), Failure> {
        for (secret, text, file) in self.secrets() {
            let id = secret.replace('-', "_");
            // A secret and its file are two forms of one setting: either form replaces both.
            if layer.contains_id(&id) || layer.contains_id(&format!("{id}_file")) {
                (*text, *file) = (None, None);
            }
        }
        self.update_from_arg_matches(layer)
            .expect("clap has already validated these arguments");
        self.check_secrets(name)
    }

    /// Fails if one source (file, environment or flags) sets a secret both as text and as a file,
    /// or has mixed up a secret and a path.
    pub(crate) fn check_secrets(&mut self, layer: &str) -> Result<(), Failure> {
        let check = |name: &str, path: Option<&PathBuf>| {
            path.map_or(Ok(()), |path| {
                refuse_secret(&format!("{name} in the {layer}"), path)
            })
        };
        for (name, path) in [
            ("data-dir", &self.data_dir),
            ("tls-cert", &self.tls_cert),
            ("tls-key", &self.tls_key),
            ("tls-ca", &self.tls_ca),
            ("audit-log", &self.audit_log),
            ("backup-dir", &self.backup_dir),
        ] {
            check(name, path.as_ref())?;
        }
        for (secret, text, file) in self.secrets() {
            check(&format!("{secret}-file"), file.as_ref())?;
            // A path is easy to guess, and would work as the secret without any error.
            if text
                .as_ref()
                .is_some_and(|text| Path::new(text.trim()).is_file())
            {
                let message = format!("{secret} in the {layer} is the path of a file");
                return Err(Failure::usage(message).hint(format!("use {secret}-file instead")));
            }
            if text.is_some() && file.is_some() {
                return Err(Failure::usage(format!(
                    "both {secret} and {secret}-file are set in the {layer}"
                ))
                .hint(format!(
                    "set only one; {secret}-file keeps the secret out of the process list"
                )));
            }
        }
        Ok(())
    }

    /// Completes the settings from the data directory: a node with data has a name. An unusable
    /// directory is reported when the node opens it.
    pub(crate) fn read_data_dir(&mut self) {
        let Some(dir) = &self.data_dir else { return };
        if let Ok(Some(stored)) = DataDir::name_of(&RealDisk, dir) {
            self.is_name_stored |= self.name.is_none();
            self.name.get_or_insert_with(|| stored.to_string());
        }
    }

    /// Reads the cluster secret, bootstrap API key, admin token and metrics token.
    pub(crate) fn read_secrets(&mut self) -> Result<[Option<String>; 4], Failure> {
        let read = |(name, text, file): (&str, &mut Option<String>, &mut Option<PathBuf>)| {
            let form = if file.is_some() { "-file" } else { "" };
            // The file may appear later, so a supervisor should try again.
            secret::read(&format!("--{name}{form}"), text.take(), file.as_deref())
                .map_err(|failure| failure.code(OTHER))
        };
        let mut texts = [const { None }; 4];
        for (text, secret) in texts.iter_mut().zip(self.secrets()) {
            *text = read(secret)?;
        }
        Ok(texts)
    }

    /// Returns the secret files that other users of this machine can read. `config` is the TOML
    /// file.
    pub(crate) fn exposed_files(&mut self, config: Option<PathBuf>) -> Vec<PathBuf> {
        let has_secret = self.ca_key.is_some() || self.cluster_secret.is_some();
        let key = self.tls_key.clone();
        let files = self.secrets().map(|(_, _, file)| file.clone());
        let files = files.into_iter().flatten().chain(key);
        let files = files.chain(config.filter(|_| has_secret));
        files
            .filter(|file| secret::is_readable_by_others(file))
            .collect()
    }

    fn secrets(&mut self) -> [(&'static str, &mut Option<String>, &mut Option<PathBuf>); 4] {
        [
            (
                "cluster-secret",
                &mut self.cluster_secret,
                &mut self.cluster_secret_file,
            ),
            (
                "bootstrap-api-key",
                &mut self.bootstrap_api_key,
                &mut self.bootstrap_api_key_file,
            ),
            (
                "admin-token",
                &mut self.admin_token,
                &mut self.admin_token_file,
            ),
            (
                "metrics-token",
                &mut self.metrics_token,
                &mut self.metrics_token_file,
            ),
        ]
    }
}
