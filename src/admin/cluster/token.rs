//! `evermind cluster token`, for nodes that are started without seeds.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{JoinToken, JoinTokenRequest, Response};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;

use super::views::{self, QUERY_TIMEOUT, query_all};
use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::duration::as_ms;
use crate::cli::output::{self, Output};

/// Create a join token for a new node (deprecated: use `evermind cluster add`)
///
/// Start the new node with an empty --data-dir:
///   evermind serve --join n1:7610 --join-token-file token --data-dir /var/lib/evermind …
/// If the new node has the address of a failed member, it replaces that member.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(super) struct Args {
    /// Number of nodes that may join with the token
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    uses: u32,
    /// Time until the token expires
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
    ttl: Duration,
    /// Id of the member to replace. The new node replaces it once the new node has stayed caught up
    /// with the leader for 10 s. The two nodes may have different addresses
    #[arg(long, value_name = "NODE", conflicts_with_all = ["uses", "no_replace"])]
    replaces: Option<u64>,
    /// Reject a new node that has the address of an existing member
    #[arg(long)]
    no_replace: bool,
    #[command(flatten)]
    connection: AdminConnection,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let (client, runtime) = (args.connection.client()?, single_threaded()?);
    let observer = client.clone().with_response_timeout(QUERY_TIMEOUT);
    if let Some(failure) = views::mixed(&runtime.block_on(query_all(&observer, true))) {
        return Err(failure);
    }
    let request = JoinTokenRequest {
        uses: Some(args.uses),
        ttl_ms: Some(as_ms(args.ttl)),
        replaces: args.replaces,
        no_replace: args.no_replace,
        soft_fail: false,
    };
    let created = runtime.block_on(client.create_join_token(&request));
    let shown = created.map(|token| show(token, args.uses));
    output::print(args.json, shown, to_failure)
}

fn show(token: Response<JoinToken>, uses: u32) -> Output {
    let expires = &token.value.expires_at;
    let nodes = match (token.value.node, uses) {
        (Some(node), _) => format!("node {node}"),
        (None, 1) => "1 node".to_owned(),
        (None, uses) => format!("{uses} nodes"),
    };
    say!("valid until {expires}, for {nodes}");
    if let Some(node) = token.value.node {
        say!(
            "with TLS, first create the node's certificate: evermind tls sign --dir DIR --node {node}=HOST"
        );
    }
    Output {
        json: token.body,
        text: token.value.token + "\n",
    }
}
