//! The CA of the deprecated `evermind tls init`, stored in a directory. Its certificates have node
//! ids.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_process::exit::Failure;
use evermind_process::file_owner::FileOwner;

use super::certificate::node_name;
use super::issuer::{Issuer, new_authority};

/// File names of the CA certificate and key. Nodes and clients need only the certificate.
pub const FILES: [&str; 2] = ["ca.crt", "ca.key"];

const NODE_VALID: Duration = Duration::from_hours(365 * 24);

/// A CA that can sign node certificates.
pub struct Authority {
    dir: PathBuf,
    issuer: Issuer,
}

impl Authority {
    /// Creates a CA in `dir`, valid for 10 years. Fails on an I/O error, if `dir` already has a CA,
    /// or if `cluster` is not a lower-case DNS label of 1 to 40 characters.
    pub fn create(dir: &Path, cluster: &str) -> Result<Self, Failure> {
        let is_label = (1..=40).contains(&cluster.len())
            && cluster
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
            && !cluster.starts_with('-')
            && !cluster.ends_with('-');
        if !is_label {
            return Err(
                Failure::usage(format!("--name {cluster:?} cannot be part of a DNS name"))
                    .hint("use up to 40 lower-case letters, digits and hyphens, for example prod"),
            );
        }
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(|error| unusable(dir, &error))?;
        let made = new_authority(cluster)?;
        let [crt, secret] = FILES.map(|name| dir.join(name));
        write(&secret, &made.key, 0o600)?;
        write(&crt, &made.certificate, 0o644)?;
        Self::open(dir)
    }

    /// Opens the CA in `dir`. Fails if `ca.crt` or `ca.key` is unreadable or invalid.
    pub fn open(dir: &Path) -> Result<Self, Failure> {
        let [crt, key] = FILES.map(|name| {
            let path = dir.join(name);
            fs::read_to_string(&path).map_err(|error| unusable(&path, &error))
        });
        Ok(Self {
            dir: dir.to_owned(),
            issuer: Issuer::read(&crt?, &key?).map_err(|why| unusable(dir, &why))?,
        })
    }

    /// Issues a 365-day certificate for `node` and `hosts`, and returns the paths of the
    /// certificate and key, replacing old files. Fails on an invalid host name or an I/O error.
    pub fn sign(&self, node: NodeId, hosts: &[String]) -> Result<[PathBuf; 2], Failure> {
        let cluster = &self.issuer.certificate.subject;
        let names = [node_name(node, cluster)].into_iter().chain(hosts.to_vec());
        let subject = format!("node {node} of {cluster}");
        let issued = self
            .issuer
            .issue(&subject, names, NODE_VALID)
            .map_err(|error| {
                Failure::usage(format!("node {node}: {error}"))
                    .hint("expected ID=HOST,…, for example --node 1=a.example,10.0.0.1")
            })?;
        let paths = ["crt", "key"].map(|end| self.dir.join(format!("node-{node}.{end}")));
        let owner = FileOwner::to_keep(&paths[1]);
        for path in &paths {
            let _ = fs::remove_file(path);
        }
        write(&paths[1], &issued.key, 0o600)?;
        let given = owner.map_or(Ok(()), |owner| owner.give(&paths[1]));
        given.map_err(|error| unusable(&paths[1], &error))?;
        write(&paths[0], &issued.certificate, 0o644)?;
        Ok(paths)
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let file = fs::File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path);
    file.and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    })
    .map_err(|error| unusable(path, &error))
}

fn unusable(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("cannot use {}: {why}", path.display())).hint(
        "`evermind tls init` creates a CA in a new directory; `evermind tls sign` needs that directory's ca.crt and ca.key",
    )
}
