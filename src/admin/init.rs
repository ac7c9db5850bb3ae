//! `evermind init`: the settings and credentials of a new cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use evermind_client::Endpoint;
use evermind_process::exit::Failure;
use evermind_process::say;
use evermind_server::{HTTP_PORT, PEER_PORT, PeerAddress, REDIS_PORT, TlsName};

use super::node_file;
use crate::cli::contexts::{self, Context, Contexts};
use crate::cli::output;
use crate::cli::shell;

/// Create the configuration file for the nodes of a new cluster
///
/// Writes one file for all nodes, with a new CA and cluster secret, and saves the cluster's URLs
/// and admin token as the current context. Contacts no machine.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  evermind init a.example b.example c.example")]
pub(crate) struct Args {
    /// The machines of the initial members, usually three, by DNS name or IP address
    #[arg(required = true, value_name = "HOST[:PEERPORT]")]
    #[arg(help = "Hosts of the initial members, usually three", long_help)]
    nodes: Vec<PeerAddress>,
    /// File to write, with mode 0600; an existing file is never replaced
    #[arg(long, value_name = "FILE", default_value = "node.toml")]
    #[arg(help = "File to write", long_help)]
    out: PathBuf,
    /// Name of the context to save
    #[arg(long, value_name = "NAME", default_value = "default")]
    context: String,
    /// Another name for the nodes' certificates, such as a load balancer; repeatable
    #[arg(long, value_name = "NAME")]
    #[arg(help = "Another name for the certificates; repeatable", long_help)]
    tls_name: Vec<TlsName>,
    /// The nodes' URLs from outside, such as from a Docker host
    ///
    /// Give one URL for each node, in their order. `context env`, `context export` and `console`
    /// print these URLs. A node's certificate has the host of its --advertise-http.
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    #[arg(
        help = "The nodes' URLs from outside, as from a Docker host",
        long_help
    )]
    public_url: Vec<Endpoint>,
    /// Also accept Redis lock clients, with TLS, on port 7800
    #[arg(long)]
    #[arg(help = "Also accept Redis lock clients, on port 7800", long_help)]
    redis: bool,
    /// Succeed and change nothing if the file exists
    #[arg(long)]
    if_missing: bool,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let redis_port = args.redis.then_some(REDIS_PORT);
    check(&args.nodes, redis_port)?;
    if !args.public_url.is_empty() && args.public_url.len() != args.nodes.len() {
        return Err(Failure::usage("--public-url needs one URL for each node")
            .hint("separate the URLs with commas, in the order of the nodes"));
    }
    if let Some(url) = args.public_url.iter().find(|url| !url.is_https()) {
        return Err(Failure::usage(format!("{url} does not use TLS"))
            .hint("the nodes accept only TLS: give --public-url with https://"));
    }
    let out = args.out.display();
    if args.out.symlink_metadata().is_ok() {
        if args.if_missing {
            say!("{out} exists: nothing was changed");
            warn_of_lost_context(args);
            return Ok(ExitCode::SUCCESS);
        }
        return Err(Failure::usage(format!("{out} already exists")).hint(
            "it may hold the secrets of a running cluster; for another cluster, set --out and --context",
        ));
    }
    let nodes: Vec<String> = args.nodes.iter().map(short).collect();
    let tls_names: Vec<String> = args.tls_name.iter().map(|name| name.0.clone()).collect();
    let file = node_file::create(&nodes, &tls_names, redis_port)?;
    let urls: Vec<_> = args.nodes.iter().map(|node| node.url(HTTP_PORT)).collect();
    let public_urls = args.public_url.iter().map(Endpoint::to_string);
    let context = Context {
        public_urls: urls.iter().cloned().zip(public_urls).collect(),
        urls,
        nodes,
        admin_token: Some(file.admin_token),
        ca: Some(file.ca),
        ..Context::default()
    };
    // The file appears last: without the admin token in the context it would be useless.
    let unwritten = |error: io::Error| unwritten(&args.out, &error);
    let staged = node_file::stage(&args.out, &file.text).map_err(unwritten)?;
    Contexts::update(|all| {
        let is_taken = all.by_name.contains_key(&args.context);
        all.add(&args.context, context).map_err(|failure| {
            if !is_taken {
                return failure;
            }
            failure
                .hint("choose another name with --context; `evermind context` manages the contexts")
        })
    })?;
    let renamed = staged.persist_noclobber(&args.out);
    renamed.map_err(|error| unwritten(error.error))?;
    node_file::sync_directory(&args.out).map_err(unwritten)?;
    if args.nodes.len() < 3 {
        say!("warning: a cluster of fewer than three nodes stops if one of them fails");
    }
    output::write(&next_steps(args, &contexts::path()?))?;
    Ok(ExitCode::SUCCESS)
}

/// A lost context is no error, because the nodes can start and serve without it.
fn warn_of_lost_context(args: &Args) {
    let out = args.out.display();
    let name = &args.context;
    if Contexts::load().is_ok_and(|all| !all.by_name.contains_key(name)) {
        say!("warning: {out} exists, but its context `{name}` with the admin token does not");
        say!(
            "hint: restore the contexts file; or, for a new CA and admin token, stop all nodes, delete {out} and run this command again"
        );
    }
}

fn check(nodes: &[PeerAddress], redis_port: Option<u16>) -> Result<(), Failure> {
    for (at, node) in nodes.iter().enumerate() {
        let host = &node.host;
        if nodes[..at].iter().any(|other| other.host == *host) {
            return Err(Failure::usage(format!("{host} is listed twice")).hint(
                "each node needs a host of its own; for a cluster on one machine, run `evermind dev`",
            ));
        }
        let port = node.port;
        if port == HTTP_PORT || Some(port) == redis_port {
            return Err(
                Failure::usage(format!("{node}: {port} is the port for clients")).hint(format!(
                    "omit the port, which selects {PEER_PORT} for the peers"
                )),
            );
        }
    }
    Ok(())
}

/// Returns an address without its port, if that is the default.
fn short(node: &PeerAddress) -> String {
    match node.port {
        PEER_PORT => node.host.to_string(),
        _ => node.to_string(),
    }
}

fn next_steps(args: &Args, contexts: &Path) -> String {
    let name = args.out.file_name().unwrap_or_default().to_string_lossy();
    let name = shell::quote(&name);
    let mut text = format!(
        "Wrote {}. It holds the cluster's secrets: keep it private.\n\
         Saved the admin token in {}, as the current context `{}`.\n\n\
         Copy the file to each machine, and run there:\n  evermind serve --config {name}\n\
         Then run here, once:\n  evermind cluster bootstrap\n",
        args.out.display(),
        contexts.display(),
        args.context,
    );
    if args.redis {
        let address = PeerAddress {
            port: REDIS_PORT,
            ..args.nodes[0].clone()
        };
        let hint = format!(
            "\nOpen port {REDIS_PORT} for Redis clients. They need the CA certificate and an API key:\n  \
             rediss://default:API_KEY@{address}\n"
        );
        text.push_str(&hint);
    }
    text
}

fn unwritten(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", path.display()))
        .hint("set --out to a new file in a directory that this user can write to")
}
