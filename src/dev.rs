//! `evermind dev`: starts a three-node cluster on this machine.

mod announce;
mod directory;
mod licence;
mod node;
mod ready;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use evermind_api::Origin;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use evermind_server::RateLimit;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::announce::Credentials;
use self::directory::Directory;
use self::node::{Node, NodeExit, Stop};
use crate::cli::output;

/// Time to wait for the nodes to exit after SIGTERM. A node needs at most 10 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Run a three-node cluster on this machine, for development
///
/// The nodes are separate processes that listen on loopback, so you can kill one and watch the
/// failover. Ctrl-C stops all three.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Args {
    /// Base port: clients connect to base+1 to base+3, peers to base+11 to base+13
    #[arg(long, default_value_t = 7600, value_parser = clap::value_parser!(u16).range(1..=65_522))]
    port: u16,
    /// Persistent data directory, reused on the next start. Each start creates a new API key and
    /// admin token; earlier API keys stay valid [default: a temporary directory]
    #[arg(long, value_name = "DIR", verbatim_doc_comment)]
    data_dir: Option<PathBuf>,
    /// Request rate limit per licence and node, for example 100/s; extend and release have a
    /// separate limit, 10 times as high [default: no limit]
    #[arg(long, value_name = "N/s", verbatim_doc_comment)]
    rate_limit: Option<RateLimit>,
    /// Allowed CORS origin; repeatable; * allows any [default: none]
    #[arg(long, value_name = "SCHEME://HOST[:PORT],…", value_delimiter = ',')]
    cors_origin: Vec<Origin>,
    /// Enable TLS with generated certificates
    #[arg(long)]
    tls: bool,
    /// Print one line of JSON instead of text when the cluster is ready
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    node::check_ports(args.port)?;
    let mut directory = Directory::open(args.data_dir.as_deref())?;
    if args.tls {
        directory.use_tls(node::COUNT)?;
    }
    let key = directory.write_new_key()?;
    let token = directory.write_new_admin_token()?;
    directory.write_new_cluster_secret()?;
    let outcome = single_threaded()?.block_on(run_cluster(args, &directory, key, token));
    directory.close();
    outcome.map(|()| ExitCode::SUCCESS)
}

async fn run_cluster(
    args: &Args,
    directory: &Directory,
    api_key: String,
    admin_token: String,
) -> Result<(), Failure> {
    let started = Instant::now();
    let failed = |error| Failure::new(format!("cannot listen for signals: {error}"));
    let mut int = signal(SignalKind::interrupt()).map_err(failed)?;
    let mut term = signal(SignalKind::terminate()).map_err(failed)?;
    let mut hup = signal(SignalKind::hangup()).map_err(failed)?;
    let mut stop_signal = async || {
        tokio::select! {
            _ = int.recv() => {}
            _ = term.recv() => {}
            _ = hup.recv() => {}
        }
    };

    say!(
        "starting three nodes, data in {}",
        directory.path().display()
    );
    let (stop, stopped) = watch::channel(Stop::None);
    let mut nodes = Vec::new();
    let mut running = JoinSet::new();
    for id in 1..=node::COUNT {
        let node = Node::new(id, args.port, args.rate_limit, &args.cors_origin, directory)?;
        let (pid, exit) = node.start(stopped.clone())?;
        running.spawn(exit);
        nodes.push((node, pid));
    }

    let start = async {
        ready::wait(&nodes, directory, &api_key, &admin_token).await?;
        licence::valid_key(&nodes, directory, &admin_token).await
    };
    let ready = tokio::select! {
        ready = tokio::time::timeout(READY_TIMEOUT, start) => match ready {
            Ok(ready) => ready,
            Err(_) => Err(Failure::new("the cluster was not ready within 30 s")
                .hint(format!("the nodes' logs are in {}", directory.path().display()))),
        },
        Some(Ok(exit)) = running.join_next() => Err(exit.before_ready(&nodes)),
        () = stop_signal() => {
            stop_nodes(&stop, &mut running, stop_signal).await;
            return Ok(());
        }
    };
    let outcome = ready.and_then(|licence_key| {
        say!("ready after {:.1} s", started.elapsed().as_secs_f64());
        let credentials = Credentials {
            api_key,
            licence_key,
            admin_token,
        };
        let text = if args.json {
            announce::json(&nodes, &credentials, directory)?
        } else {
            announce::text(&nodes, &credentials, directory)
        };
        output::write(&text)
    });
    if outcome.is_ok() {
        report_exits(&mut running, &nodes, &mut stop_signal).await;
    }
    stop_nodes(&stop, &mut running, stop_signal).await;
    outcome
}

/// Prints a message for each node that exits, until SIGINT, SIGTERM or SIGHUP arrives.
async fn report_exits(
    running: &mut JoinSet<NodeExit>,
    nodes: &[(Node, u32)],
    stop_signal: &mut impl AsyncFnMut(),
) {
    loop {
        tokio::select! {
            Some(Ok(exit)) = running.join_next() => exit.report(nodes),
            () = stop_signal() => return,
        }
    }
}

/// Sends SIGTERM to the nodes, then SIGKILL after the timeout or on a second signal.
async fn stop_nodes(
    stop: &watch::Sender<Stop>,
    running: &mut JoinSet<NodeExit>,
    mut stop_signal: impl AsyncFnMut(),
) {
    if running.is_empty() {
        return;
    }
    say!("stopping the nodes");
    let _ = stop.send(Stop::Terminate);
    let all = async { while running.join_next().await.is_some() {} };
    let in_time = tokio::select! {
        all = tokio::time::timeout(STOP_TIMEOUT, all) => all.is_ok(),
        () = stop_signal() => false,
    };
    if !in_time {
        say!("killing the nodes that are still running");
        let _ = stop.send(Stop::Kill);
        while running.join_next().await.is_some() {}
    }
}
