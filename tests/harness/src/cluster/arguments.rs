//! The command line and the credentials of a node that is configured by flags.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::worker_threads;

/// The credentials of a test cluster.
#[derive(Debug)]
pub struct Secrets {
    pub api_key: String,
    pub admin_token: String,
}

impl Secrets {
    /// Creates the credentials and a cluster secret, and writes the files that [`serve_arguments`]
    /// names.
    pub fn write(dir: &Path) -> Self {
        let api_key = format!("evk_{}", random_hex());
        let admin_token = random_hex();
        for (name, secret) in [
            ("api-key", api_key.as_str()),
            ("admin-token", &admin_token),
            ("cluster-secret", "a secret of this test cluster only"),
        ] {
            let path = dir.join(name);
            fs::write(&path, format!("{secret}\n")).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        }
        Self {
            api_key,
            admin_token,
        }
    }
}

/// The addresses and directories of a node.
#[derive(Debug)]
pub struct Serve<'a> {
    /// The number in the name of the node: `n1`, `n2`, and so on.
    pub id: u64,
    pub data_dir: &'a Path,
    pub http: SocketAddr,
    pub peer: SocketAddr,
    /// The peer addresses of the initial members, separated by commas. They are the seeds.
    pub members: &'a str,
    /// The directory with the credentials.
    pub dir: &'a Path,
}

/// Builds the `evermind serve` arguments for a node with seeds and without TLS.
pub fn serve_arguments(serve: &Serve<'_>) -> Vec<OsString> {
    let path = |p: PathBuf| p.into_os_string();
    let mut arguments: Vec<OsString> = vec!["serve".into()];
    for (flag, value) in [
        ("--name", node_name(serve.id).into()),
        ("--data-dir", serve.data_dir.into()),
        ("--listen", serve.http.to_string().into()),
        ("--advertise-http", format!("http://{}", serve.http).into()),
        ("--peer-listen", serve.peer.to_string().into()),
        ("--advertise-peer", serve.peer.to_string().into()),
        ("--worker-threads", worker_threads::of_node(serve.id).into()),
        ("--seeds", serve.members.into()),
        (
            "--cluster-secret-file",
            path(serve.dir.join("cluster-secret")),
        ),
        ("--admin-token-file", path(serve.dir.join("admin-token"))),
    ] {
        arguments.extend([flag.into(), value]);
    }
    arguments
}

/// Removes `flag` and its value. Panics if the flag is missing.
pub fn remove_flag(arguments: &mut Vec<OsString>, flag: &str) {
    let at = arguments.iter().position(|argument| argument == flag);
    let at = at.unwrap_or_else(|| panic!("no {flag} in {arguments:?}"));
    arguments.drain(at..at + 2);
}

/// Nodes that share a host need a name each.
pub(super) fn node_name(machine: u64) -> String {
    format!("n{machine}")
}

pub(super) fn random_hex() -> String {
    let mut bits = [0; 32];
    getrandom::fill(&mut bits).expect("the system has randomness");
    bits.iter()
        .fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}
