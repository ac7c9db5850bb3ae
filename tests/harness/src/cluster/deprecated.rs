//! Clusters with the deprecated flags and join tokens. Only for tests of those flags, and for
//! release 0.1.0, which has no seeds.

use std::ffi::OsString;
use std::process::Command;

use serde_json::json;

use super::TestCluster;
use super::arguments::{Serve, remove_flag, serve_arguments};
use crate::process::{NodeProcess, evermind};

/// Builds the `evermind serve` arguments with `--node-id` and `--initial-cluster`. The members are
/// numbered from 1, and node 1 has `--found`.
pub fn deprecated_arguments(serve: &Serve<'_>) -> Vec<OsString> {
    let mut arguments = serve_arguments(serve);
    remove_flag(&mut arguments, "--name");
    remove_flag(&mut arguments, "--seeds");
    let members = serve.members.split(',').zip(1..);
    let members: Vec<_> = members.map(|(peer, id)| format!("{id}={peer}")).collect();
    for (flag, value) in [
        ("--node-id", serve.id.to_string().into()),
        ("--initial-cluster", members.join(",").into()),
        ("--bootstrap-api-key-file", serve.dir.join("api-key").into()),
    ] {
        arguments.extend([flag.into(), value]);
    }
    if serve.id == 1 {
        arguments.push("--found".into());
    }
    arguments
}

impl TestCluster {
    /// Prepares three nodes with the deprecated flags and `more`. They need no bootstrap command.
    pub fn prepare_deprecated(more: &[&str]) -> Self {
        Self::prepare_by(deprecated_arguments, more)
    }

    /// Starts three nodes with the deprecated flags and `more`, and waits until they are ready.
    pub fn start_deprecated(more: &[&str]) -> Self {
        let cluster = Self::prepare_deprecated(more);
        cluster.start_all();
        cluster
    }

    /// Starts an empty node with a new join token from the member `through`.
    #[track_caller]
    pub fn join_with_token(&self, id: u64, through: u64) {
        let token = self.admin(through, "POST", "/admin/cluster/tokens", &json!({}));
        assert_eq!(token.status, 200, "{token}");
        let address = self.peer_address(through).to_string();
        self.node(id).start_joining(&address, &token.text("token"));
    }
}

impl NodeProcess {
    /// Starts the process as a new node that joins the cluster of `member`.
    pub fn start_joining(&self, member: &str, token: &str) {
        self.start_joining_as(evermind(), member, token);
    }

    /// Like [`Self::start_joining`], but appends the node's arguments to `command`.
    pub fn start_joining_as(&self, command: Command, member: &str, token: &str) {
        let mut arguments = self.arguments.clone();
        arguments.retain(|argument| argument != "--found");
        // A flag would override the variable.
        if command
            .get_envs()
            .any(|(name, value)| name == "EVERMIND_ADVERTISE_PEER" && value.is_some())
            && let Some(at) = arguments
                .iter()
                .position(|argument| argument == "--advertise-peer")
        {
            arguments.drain(at..at + 2);
        }
        for (flag, instead, value) in [
            ("--node-id", "--join", member),
            ("--initial-cluster", "--join-token", token),
        ] {
            let at = arguments.iter().position(|argument| argument == flag);
            let at = at.expect("a flag of every node");
            arguments[at] = instead.into();
            arguments[at + 1] = value.into();
        }
        self.spawn(command, &arguments);
    }
}
