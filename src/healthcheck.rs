//! `evermind healthcheck`: the health check of the container image, which has no curl.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, ConnectError, Resolver};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::file;
use evermind_process::runtime::single_threaded;
use evermind_server::LocalNode;
use evermind_server::tls::local_config;

use crate::cli::client_error::to_failure;

/// Bounds the DNS lookup and the request, so that a hang is reported with its cause.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Check that a node is ready
///
/// Exits with code 0 if GET /readyz returns 200 within 3 s, and with code 69 otherwise. Without
/// --url, checks the local node that --config and the node's variables describe, over HTTP or
/// HTTPS, and does not verify its host name.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Address of the node [default: from the node's settings, else node 1 of `evermind dev`]
    #[arg(long, value_name = "URL")]
    #[arg(help = "Address of the node [default: from its settings]", long_help)]
    url: Option<String>,
    /// Configuration file of the node on this machine
    #[arg(long, env = "EVERMIND_CONFIG", value_name = "FILE")]
    #[arg(help = "The local node's settings", long_help)]
    config: Option<PathBuf>,
    /// CA certificate (PEM) for verifying an https:// node [default: from the node's settings]
    #[arg(long, value_name = "FILE")]
    #[arg(help = "CA certificate (PEM) of the node", long_help)]
    ca_file: Option<PathBuf>,
}

/// The address to check by default: node 1 of `evermind dev`.
const DEFAULT_URL: &str = "http://127.0.0.1:7601";

/// Returns the local URL of a node that was started with this `--listen`.
fn local_url(listen: Option<&str>, uses_tls: bool) -> String {
    let Some((host, port)) = listen.and_then(|listen| listen.trim().rsplit_once(':')) else {
        return DEFAULT_URL.to_owned();
    };
    let host = match host {
        "" | "0.0.0.0" => "127.0.0.1",
        "[::]" => "[::1]",
        host => host,
    };
    let scheme = if uses_tls { "https" } else { "http" };
    format!("{scheme}://{host}:{port}")
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let node = LocalNode::read(args.config.as_deref())?;
    let authorities = authorities(args, &node)?;
    let local = |uses_tls| local_url(node.listen.as_deref(), uses_tls);
    let url = (args.url.clone()).unwrap_or_else(|| local(authorities.is_some()));
    let client = |url: &str| client(args, url, authorities.as_deref());
    let runtime = single_threaded()?;
    let (why, connect_error) = match runtime.block_on(is_ready(&client(&url)?)) {
        Ok(true) => return Ok(ExitCode::SUCCESS),
        Ok(false) => {
            // The node may use TLS through flags or a file that this process cannot see.
            if args.url.is_none()
                && url != local(true)
                && runtime.block_on(is_ready(&client(&local(true))?)) == Ok(true)
            {
                return Ok(ExitCode::SUCCESS);
            }
            (String::new(), None)
        }
        Err((why, connect_error)) => (format!(": {why}"), connect_error),
    };
    let hint = if url == DEFAULT_URL {
        "the default URL is node 1 of `evermind dev`; for `evermind serve`, set --config or --url"
    } else if connect_error.is_some_and(ConnectError::is_certificate) {
        "--ca-file must be the CA of the node, and the certificate must list the host of --url"
    } else {
        "the node is unreachable or has no leader yet: check its log and --url, which must use https:// if the node has TLS"
    };
    Err(Failure::new(format!("{url} is not ready{why}"))
        .hint(hint)
        .code(UNAVAILABLE))
}

/// Returns the CA certificates for the node, as PEM.
fn authorities(args: &Args, node: &LocalNode) -> Result<Option<Vec<u8>>, Failure> {
    let Some(path) = args.ca_file.as_ref().or(node.tls_ca.as_ref()) else {
        return Ok((node.issuer.as_ref()).map(|issuer| issuer.authorities.clone().into_bytes()));
    };
    let option = if args.ca_file.is_some() {
        "--ca-file"
    } else {
        "--tls-ca"
    };
    Ok(Some(file::read(option, path)?.into_bytes()))
}

fn unusable(why: &str) -> Failure {
    Failure::usage(format!("cannot read --ca-file: {why}")).hint("use the node's --tls-ca")
}

fn client(args: &Args, url: &str, authorities: Option<&[u8]>) -> Result<Client, Failure> {
    // /readyz needs no API key. The node's environment may have a proxy for backups and issuers.
    let client = Client::without_key([url])
        .map_err(to_failure)?
        .without_proxy()
        .with_response_timeout(TIMEOUT);
    Ok(match (&args.url, authorities) {
        (None, pem) => client.with_tls(local_config(pem).map_err(|why| unusable(&why))?),
        (Some(_), Some(pem)) => client.with_ca(pem).map_err(to_failure)?,
        (Some(_), None) => client,
    })
}

/// Returns whether the node is ready, or the error if it is unreachable.
async fn is_ready(client: &Client) -> Result<bool, (String, Option<ConnectError>)> {
    let endpoint = &client.endpoints()[0];
    // The client would wait longer for DNS than an orchestrator waits for this command.
    let found = Resolver::system()
        .resolve(&endpoint.host_and_port(), TIMEOUT)
        .await;
    found.map_err(|error| (error.to_string(), Some(ConnectError::Dns)))?;
    client
        .is_ready(endpoint)
        .await
        .map_err(|error| (error.to_string(), error.connect_error()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_the_node_on_this_machine() {
        for (listen, url) in [
            (None, DEFAULT_URL),
            (Some(""), DEFAULT_URL),
            (Some("0.0.0.0:7600"), "http://127.0.0.1:7600"),
            (Some("[::]:7600"), "http://[::1]:7600"),
            (Some("10.0.0.7:80"), "http://10.0.0.7:80"),
        ] {
            assert_eq!(local_url(listen, false), url);
        }
        assert_eq!(
            local_url(Some("0.0.0.0:7600"), true),
            "https://127.0.0.1:7600"
        );
    }
}
