//! `evermind dev`: starts a cluster on this machine.

mod announce;
mod bootstrap;
mod demo;
mod directory;
mod licence;
mod node;
mod ports;
mod ready;

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use evermind_api::Origin;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use evermind_server::RateLimit;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::announce::Credentials;
use self::demo::Demo;
use self::directory::Directory;
use self::node::{Node, NodeExit, Stop};
use self::ports::Ports;
use crate::cli::contexts::{Context, Contexts};
use crate::cli::running_dev::{self, Registration, RunningDev};
use crate::cli::{debug_build, output};

/// Time to wait for the nodes to exit after SIGTERM. A node needs at most 10 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds the start, so that a cluster that never becomes ready causes an error and no hang.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Run a three-node cluster on this machine, for development
///
/// The nodes are separate processes that listen on loopback, so you can kill one and watch the
/// failover. Ctrl-C or SIGTERM stops them. While there is no current context, your other commands
/// find this cluster and its credentials by themselves.
///
/// For a test fixture, run `evermind dev --port 0 --nodes 1 --json` and read one line from stdout.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Base port: clients connect to base+1 to base+3, Redis clients to base+201 to base+203,
    /// and peers to base+11 to base+13; 0 selects free ports
    #[arg(long, default_value_t = 7600, value_parser = clap::value_parser!(u16).range(0..=65_332))]
    #[arg(help = "Base port; 0 selects free ports", long_help)]
    port: u16,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value = "3")]
    #[arg(value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|count| count.parse::<u16>()))]
    nodes: u16,
    /// IP address on which the nodes listen for clients; in a container, use 0.0.0.0
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    #[arg(help = "IP address to listen on", long_help)]
    host: IpAddr,
    /// Persistent data directory, reused on the next start. Each start creates a new API key and
    /// admin token; earlier API keys stay valid. The directory of a `backup restore` needs
    /// `evermind serve` instead [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    #[arg(help = "Keep the data in this directory", long_help)]
    data_dir: Option<PathBuf>,
    /// Request rate limit per licence and node, for example 100/s; extend and release have a
    /// separate limit, 10 times as high [default: no limit]
    #[arg(long, value_name = "N/s")]
    #[arg(help = "Request rate limit per licence, such as 100/s", long_help)]
    rate_limit: Option<RateLimit>,
    /// Allowed CORS origin, such as `https://app.example`; repeatable; * allows any [default: none]
    #[arg(long, value_name = "ORIGIN,…", value_delimiter = ',')]
    #[arg(help = "Allowed CORS origins; * allows any", long_help)]
    cors_origin: Vec<Origin>,
    /// Worker threads of each node, 1 to 1024. The nodes take the numbers of a list in turn
    /// [default: half the CPU cores]
    #[arg(long, env = "EVERMIND_WORKER_THREADS", value_name = "N,…")]
    #[arg(value_delimiter = ',', value_parser = parse_worker_threads)]
    #[arg(hide_short_help = true)]
    worker_threads: Vec<Option<u16>>,
    /// Enable TLS with generated certificates
    #[arg(long)]
    tls: bool,
    /// Run a small example workload, to explore the web console
    #[arg(long)]
    #[arg(help = "Run an example workload, for the web console", long_help)]
    demo: bool,
    /// Print one line of JSON instead of text when the cluster is ready
    #[arg(long)]
    #[arg(help = "Print one line of JSON when the cluster is ready", long_help)]
    json: bool,
}

/// Returns `None` for an empty text, because an empty variable counts as unset.
fn parse_worker_threads(text: &str) -> Result<Option<u16>, &'static str> {
    match text.parse() {
        Ok(count @ 1..=1024) => Ok(Some(count)),
        _ if text.is_empty() => Ok(None),
        _ => Err("use a number from 1 to 1024, or a list such as 4,1,2"),
    }
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let ports = Ports::claim(args.host, args.port, args.nodes)?;
    let mut directory = Directory::open(args.data_dir.as_deref())?;
    directory.check_node_count(args.nodes)?;
    if args.tls {
        directory.use_tls()?;
    } else if !args.host.is_loopback() {
        say!("warning: other machines can connect without TLS; --tls enables it");
    }
    let key = directory.write_new_key()?;
    let token = directory.write_new_admin_token()?;
    directory.write_new_cluster_secret()?;
    let outcome = single_threaded()?.block_on(run_cluster(args, &ports, &directory, key, token));
    directory.close();
    outcome.map(|()| ExitCode::SUCCESS)
}

async fn run_cluster(
    args: &Args,
    ports: &Ports,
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

    let count = announce::count(args.nodes.into());
    say!("starting {count}, data in {}", directory.path().display());
    let (stop, stopped) = watch::channel(Stop::None);
    let mut nodes = Vec::new();
    let mut running = JoinSet::new();
    let mut worker_threads = args.worker_threads.iter().flatten().cycle();
    for id in 1..=args.nodes {
        let mut node = Node::new(id, ports, args.rate_limit, &args.cors_origin, directory)?;
        if let Some(count) = worker_threads.next() {
            node.command
                .extend(["--worker-threads".to_owned(), count.to_string()]);
        }
        let (pid, exit) = node.start(stopped.clone())?;
        running.spawn(exit);
        nodes.push((node, pid));
    }

    let start = async {
        bootstrap::if_empty(&nodes, directory, &admin_token).await?;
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
        debug_build::warn();
        let credentials = Credentials {
            api_key,
            licence_key,
            admin_token,
        };
        let text = if args.json {
            announce::json(&nodes, &credentials, directory)?
        } else {
            announce::text(&nodes, &credentials, directory, args.demo)
        };
        let start_demo = || Demo::start(&nodes, directory, &credentials.api_key);
        let demo = args.demo.then(start_demo).transpose()?;
        let registration = register(&nodes, credentials, directory)?;
        output::write(&text).map(|()| (registration, demo))
    });
    let outcome = match outcome {
        Ok((_registration, demo)) => {
            report_exits(&mut running, &nodes, &mut stop_signal).await;
            if let Some(demo) = demo {
                demo.stop().await;
            }
            Ok(())
        }
        Err(failure) => Err(failure),
    };
    stop_nodes(&stop, &mut running, stop_signal).await;
    outcome
}

/// Lets this user's other commands find the cluster, or warns that they will not.
fn register(
    nodes: &[(Node, u32)],
    credentials: Credentials,
    directory: &Directory,
) -> Result<Option<Registration>, Failure> {
    let context = Context {
        urls: nodes.iter().map(|(node, _)| node.http.clone()).collect(),
        ca: directory.ca()?,
        api_key: Some(credentials.api_key),
        admin_token: Some(credentials.admin_token),
        ..Context::default()
    };
    if let Some(name) = Contexts::load().ok().and_then(|contexts| contexts.current) {
        say!("warning: commands use the current context `{name}`, not this cluster");
        let url = &context.urls[0];
        say!("hint: add --url {url}, or run `evermind context use --none`");
    }
    let dev = RunningDev {
        context,
        licence_key: credentials.licence_key,
    };
    let registration = dev.register().inspect_err(|error| {
        let directory = running_dev::directory();
        let directory = directory.display();
        say!("warning: commands will not find this cluster: cannot use {directory}: {error}");
    });
    Ok(registration.ok())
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
