//! Commands, nodes and checks for the tests that restore a backup beside its first cluster.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use serde_json::Value;

use crate::client::Client;
use crate::cluster::{Serve, remove_flag, serve_arguments};
use crate::http::Request;
use crate::process::{NodeProcess, evermind};
use crate::{TestCluster, until};

/// An `evermind` command with these space-separated arguments.
pub fn command(words: &str) -> Command {
    let mut command = evermind();
    command.args(words.split_whitespace());
    command
}

/// An `evermind` command with the admin token.
pub fn admin(cluster: &TestCluster, words: &str, urls: &str) -> Command {
    let mut command = command(words);
    command.args(["--url", urls, "--admin-token-file"]);
    command.arg(cluster.dir().join("admin-token"));
    command
}

/// A node that is not a member of the first cluster. `which` selects its ports: 0 to 2. Its seed
/// is the restored node, which has the ports 0.
pub fn node(cluster: &TestCluster, id: u64, data_dir: &Path, which: u16) -> NodeProcess {
    let address = |port| -> std::net::SocketAddr {
        format!("127.0.0.1:{}", cluster.spare_port(port))
            .parse()
            .unwrap()
    };
    let (http, peer) = (address(which), address(which + 3));
    let members = address(3).to_string();
    let mut arguments = serve_arguments(&Serve {
        id,
        data_dir,
        http,
        peer,
        members: &members,
        dir: cluster.dir(),
    });
    if which == 0 {
        // A recovered directory keeps its name.
        remove_flag(&mut arguments, "--name");
    }
    let log = cluster.dir().join(format!("new-node-{id}.log"));
    NodeProcess::new(id, http, data_dir.into(), log, arguments)
}

pub fn client(cluster: &TestCluster, node: &NodeProcess) -> Client {
    Client {
        address: node.http,
        api_key: cluster.api_key.clone(),
    }
}

#[track_caller]
pub fn start(cluster: &TestCluster, node: &NodeProcess) -> Client {
    node.start();
    let client = client(cluster, node);
    until(
        "the restored node is ready",
        Duration::from_secs(30),
        || {
            assert!(node.is_running(), "the node exited: {}", node.log_text());
            let ready = client.try_send(&Request::get("/readyz")).ok()?;
            (ready.status == 200).then_some(())
        },
    );
    client
}

/// Returns the inode, the owner and the time of the last change of everything in a directory.
pub fn tree(path: &Path) -> BTreeMap<PathBuf, (u64, u32, SystemTime)> {
    let found = path.symlink_metadata().unwrap();
    let entries = path.read_dir().into_iter().flatten();
    let below = entries.flat_map(|entry| tree(&entry.unwrap().path()));
    let itself = (found.ino(), found.uid(), found.modified().unwrap());
    below.chain([(path.to_owned(), itself)]).collect()
}

/// Changes a directory's owner if the tests run as root. Returns its owner.
pub fn give_away(dir: &Path) -> u32 {
    for path in tree(dir).keys() {
        let _ = lchown(path, Some(65_534), None);
    }
    dir.metadata().unwrap().uid()
}

#[track_caller]
pub fn assert_owner(dir: &Path, owner: u32) {
    let files = tree(dir);
    assert!(
        files.values().all(|(_, uid, _)| *uid == owner),
        "{files:#?}"
    );
}

pub fn last_event(cluster: &TestCluster, client: &Client) -> Value {
    let request = Request::get("/admin/audit?limit=1").bearer(&cluster.admin_token);
    client.send(&request).json()["events"][0].take()
}
