//! The arguments of the commands that change cluster membership.

use std::time::Duration;

use clap::Subcommand;
use evermind_lock::names::NodeName;

use crate::cli::admin_connection::AdminConnection;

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
        #[arg(long, value_name = "TIME", default_value = "1m", value_parser = humantime::parse_duration)]
        #[arg(help = "Maximum time to wait", long_help)]
        timeout: Duration,
        #[command(flatten)]
        common: Common,
    },
}

impl Command {
    pub(super) fn common(&self) -> &Common {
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
    pub(super) connection: AdminConnection,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Change {
    #[command(flatten)]
    common: Common,
    /// Maximum time to wait for the change; the change continues after a timeout
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = humantime::parse_duration)]
    #[arg(help = "Time to wait for the change", long_help)]
    pub(super) timeout: Duration,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Anyway {
    /// Proceed even if the other voters that are up do not form a quorum; the change takes effect
    /// once enough voters are up
    #[arg(long)]
    #[arg(help = "Proceed even without a quorum of other voters", long_help)]
    pub(super) force: bool,
}
