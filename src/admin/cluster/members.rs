//! The commands that change cluster membership.

mod upgrade;

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{Client, ClusterInfo, Code, Error, MemberRequest, WantedRole};
use evermind_lock::names::NodeName;
use evermind_process::duration::parse_duration;
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::runtime::single_threaded;
use serde_json::json;

use super::poll::poll;
use super::quorum::Quorum;
use super::select::{self, Selected};
use super::views::{self, QUERY_TIMEOUT, View, query_all};
use super::wait::{Goal, wait};
use super::{context, names};
use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::output::{self, Output};

/// The reason why a command stops. With `--json`, a failed request prints the server's response.
enum Stop {
    Request(Error),
    Other(Failure),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

struct Operator<'a> {
    client: Client,
    /// The client for status queries.
    observer: Client,
    /// The status at the start of the command.
    views: Vec<View>,
    /// The name of the context in use.
    context: Option<&'a str>,
}

pub(super) fn run(command: &Command) -> Result<ExitCode, Failure> {
    let common = command.common();
    let client = common.connection.client()?;
    let runtime = single_threaded()?;
    let observer = client.clone().with_response_timeout(QUERY_TIMEOUT);
    let views = runtime.block_on(query_all(&observer, true));
    // With nodes of two clusters in --url, the change could go to either cluster.
    if let Some(failure) = views::mixed_clusters_error(&views) {
        return Err(failure);
    }
    let operator = Operator {
        client,
        observer,
        views,
        context: common.connection.nodes.context()?.map(|(name, _)| name),
    };
    let outcome = match runtime.block_on(operator.execute(command)) {
        Ok(text) => Ok(Output {
            json: json!({ "done": text }).to_string(),
            text: text + "\n",
        }),
        Err(Stop::Request(error)) => Err(error),
        Err(Stop::Other(failure)) => return Err(failure),
    };
    output::print(common.json, outcome, to_failure)
}

