//! `evermind serve`: one node of a cluster.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use clap::ArgMatches;
use evermind_api::{Access, App, Gauges, Limits};
use evermind_process::exit::{Failure, NODE_UNFIT};
use evermind_process::runtime::{disable_core_dumps, raise_open_file_limit, run_with_workers};
use evermind_raft::node::{LogKept, Node, NodeConfig, StartError, StopReason};
use evermind_raft::peer::{Connect, Plain, Wrap};
use nix::sys::stat::{Mode, umask};

use crate::audit_file::JsonLines;
use crate::config::ServeConfig;
use crate::settings::{Settings, layers};
use crate::tls::{Credentials, HttpListener, PeerTls};
use crate::{disk_space, listener, logging, older_copy, open_files, shutdown};

/// Run one node of a cluster
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Every flag can also be set by an environment variable (EVERMIND_NODE_ID for --node-id;\n\
    EVERMIND_LOG also sets --log-level) or in the TOML file given with --config (node-id = 1).\n\
    Flags override variables, and variables override the file. An unknown variable that starts\n\
    with EVERMIND_ is an error.\n\n\
    To start a cluster on three machines, run this on each, with its own --node-id. Add --found on\nexactly one of them to bootstrap the cluster:\n  \
    evermind serve --node-id 1 --data-dir /var/lib/evermind \\\n    \
    --listen 0.0.0.0:7600 --peer-listen 0.0.0.0:7610 \\\n    \
    --initial-cluster 1=n1:7610,2=n2:7610,3=n3:7610 \\\n    \
    --cluster-secret-file /etc/evermind/secret --bootstrap-api-key-file /etc/evermind/api-key \\\n    \
    --admin-token-file /etc/evermind/admin-token \\\n    \
    --tls-cert /etc/evermind/node-1.crt --tls-key /etc/evermind/node-1.key --tls-ca /etc/evermind/ca.crt"
)]
pub struct Args {
    #[command(flatten)]
    settings: Settings,
    /// TOML configuration file; its keys are the flag names
    #[arg(long, env = "EVERMIND_CONFIG", value_name = "FILE")]
    config: Option<std::path::PathBuf>,
    /// Stop immediately when stdin closes, so that a node does not outlive `evermind dev`
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    /// For tests: log size that triggers a snapshot
    #[arg(long, hide = true, value_name = "BYTES", default_value_t = LogKept::default().bytes)]
    log_bytes_kept: u64,
    /// For tests: number of log entries that a node may lag before it is sent a snapshot
    #[arg(long, hide = true, value_name = "ENTRIES", default_value_t = LogKept::default().entries)]
    log_entries_kept: u64,
}

/// The dependencies that the `evermind` binary injects into the server.
pub struct Environment {
    /// The CLI definition, used to recognise the environment variables of other subcommands.
    pub cli: clap::Command,
    /// Resolves the addresses of peers and connects to them.
    pub connector: Arc<dyn Connect>,
    /// Validates and normalises `--advertise-http` the way that clients parse it.
    pub parse_url: fn(&str) -> Result<String, String>,
}

/// Runs a node until SIGTERM or SIGINT. `args` must be parsed from `flags`. Fails if the settings
/// are invalid, the node cannot start, or a fatal error stops it.
pub fn run(args: &Args, flags: &ArgMatches, environment: Environment) -> Result<ExitCode, Failure> {
    let mut settings = layers::settings(flags, args.config.as_deref(), &environment.cli)?;
    let exposed_files = settings.exposed_files();
    let config = ServeConfig::new(settings)?;
    older_copy::check(&config.data_dir)?;
    logging::start(config.log_format, &config.log_level)?;
    for file in exposed_files {
        // Not an error: Kubernetes and Docker mount secrets like this by default.
        tracing::warn!(
            file = %file.display(),
            "secret file is readable by other users: run `chmod 600` on it, or mount it with mode 0400"
        );
    }
    if config.cluster_secret.is_none() {
        tracing::warn!(
            "no cluster secret: every user of this machine can act as a node; hint: set --cluster-secret-file"
        );
    }
    if args.stop_with_stdin {
        shutdown::exit_when_stdin_closes();
    }
    // Keep the node's files private, whatever the directory's mode.
    umask(Mode::from_bits_truncate(0o077));
    disable_core_dumps();
    let open_files = raise_open_file_limit();
    let (connections_max, wanted) = open_files::connections_max(open_files)?;
    if wanted.is_some() {
        tracing::warn!(
            open_files,
            connections = connections_max,
            "the open file limit is low: reducing the maximum number of connections"
        );
    }
    let log_kept = LogKept {
        bytes: args.log_bytes_kept,
        entries: args.log_entries_kept,
    };
    // Tasks that still run may be dropped: everything that was acknowledged is on disk.
    run_with_workers(
        config.worker_threads,
        serve(config, environment, log_kept, connections_max),
    )?
}

