//! `evermind cluster ok-to-stop`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use evermind_client::{Client, ClusterInfo};
use evermind_process::duration::parse_duration;
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::runtime::single_threaded;
use evermind_raft::api::SILENCE_MAX;
use evermind_raft::node::Timing;
use serde_json::json;

use super::majority::{Liveness, Nodes};
use super::poll::poll;
use super::select::{Selected, no_such_node};
use super::views::View;
use crate::cli::output;
use crate::cli::status_connection::StatusConnection;

/// Check that the cluster keeps its majority if a node stops
///
/// Exits with code 0 if it does, and otherwise with 69 and the reason. A node counts only if it
/// votes, responds to the leader while this command runs, and has been healthy for 10s without a
/// break. After a restart or an election, the command waits for that by itself. A voter that is
/// being removed does not count. The command reserves nothing: stop one node at a time.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name or id of the node to stop [default: any one node]
    node: Option<String>,
    /// Time to wait for a positive answer; the check itself may take 16s, or longer if a node hangs
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    #[arg(help = "Time to wait for a positive answer", long_help)]
    wait: Duration,
    #[command(flatten)]
    connection: StatusConnection,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let (client, is_operator) = args.connection.client_of_all()?;
    let checked = check((&client, is_operator), args.node.as_deref(), args.wait);
    let why = single_threaded()?.block_on(checked)?.err();
    if args.json {
        output::line(&json!({ "ok": why.is_none(), "reason": why }).to_string())?;
    } else if why.is_none() {
        let node = args.node.as_deref().unwrap_or("any one node");
        output::line(&format!("{node} may stop now"))?;
    }
    why.map_or(Ok(ExitCode::SUCCESS), |why| {
        let hint = "wait until every node is up and votes (`evermind cluster wait`); with fewer than 3 voters, none can stop";
        let failure = Failure::new(format!("not safe to stop: {why}"));
        Err(failure.hint(hint).code(UNAVAILABLE))
    })
}

/// Waits for up to `wait` until the cluster can spare `node`, or else any one node. The inner error
/// is the reason why it cannot.
pub(super) async fn check(
    cluster: (&Client, bool),
    node: Option<&str>,
    wait: Duration,
) -> Result<Result<(), String>, Failure> {
    let check = |liveness: Liveness<'_>| {
        let Some(node) = node else {
            return liveness.check_without_any().map(Ok);
        };
        match stopped(liveness.cluster, node) {
            Ok(ids) => (liveness.check_without(&ids).map(Ok))
                .map_err(|why| format!("without {node}, {why}")),
            Err(failure) => Ok(Err(failure)),
        }
    };
    let are_up = |views: &[View], began| check(Liveness::of(views, began)?);
    let are_stable = |views: &[View], began| check(Liveness::of(views, began)?.only_stable());
    let began = Instant::now();
    // Every running member responds to the leader within `SILENCE_MAX`.
    match poll(cluster, wait.max(SILENCE_MAX), are_up).await? {
        Ok(Ok(())) => {}
        Ok(Err(failure)) => return Err(failure),
        Err(why) => return Ok(Err(why)),
    }
    // Enough nodes are up now. They get the time to prove themselves, however short `--wait` is.
    let left = wait.saturating_sub(began.elapsed());
    let timeout = left.max(Timing::DEFAULT.promotion + SILENCE_MAX);
    match poll(cluster, timeout, are_stable).await? {
        Ok(found) => found.map(Ok),
        Err(why) => Ok(Err(why)),
    }
}

/// Returns the members that stop with `node`. Fails for an unknown id, which may be a typo.
fn stopped(cluster: &ClusterInfo, node: &str) -> Result<Nodes, Failure> {
    let ids = Selected::find(cluster, node)?.ids(cluster);
    let is_member = |id: &u64| cluster.members.iter().any(|member| member.id == *id);
    if ids.iter().all(is_member) {
        return Ok(ids);
    }
    Err(no_such_node(node))
}