impl Operator<'_> {
    /// Runs a command, and returns the sentence that describes its result.
    async fn execute(&self, command: &Command) -> Result<String, Stop> {
        let texts = |names: &[NodeName]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        Ok(match command {
            Command::Add {
                names,
                learner,
                no_wait,
                change,
            } => {
                let timeout = (!no_wait).then_some(change.timeout);
                self.add(&texts(names), *learner, timeout).await?
            }
            Command::Set { names, change } => self.set(&texts(names), change.timeout).await?,
            Command::Remove {
                node,
                change,
                anyway,
            } => self.remove(node, anyway.force, change.timeout).await?,
            Command::Promote { node, change } => {
                let cluster = self.status().await?;
                let (_, id) = select::members(&cluster, node)?;
                let role = (&WantedRole::Voter, None);
                self.request(id, role, false).await?;
                context::add_voters(self.context, &select::name_of(&cluster, id))?;
                context::follow(self.context, &cluster, &[id], &[])?;
                self.complete(id, role, change.timeout).await?;
                format!("{} is a voter", self.label(id))
            }
            Command::Demote {
                node,
                change,
                anyway,
            } => {
                let (_, id) = select::members(&self.status().await?, node)?;
                let role = (&WantedRole::Learner, None);
                self.request(id, role, anyway.force).await?;
                self.complete(id, role, change.timeout).await?;
                format!("{} is a learner", self.label(id))
            }
            Command::Replace { old, new, change } => {
                let cluster = self.status().await?;
                let (old, _) = select::members(&cluster, old)?;
                let new = select::successor(&cluster, new)?;
                if old == new {
                    let failure = Failure::usage("a node cannot replace itself");
                    return Err(failure.hint("`evermind cluster` shows the nodes").into());
                }
                check_order(&cluster, old, new)?;
                let (role, replaces) = (&WantedRole::Voter, Some(old));
                self.request(new, (role, replaces), false).await?;
                // The cluster completes the change even if this command is interrupted.
                let [left, came] = [old, new].map(|id| select::name_of(&cluster, id));
                if left != came {
                    context::add_voters(self.context, &came)?;
                    context::update(self.context, &[], &context::unused_hosts(&cluster, &left))?;
                }
                context::follow(self.context, &cluster, &[new], &[old])?;
                self.complete(new, (role, replaces), change.timeout).await?;
                format!("{} replaced {}", self.label(new), self.label(old))
            }
            Command::TransferLeader { node, .. } => self.transfer(node.as_deref()).await?,
            Command::Upgrade { force, .. } => {
                let cluster_version = upgrade::run(&self.client, &self.observer, *force).await?;
                format!("the cluster version is {cluster_version}")
            }
            Command::Wait { timeout, .. } => {
                wait(&self.observer, *timeout, Goal::AllUp).await?;
                "all nodes are up; no changes are pending".to_owned()
            }
        })
    }

    /// Returns a status in which to look up names.
    async fn status(&self) -> Result<ClusterInfo, Failure> {
        let any = |views: &[View], _| {
            let best = views::freshest_status(views).cloned();
            best.ok_or_else(|| views::why_no_leader(views))
        };
        if let Some(cluster) = views::freshest_status(&self.views) {
            return Ok(cluster.clone());
        }
        let cluster = poll((&self.observer, true), QUERY_TIMEOUT, any).await?;
        cluster.map_err(|why| {
            let hint = "check that the cluster is running, and the URLs of the context or --url";
            Failure::new(why).hint(hint).code(UNAVAILABLE)
        })
    }

    fn label(&self, id: u64) -> String {
        views::label(&self.views, id)
    }

    async fn add(
        &self,
        names: &[String],
        is_learner: bool,
        timeout: Option<Duration>,
    ) -> Result<String, Stop> {
        let role = if is_learner {
            WantedRole::Learner
        } else {
            WantedRole::Voter
        };
        if let Some(cluster) = views::freshest_status(&self.views) {
            names::refuse_occupied(cluster, names)?;
        }
        names::change(&self.client, names, role, false).await?;
        context::update(self.context, names, &[])?;
        if !is_learner {
            context::add_voters(self.context, names)?;
        }
        let Some(timeout) = timeout else {
            return Ok(format!("admitted {}", names.join(", ")));
        };
        let cluster = wait(&self.observer, timeout, Goal::Added(names)).await?;
        context::follow(self.context, &cluster, &ids(&cluster, names), &[])?;
        Ok(format!("added {}", names.join(", ")))
    }

    async fn set(&self, names: &[String], timeout: Duration) -> Result<String, Stop> {
        let names::Difference { added, removed } =
            names::compare(&self.observer, names, timeout).await?;
        names::change(&self.client, &added, WantedRole::Voter, false).await?;
        // A node would check each removal alone, and count the other leaving voters as down.
        names::change(&self.client, &removed, WantedRole::Leaving, true).await?;
        context::add_voters(self.context, &added)?;
        let cluster = self.status().await?;
        context::update(
            self.context,
            &added,
            &context::unused_hosts(&cluster, &removed),
        )?;
        context::follow(self.context, &cluster, &[], &ids(&cluster, &removed))?;
        wait(&self.observer, timeout, Goal::Removed(&removed)).await?;
        let changes = [("admitted", added), ("removed", removed)].into_iter();
        let changes = changes.filter(|(_, names)| !names.is_empty());
        let changes = changes.map(|(verb, names)| format!("{verb} {}", names.join(", ")));
        let changes = changes.reduce(|all, next| format!("{all}; {next}"));
        Ok(changes.unwrap_or_else(|| "these names are admitted already".to_owned()))
    }

    async fn remove(&self, node: &str, force: bool, timeout: Duration) -> Result<String, Stop> {
        let cluster = self.status().await?;
        let name = match Selected::find(&cluster, node)? {
            Selected::Name(name) => [name],
            Selected::Id(id) => {
                let role = (&WantedRole::Leaving, None);
                self.request(id, role, force).await?;
                // During a replacement, another member has the name.
                let mut left = select::name_of(&cluster, id);
                left.retain(|name| {
                    cluster
                        .members
                        .iter()
                        .all(|m| m.id == id || m.name != *name)
                });
                context::update(self.context, &[], &context::unused_hosts(&cluster, &left))?;
                context::follow(self.context, &cluster, &[], &[id])?;
                self.complete(id, role, timeout).await?;
                return Ok(format!("{} has left the cluster", self.label(id)));
            }
        };
        names::change(&self.client, &name, WantedRole::Leaving, force).await?;
        context::update(self.context, &[], &context::unused_hosts(&cluster, &name))?;
        context::follow(self.context, &cluster, &[], &ids(&cluster, &name))?;
        wait(&self.observer, timeout, Goal::Removed(&name)).await?;
        let [name] = name;
        if cluster.members.iter().all(|member| member.name != name) {
            return Ok(format!("{name} is no longer admitted"));
        }
        Ok(format!("{name} has left the cluster"))
    }

    async fn transfer(&self, node: Option<&str>) -> Result<String, Stop> {
        let id = match node {
            Some(node) => Some(select::members(&self.status().await?, node)?.1),
            None => None,
        };
        self.client.transfer_leadership(id).await?;
        let leader = match id {
            Some(id) => Some(id),
            None => views::freshest_status(&query_all(&self.observer, true).await)
                .and_then(|now| now.leader),
        };
        let leader = leader.map_or_else(|| "another node".to_owned(), |id| self.label(id));
        Ok(format!("{leader} is now the leader"))
    }

    /// Asks the cluster to give the member `node` a role, in which it may replace another member.
    async fn request(
        &self,
        node: u64,
        (role, replaces): (&WantedRole, Option<u64>),
        force: bool,
    ) -> Result<(), Stop> {
        if *role != WantedRole::Voter && !force {
            check_rest(&self.views, node)?;
        }
        let request = MemberRequest {
            role: role.clone(),
            replaces,
            force,
            ..MemberRequest::default()
        };
        let leaves = replaces.or((*role == WantedRole::Leaving).then_some(node));
        let was_member = views::statuses(&self.views)
            .any(|cluster| cluster.members.iter().any(|m| Some(m.id) == leaves));
        match self.client.change_member(node, &request).await {
            // The node that leaves may exit before it responds, and the retry finds it gone.
            Err(error) if was_member && error.code() == Some(&Code::MemberNotFound) => {}
            changed => changed?,
        }
        Ok(())
    }

    /// Waits until the cluster has completed a [request](Self::request).
    async fn complete(
        &self,
        node: u64,
        (role, replaces): (&WantedRole, Option<u64>),
        timeout: Duration,
    ) -> Result<(), Stop> {
        let goal = Goal::Changed {
            node,
            role,
            replaces,
        };
        wait(&self.observer, timeout, goal).await?;
        Ok(())
    }
}

