//! The commands that change cluster membership.

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{
    Client, ClusterInfo, Code, Error, JoinToken, JoinTokenRequest, MemberRequest, Response,
    WantedRole,
};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::json;

use super::quorum::Quorum;
use super::views::{self, View, query_all};
use super::wait::{Goal, wait};
use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::output::{self, Output};

/// Timeout for a node to apply the new cluster version.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Create a join token for a new node
    ///
    /// Start the new node with an empty --data-dir:
    ///   evermind serve --join n1:7610 --join-token-file token --data-dir /var/lib/evermind …
    /// If the new node has the address of a failed member, it replaces that member.
    #[command(verbatim_doc_comment)]
    Token {
        /// Number of nodes that may join with the token
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
        uses: u32,
        /// Time until the token expires
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
        ttl: Duration,
        /// Id of the member to replace. The new node replaces it once the new node has stayed
        /// caught up with the leader for 10 s. The two nodes may have different addresses
        #[arg(long, value_name = "NODE", conflicts_with_all = ["uses", "no_replace"])]
        replaces: Option<u64>,
        /// Reject a new node that has the address of an existing member
        #[arg(long)]
        no_replace: bool,
        #[command(flatten)]
        common: Common,
    },
    /// Promote a learner to a voter once it has caught up
    Promote {
        #[arg(help = NODE)]
        node: u64,
        #[command(flatten)]
        change: Change,
    },
    /// Demote a voter to a learner
    Demote {
        #[arg(help = NODE)]
        node: u64,
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        anyway: Anyway,
    },
    /// Remove a node from the cluster; its id is never reused
    ///
    /// The node exits with an error once it has been removed. To add it again, join it with an
    /// empty --data-dir.
    #[command(verbatim_doc_comment)]
    Remove {
        #[arg(help = NODE)]
        node: u64,
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        anyway: Anyway,
    },
    /// Replace a member with a newly joined node in one step
    Replace {
        /// Id of the node to remove
        old: u64,
        /// Id of the node that replaces it
        new: u64,
        #[command(flatten)]
        change: Change,
    },
    /// Transfer leadership to another node
    TransferLeader {
        /// Id of the new leader [default: the node with the most recent log]
        node: Option<u64>,
        #[command(flatten)]
        common: Common,
    },
    /// Finalise a rolling upgrade by raising the cluster version
    ///
    /// Run this once every node runs the new binary. It enables the new version's features; older
    /// binaries can no longer be started afterwards.
    #[command(verbatim_doc_comment)]
    Upgrade {
        #[command(flatten)]
        common: Common,
    },
    /// Wait until every node is up and all membership changes are complete
    Wait {
        /// Maximum time to wait; exits with code 69 on timeout
        #[arg(long, value_name = "TIME", default_value = "1m", value_parser = humantime::parse_duration)]
        timeout: Duration,
        #[command(flatten)]
        common: Common,
    },
}

const NODE: &str = "Node id, as shown by `evermind cluster`";

#[derive(Debug, clap::Args)]
pub(super) struct Common {
    #[command(flatten)]
    connection: AdminConnection,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct Change {
    #[command(flatten)]
    common: Common,
    /// Maximum time to wait for the change; the change continues after a timeout
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = humantime::parse_duration)]
    timeout: Duration,
}

#[derive(Debug, clap::Args)]
pub(super) struct Anyway {
    /// Proceed even if the other voters that are up do not form a quorum; the change takes effect
    /// once enough voters are up
    #[arg(long)]
    force: bool,
}

pub(super) fn run(command: &Command) -> Result<ExitCode, Failure> {
    let common = match command {
        Command::Token { common, .. }
        | Command::TransferLeader { common, .. }
        | Command::Upgrade { common }
        | Command::Wait { common, .. } => common,
        Command::Promote { change, .. }
        | Command::Demote { change, .. }
        | Command::Remove { change, .. }
        | Command::Replace { change, .. } => &change.common,
    };
    let client = common.connection.client()?;
    let observer = common.connection.client()?;
    let observer = observer.with_response_timeout(QUERY_TIMEOUT);
    let outcome = single_threaded()?.block_on(carry_out(command, &client, &observer))?;
    output::print(common.json, outcome, to_failure)
}

