//! `evermind healthcheck`: the health check of the container image, which has no curl.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, ConnectError, Resolver};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::runtime::single_threaded;
use evermind_server::tls::local_config;

use crate::cli::client_error::to_failure;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Check that a node is ready
///
/// Exits with code 0 if GET /readyz returns 200 within 3 s, and with code 69 otherwise. Without
/// --url, checks the local node over HTTP or HTTPS and does not verify its host name.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(
        long,
        value_name = "URL",
        help = "Address of the node [default: from EVERMIND_LISTEN if set, else \
                http://127.0.0.1:7601]"
    )]
    url: Option<String>,
    /// CA certificate (PEM) for verifying an https:// node
    #[arg(long, env = "EVERMIND_TLS_CA", value_name = "FILE")]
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
    let listen = std::env::var("EVERMIND_LISTEN").ok();
    let local = |uses_tls| local_url(listen.as_deref(), uses_tls);
    let url = (args.url.clone()).unwrap_or_else(|| local(args.ca_file.is_some()));
    let client = client(args, &url)?;
    let runtime = single_threaded()?;
    let (why, connect_error) = match runtime.block_on(is_ready(&client)) {
        Ok(true) => return Ok(ExitCode::SUCCESS),
        Ok(false) => {
            // The node may use TLS through flags or a file that this process cannot see.
            if args.url.is_none()
                && url != local(true)
                && runtime.block_on(is_ready(&self::client(args, &local(true))?)) == Ok(true)
            {
                return Ok(ExitCode::SUCCESS);
            }
            (String::new(), None)
        }
        Err((why, connect_error)) => (format!(": {why}"), connect_error),
    };
    let hint = if url == DEFAULT_URL {
        "the default URL is node 1 of `evermind dev`; for `evermind serve`, set --url http://127.0.0.1:7600"
    } else if connect_error.is_some_and(ConnectError::is_certificate) {
        "run `evermind tls check`; --ca-file must match the node's --tls-ca, and the certificate must list the host of --url"
    } else {
        "the node is unreachable or has no leader yet: check its log and --url, which must use https:// if the node has TLS"
    };
    Err(Failure::new(format!("{url} is not ready{why}"))
        .hint(hint)
        .code(UNAVAILABLE))
}

fn client(args: &Args, url: &str) -> Result<Client, Failure> {
    let unusable = |why: String| {
        Failure::usage(format!("cannot read --ca-file: {why}")).hint("use the node's --tls-ca")
    };
    let read = |file: &PathBuf| {
        std::fs::read(file).map_err(|error| unusable(format!("{}: {error}", file.display())))
    };
    let pem = args.ca_file.as_ref().map(read).transpose()?;
    // /readyz needs no API key.
    let client = Client::without_key([url])
        .map_err(to_failure)?
        .with_response_timeout(TIMEOUT);
    Ok(match (&args.url, pem) {
        (None, pem) => client.with_tls(local_config(pem.as_deref()).map_err(unusable)?),
        (Some(_), Some(pem)) => client.with_ca(&pem).map_err(to_failure)?,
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