/// Fails if a voter is to replace a learner, as when the arguments are swapped.
fn check_order(cluster: &ClusterInfo, old: u64, new: u64) -> Result<(), Failure> {
    let member = |id| cluster.members.iter().find(|member| member.id == id);
    let is_learner = member(old).is_some_and(|old| !old.voter && old.wanted == WantedRole::Learner);
    if is_learner && member(new).is_some_and(|new| new.voter) {
        let failure = Failure::usage("a voter cannot replace a learner");
        return Err(
            failure.hint("name the old node first; `evermind cluster remove` removes a learner")
        );
    }
    Ok(())
}

/// Returns the ids of the members that have one of `names`.
fn ids(cluster: &ClusterInfo, names: &[String]) -> Vec<u64> {
    let found = cluster.members.iter().filter(|m| names.contains(&m.name));
    found.map(|member| member.id).collect()
}

/// Fails if removing `node` from the voters would leave no quorum of live voters. The server
/// checks this too.
fn check_rest(views: &[View], node: u64) -> Result<(), Failure> {
    let votes = |info: &ClusterInfo| info.members.iter().any(|m| m.id == node && m.voter);
    let quorum = Quorum::of(views).filter(|_| views::statuses(views).any(votes));
    let Some(down) = quorum.and_then(|quorum| quorum.too_few_without(node)) else {
        return Ok(());
    };
    let down: Vec<_> = down.iter().map(|id| views::label(views, *id)).collect();
    let node = views::label(views, node);
    let down = down.join(" and ");
    Err(Failure::new(format!(
        "without {node} the other voters would have no majority, because {down} is not up"
    ))
    .hint(format!(
        "start {down}, or remove it first; with --force, {node} leaves as soon as enough other voters are up"
    ))
    .code(UNAVAILABLE))
}

