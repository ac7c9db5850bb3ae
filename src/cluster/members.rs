//! The commands that change the members of the cluster.

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{Client, ClusterInfo, Code, Error, JoinToken, Response};
use serde_json::json;

use super::quorum::Quorum;
use super::views::{self, View, query_all};
use super::wait::{Goal, wait};
use crate::cli::admin_connection::AdminConnection;
use crate::cli::exit::{Failure, UNAVAILABLE};
use crate::cli::output::{self, Output};
use crate::cli::runtime::single_threaded;
use crate::cli::stderr::say;

/// The time for a node to apply the raised level.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that hangs delays a query of all nodes by this long.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Create a token with which a new node can join
    ///
    /// Start the new node with an empty --data-dir:
    ///   evermind serve --join n1:7610 --join-token-file token --data-dir /var/lib/evermind …
    /// If it has the address of a lost node, it takes that node's place.
    #[command(verbatim_doc_comment)]
    Token {
        /// How many nodes may join with it
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
        uses: u32,
        /// How long it is valid
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
        ttl: Duration,
        /// Take the place of this node, at any address, once the new node has kept up for 10 s
        #[arg(long, value_name = "NODE", conflicts_with_all = ["uses", "no_replace"])]
        replaces: Option<u64>,
        /// Refuse a node that has the address of a member
        #[arg(long)]
        no_replace: bool,
        #[command(flatten)]
        common: Common,
    },
    /// Let a node vote, once it has caught up
    Promote {
        #[arg(help = NODE)]
        node: u64,
        #[command(flatten)]
        change: Change,
    },
    /// Let a node follow without a vote
    Demote {
        #[arg(help = NODE)]
        node: u64,
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        anyway: Anyway,
    },
    /// Remove a node; its id is never used again
    ///
    /// The node ends with an error once it has left. To return, it must join with an empty --data-dir.
    #[command(verbatim_doc_comment)]
    Remove {
        #[arg(help = NODE)]
        node: u64,
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        anyway: Anyway,
    },
    /// Let a new node take the place of another one, in one step
    Replace {
        /// Number of the node that leaves
        old: u64,
        /// Number of the node that joined for it
        new: u64,
        #[command(flatten)]
        change: Change,
    },
    /// Let another node lead
    TransferLeader {
        /// Number of the next leader [default: the node with the longest log]
        node: Option<u64>,
        #[command(flatten)]
        common: Common,
    },
    /// Finish an upgrade, when every node runs the new version
    ///
    /// Turns on what only the new version knows. After that, older versions cannot be started again.
    #[command(verbatim_doc_comment)]
    Upgrade {
        #[command(flatten)]
        common: Common,
    },
    /// Wait until every node is up and has the role that it is to have
    Wait {
        /// How long to wait; then the command exits with code 69
        #[arg(long, value_name = "TIME", default_value = "1m", value_parser = humantime::parse_duration)]
        timeout: Duration,
        #[command(flatten)]
        common: Common,
    },
}

const NODE: &str = "Number of the node, as `evermind cluster` shows it";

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
    /// How long to wait until the cluster has changed; the change continues after that
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = humantime::parse_duration)]
    timeout: Duration,
}

/// The consent to a change for which the other nodes are not enough yet.
#[derive(Debug, clap::Args)]
pub(super) struct Anyway {
    /// Begin even if too few of the other nodes are up; the node votes until enough of them are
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
    output::print(common.json, outcome, Failure::from)
}

/// An error of the server is in the inner result.
async fn carry_out(
    command: &Command,
    client: &Client,
    observer: &Client,
) -> Result<Result<Output, Error>, Failure> {
    // A change would go to either cluster.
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
            let created = client
                .create_join_token(*uses, ttl_ms, *replaces, *no_replace)
                .await;
            return Ok(created.map(|token| show_token(token, *uses)));
        }
        Command::TransferLeader { node, .. } => {
            let transferred = client.transfer_leadership(*node).await;
            let leader = node.map_or_else(|| "another node".to_owned(), |n| format!("node {n}"));
            return Ok(transferred.map(|()| done(&format!("{leader} leads now"))));
        }
        Command::Upgrade { .. } => {
            if let Err(error) = client.raise_level().await {
                return Ok(Err(error));
            }
            let level = wait(observer, UPGRADE_TIMEOUT, Goal::Upgraded).await?.level;
            return Ok(Ok(done(&format!("the cluster is at level {level}"))));
        }
        Command::Wait { timeout, .. } => {
            wait(observer, *timeout, Goal::AllUp).await?;
            return Ok(Ok(done("every node is up and has its role")));
        }
        Command::Promote { node, change } => (*node, "voter", None, change, false),
        Command::Demote {
            node,
            change,
            anyway,
        } => (*node, "learner", None, change, anyway.force),
        Command::Remove {
            node,
            change,
            anyway,
        } => (*node, "leaving", None, change, anyway.force),
        Command::Replace { old, new, change } => (*new, "voter", Some(*old), change, false),
    };
    if role != "voter" && !force {
        check_rest(&views, node)?;
    }
    let mut changed = client.change_member(node, role, replaces, false).await;
    // Only now, because version 0.1.0 refuses the field.
    if force
        && changed
            .as_ref()
            .is_err_and(|error| error.code() == Some(&Code::ClusterConflict))
    {
        changed = client.change_member(node, role, replaces, true).await;
    }
    if let Err(error) = changed {
        return Ok(Err(error));
    }
    let goal = Goal::Changed {
        node,
        role,
        replaces,
    };
    wait(observer, change.timeout, goal).await?;
    Ok(Ok(done(&match (role, replaces) {
        ("leaving", _) => format!("node {node} has left the cluster"),
        (_, Some(old)) => format!("node {node} has taken the place of node {old}"),
        (role, None) => format!("node {node} is a {role}"),
    })))
}

/// Fails if the voters without `node` would have no majority that is up. The server checks this too,
/// except in version 0.1.0.
fn check_rest(views: &[View], node: u64) -> Result<(), Failure> {
    let votes = |info: &ClusterInfo| info.members.iter().any(|m| m.id == node && m.voter);
    let quorum = Quorum::of(views).filter(|_| views::known(views).any(votes));
    let Some(down) = quorum.and_then(|quorum| quorum.too_few_without(node)) else {
        return Ok(());
    };
    let down: Vec<_> = down.iter().map(|id| format!("node {id}")).collect();
    let down = down.join(" and ");
    Err(Failure::new(format!(
        "without node {node} the others would have no majority, because {down} is not up"
    ))
    .hint(format!(
        "start {down}, or remove it first; with --force, node {node} leaves as soon as enough others are up"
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
            "with TLS, first make its certificate: evermind tls sign --dir DIR --node {node}=HOST"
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