async fn serve(
    config: ServeConfig,
    environment: Environment,
    log_kept: LogKept,
    connections_max: usize,
) -> Result<ExitCode, Failure> {
    let mut signals = shutdown::StopSignals::new()?;
    let gauges = Arc::new(Gauges::default());
    let credentials = config.tls.clone().map(Credentials::open).transpose()?;
    let credentials = credentials.map(Arc::new);
    let audit_file = config.audit_log.clone().map(JsonLines::create);
    let audit_file = audit_file.transpose()?;
    let listener = listener::for_clients(&config.listen)?;
    let peer_listener = listener::bind(&config.peer_listen)?;
    let bound = listener.local_addr();
    let bound = bound.map_err(|error| Failure::new(error.to_string()))?;
    let advertise_http = config.advertise_http(bound, environment.parse_url)?;
    let mut listener = HttpListener::new(listener, credentials.as_ref(), config.insecure_http)?;
    let peer_security = peer_security(credentials, config.insecure_peers, &gauges);
    tracing::info!(
        node_id = config.node_id,
        data_dir = %config.data_dir.display(),
        http = %advertise_http,
        peer = %config.advertise_peer,
        version = env!("CARGO_PKG_VERSION"),
        connections_max,
        "starting"
    );
    let disk_space = disk_space::watch(config.data_dir.clone(), Arc::clone(&gauges));
    let node_config = NodeConfig {
        node_id: config.node_id,
        data_dir: config.data_dir.clone(),
        peer_listener: Box::new(peer_listener),
        advertise_peer: config.advertise_peer,
        advertise_http,
        region: config.region.clone(),
        leader_preference: config.leader_preference,
        replace_dead_after: config.replace_dead_after,
        auto_level_after: config.auto_level_after,
        initial_cluster: config.initial_cluster,
        bootstraps: config.bootstraps,
        join: config.join,
        cluster_secret: config.cluster_secret,
        peer_security,
        global_prefix: config.global_prefix,
        bootstrap_key: config.bootstrap_key,
        log_kept,
    };
    let node = tokio::select! {
        node = Node::start(node_config, environment.connector, config.timing.numbers()) => node.map_err(|error| not_started(&error))?,
        () = signals.next() => return Ok(ExitCode::SUCCESS),
        () = evermind_api::serve_starting(&mut listener) => unreachable!("`serve_starting` never returns"),
    };
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    tracing::info!("serving");
    tokio::spawn(disk_space);
    if let Some(schedule) = config.backups {
        tokio::spawn(schedule.run(node.clone(), Arc::clone(&gauges)));
    }
    let limits = Limits {
        licence_requests_per_second: config.rate_limit.map(|limit| limit.0),
        connections_max,
        ..Limits::default()
    };
    let access = Access {
        admin: config.admin_token,
        audit_file: audit_file.map(|file| Arc::new(file) as _),
        metrics: config.metrics,
        gauges,
        origins: config.cors_origins,
        advises: config.advises,
    };
    let app = App::new(node.clone(), limits, access).in_region(&config.region);
    let closed = async { _ = closed.await };
    let mut server = tokio::spawn(evermind_api::serve(listener, app, closed));
    tokio::select! {
        () = signals.next() => {}
        reason = node.stopped() => return Err(stopped(&reason, &config.data_dir)),
        ended = &mut server => {
            let why = ended.map_or_else(|error| error.to_string(), |()| "unexpected exit".to_owned());
            return Err(Failure::new(format!("the HTTP server has stopped: {why}"))
                .hint("restart the node; it has shut down so that the other nodes can take over"));
        }
    }
    shutdown::exit_after_timeout();
    tracing::info!("stopping: transferring leadership, then finishing open requests");
    let stop = async {
        node.transfer_leadership().await;
        let _ = close.send(());
        let _ = server.await;
        node.shutdown().await;
    };
    tokio::select! {
        outcome = tokio::time::timeout(shutdown::TIMEOUT, stop) => {
            if outcome.is_ok() {
                tracing::info!("stopped");
            } else {
                tracing::warn!(timeout = ?shutdown::TIMEOUT, "stopped with open requests after the shutdown timeout");
            }
        }
        () = signals.next() => tracing::warn!("stopped immediately on the second signal"),
    }
    Ok(ExitCode::SUCCESS)
}

fn peer_security(
    credentials: Option<Arc<Credentials>>,
    allows_plain: bool,
    gauges: &Arc<Gauges>,
) -> Arc<dyn Wrap> {
    match credentials {
        Some(credentials) => {
            tokio::spawn(Arc::clone(&credentials).watch(Arc::clone(gauges)));
            Arc::new(PeerTls::new(credentials, allows_plain))
        }
        None => Arc::new(Plain),
    }
}

fn not_started(error: &StartError) -> Failure {
    let hint = error.hint().unwrap_or_else(|| {
        "fix the error above and start the node again; other nodes are not affected".to_owned()
    });
    let failure = Failure::caused_by("the node cannot start", error).hint(hint);
    if error.needs_operator() {
        return failure.code(NODE_UNFIT);
    }
    failure
}

fn stopped(reason: &StopReason, data_dir: &Path) -> Failure {
    if matches!(reason, StopReason::OlderCopy { .. }) {
        older_copy::mark(data_dir);
    }
    let hint = reason.hint().unwrap_or_else(|| {
        "the node cannot continue safely; see its log for the events before this error".to_owned()
    });
    let failure = Failure::new(format!("the node has stopped: {reason}")).hint(hint);
    if reason.needs_operator() {
        return failure.code(NODE_UNFIT);
    }
    failure
}