const NODE: &str = "Name of the node, its first label, or its id";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Admit new nodes, and wait until they vote
    ///
    /// Start each node with `evermind serve --config node.toml`, before or after this command. A
    /// node's name is its host name unless it has --name. Its URL is added to the context.
    Add {
        /// Names of the new nodes
        #[arg(value_name = "NAME", required = true)]
        names: Vec<NodeName>,
        /// Let the nodes replicate the log and serve clients without a vote
        #[arg(long)]
        #[arg(help = "Admit the nodes as learners, without a vote", long_help)]
        learner: bool,
        /// Return once the names are admitted
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Remove a node from the cluster
    ///
    /// The node sets its data aside, and waits until its name is admitted again.
    Remove {
        #[arg(help = NODE)]
        node: String,
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        anyway: Anyway,
    },
    /// Admit exactly these names, and remove all other nodes
    ///
    /// Waits for the removals, but not for new nodes. Changes nothing unless a majority of the
    /// remaining voters is up. The command can be repeated.
    Set {
        /// Full names of all nodes
        #[arg(value_name = "NAME", required = true)]
        names: Vec<NodeName>,
        #[command(flatten)]
        change: Change,
    },
    /// Promote a learner to a voter once it has caught up
    Promote {
        #[arg(help = NODE)]
        node: String,
        #[command(flatten)]
        change: Change,
    },
    /// Demote a voter to a learner
    Demote {
        #[arg(help = NODE)]
        node: String,
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        anyway: Anyway,
    },
    /// Replace a member with a newly joined node in one step
    Replace {
        /// Name or id of the node to remove
        old: String,
        /// Name or id of the node that replaces it
        new: String,
        #[command(flatten)]
        change: Change,
    },
    /// Transfer leadership to another node
    TransferLeader {
        /// Name or id of the new leader [default: the node with the most recent log]
        #[arg(
            help = "Name or id of the new leader [default: the most current node]",
            long_help
        )]
        node: Option<String>,
        #[command(flatten)]
        common: Common,
    },
    /// Finalise a rolling upgrade by raising the cluster version
    ///
    /// Run this once every node runs the new binary. It enables the new version's features; older
    /// binaries can no longer be started afterwards. Changes nothing, and exits with code 69, while
    /// a member is down or runs an older release.
    Upgrade {
        /// Proceed even if a member is down; it can return only with the new binary
        #[arg(long)]
        #[arg(help = "Proceed even if a member is down", long_help)]
        force: bool,
        #[command(flatten)]
        common: Common,
    },
    /// Wait until all nodes are up and the membership is stable
    Wait {
        /// Maximum time to wait; exits with code 69 on timeout
        #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
        #[arg(help = "Maximum time to wait", long_help)]
        timeout: Duration,
        #[command(flatten)]
        common: Common,
    },
}

impl Command {
    fn common(&self) -> &Common {
        match self {
            Self::TransferLeader { common, .. }
            | Self::Upgrade { common, .. }
            | Self::Wait { common, .. } => common,
            Self::Add { change, .. }
            | Self::Remove { change, .. }
            | Self::Set { change, .. }
            | Self::Promote { change, .. }
            | Self::Demote { change, .. }
            | Self::Replace { change, .. } => &change.common,
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Common {
    #[command(flatten)]
    connection: AdminConnection,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Change {
    #[command(flatten)]
    common: Common,
    /// Maximum time to wait for the change; the change continues after a timeout
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_duration)]
    #[arg(help = "Time to wait for the change", long_help)]
    timeout: Duration,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Anyway {
    /// Proceed even if the other voters that are up do not form a quorum; the change takes effect
    /// once enough voters are up
    #[arg(long)]
    #[arg(help = "Proceed even without a quorum of other voters", long_help)]
    force: bool,
}