/// Runs a `cluster` subcommand. The inner `Result` holds the error of a failed API request.
async fn carry_out(
    command: &Command,
    client: &Client,
    observer: &Client,
) -> Result<Result<Output, Error>, Failure> {
    // With nodes of two clusters in --url, the change could go to either cluster.
    let views = query_all(observer, true).await;
    if let Some(failure) = views::mixed(&views) {
        return Err(failure);
    }
    let (node, role, replaces, change, force) = match command {
        Command::Token {
            uses,
            ttl,
            replaces,
            no_replace,
            ..
        } => {
            let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
            let request = JoinTokenRequest {
                uses: Some(*uses),
                ttl_ms: Some(ttl_ms),
                replaces: *replaces,
                no_replace: *no_replace,
                soft_fail: false,
            };
            let created = client.create_join_token(&request).await;
            return Ok(created.map(|token| show_token(token, *uses)));
        }
        Command::TransferLeader { node, .. } => {
            let transferred = client.transfer_leadership(*node).await;
            let leader = node.map_or_else(|| "another node".to_owned(), |n| format!("node {n}"));
            return Ok(transferred.map(|()| done(&format!("{leader} is now the leader"))));
        }
        Command::Upgrade { .. } => {
            if let Err(error) = client.raise_level().await {
                return Ok(Err(error));
            }
            let level = wait(observer, UPGRADE_TIMEOUT, Goal::Upgraded).await?.level;
            return Ok(Ok(done(&format!("the cluster version is {level}"))));
        }
        Command::Wait { timeout, .. } => {
            wait(observer, *timeout, Goal::AllUp).await?;
            return Ok(Ok(done("all nodes are up; no changes are pending")));
        }
        Command::Promote { node, change } => (*node, WantedRole::Voter, None, change, false),
        Command::Demote {
            node,
            change,
            anyway,
        } => (*node, WantedRole::Learner, None, change, anyway.force),
        Command::Remove {
            node,
            change,
            anyway,
        } => (*node, WantedRole::Leaving, None, change, anyway.force),
        Command::Replace { old, new, change } => {
            (*new, WantedRole::Voter, Some(*old), change, false)
        }
    };
    if role != WantedRole::Voter && !force {
        check_rest(&views, node)?;
    }
    let mut request = MemberRequest {
        role: role.clone(),
        replaces,
        ..MemberRequest::default()
    };
    let mut changed = client.change_member(node, &request).await;
    // Send `force` only when needed, because version 0.1.0 rejects the field.
    if force
        && changed
            .as_ref()
            .is_err_and(|error| error.code() == Some(&Code::ClusterConflict))
    {
        request.force = true;
        changed = client.change_member(node, &request).await;
    }
    if let Err(error) = changed {
        return Ok(Err(error));
    }
    let goal = Goal::Changed {
        node,
        role: &role,
        replaces,
    };
    wait(observer, change.timeout, goal).await?;
    Ok(Ok(done(&match (role, replaces) {
        (WantedRole::Leaving, _) => format!("node {node} has left the cluster"),
        (_, Some(old)) => format!("node {node} replaced node {old}"),
        (role, None) => format!("node {node} is a {role}"),
    })))
}

/// Fails if removing `node` from the voters would leave no quorum of live voters. Servers newer
/// than version 0.1.0 check this too.
fn check_rest(views: &[View], node: u64) -> Result<(), Failure> {
    let votes = |info: &ClusterInfo| info.members.iter().any(|m| m.id == node && m.voter);
    let quorum = Quorum::of(views).filter(|_| views::known(views).any(votes));
    let Some(down) = quorum.and_then(|quorum| quorum.too_few_without(node)) else {
        return Ok(());
    };
    let down: Vec<_> = down.iter().map(|id| format!("node {id}")).collect();
    let down = down.join(" and ");
    Err(Failure::new(format!(
        "without node {node} the other voters would have no majority, because {down} is not up"
    ))
    .hint(format!(
        "start {down}, or remove it first; with --force, node {node} leaves as soon as enough other voters are up"
    ))
    .code(UNAVAILABLE))
}

fn show_token(token: Response<JoinToken>, uses: u32) -> Output {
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

fn done(text: &str) -> Output {
    Output {
        json: json!({ "done": text }).to_string(),
        text: format!("{text}\n"),
    }
}
