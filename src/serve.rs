//! `evermind serve`: runs a node, using the client library's DNS resolver and URL parser.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::ArgMatches;
use evermind_client::{Endpoint, Resolver};
use evermind_process::exit::Failure;
use evermind_raft::peer::{Connect, PeerStream, Tcp};
use evermind_server::{Args, Environment};
use futures_util::future::BoxFuture;

use crate::cli::variables::with_sdk_variables;

/// Runs a node. `cli` is the clap definition of `evermind`, and `matches` the parsed arguments.
pub(crate) fn run(
    args: &Args,
    cli: clap::Command,
    matches: &ArgMatches,
) -> Result<ExitCode, Failure> {
    let flags = matches.subcommand_matches("serve");
    let flags = flags.expect("the command line has the `serve` subcommand");
    let environment = Environment {
        cli: with_sdk_variables(cli),
        connector: Arc::new(TcpWithDns),
        parse_url,
    };
    evermind_server::run(args, flags, environment)
}

/// Validates and normalises a URL the way that clients parse it. A node serves no path itself.
pub(crate) fn parse_url(url: &str) -> Result<String, String> {
    match url.parse::<Endpoint>() {
        Ok(endpoint) if endpoint.path().is_empty() => Ok(endpoint.to_string()),
        Ok(_) => Err(format!(
            "invalid endpoint {url:?}: expected http://host:port without a path"
        )),
        Err(error) => Err(error.to_string()),
    }
}

/// A TCP connector that resolves host names in the background.
pub(crate) struct TcpWithDns;

impl Connect for TcpWithDns {
    fn resolve<'a>(
        &'a self,
        address: &'a str,
        within: Duration,
    ) -> BoxFuture<'a, io::Result<Vec<String>>> {
        Box::pin(async move {
            let found = Resolver::system().resolve(address, within).await;
            let found = found.map_err(io::Error::other)?;
            Ok(found.iter().map(ToString::to_string).collect())
        })
    }

    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        Tcp.connect(address)
    }
}
