//! The directory of the cluster's data and credentials.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use evermind_api::{Secret, SecretKind};
use evermind_client::Client;
use evermind_process::exit::Failure;
use evermind_process::runtime::no_randomness;
use evermind_process::say;
use evermind_server::tls::new_authority;
use tempfile::TempDir;

use crate::cli::client_error::to_failure;

/// The data directories of the nodes, their logs, and the files with credentials.
pub(super) struct Directory {
    path: PathBuf,
    /// The temporary directory, which is deleted on exit. `None` with `--data-dir`.
    temporary: Option<TempDir>,
    ca_file: Option<PathBuf>,
}

impl Directory {
    pub(super) fn open(kept: Option<&Path>) -> Result<Self, Failure> {
        let failed = |path: &Path, error: std::io::Error| {
            Failure::new(format!("cannot store data in {}: {error}", path.display()))
                .hint("--data-dir needs a directory that this user can write to")
        };
        let (path, temporary) = if let Some(path) = kept {
            let created = fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(path);
            created.map_err(|error| failed(path, error))?;
            (path.to_owned(), None)
        } else {
            let created = tempfile::Builder::new().prefix("evermind-dev-").tempdir();
            let created = created.map_err(|error| failed(&std::env::temp_dir(), error))?;
            (created.path().to_owned(), Some(created))
        };
        // The printed command that restarts a node has to work in any directory.
        let path = path.canonicalize().map_err(|error| failed(&path, error))?;
        let directory = Self {
            path,
            temporary,
            ca_file: None,
        };
        // Check this before the key file of a running cluster is overwritten.
        if let Some(id) = directory.running().first() {
            return Err(Failure::new(format!(
                "node {id} in {} is still running",
                directory.path.display()
            ))
            .hint("stop that cluster first, or use another --data-dir"));
        }
        // Each start overwrites these files. Without a node log here, `dev` did not create them.
        let secrets = [
            directory.key_file(),
            directory.admin_token_file(),
            directory.cluster_secret_file(),
        ];
        if !directory.path.join("node-1.log").exists()
            && let Some(file) = secrets.iter().find(|file| file.exists())
        {
            return Err(Failure::new(format!(
                "refusing to overwrite {}: the directory was not created by `evermind dev`",
                file.display()
            ))
            .hint("use an empty --data-dir"));
        }
        Ok(directory)
    }

    /// Returns the nodes that are running in this directory, detected by their file locks.
    fn running(&self) -> Vec<u16> {
        let is_running = |id: &u16| {
            let lock = self.path.join(format!("node-{id}")).join("lock");
            let Ok(file) = fs::File::open(lock) else {
                return false;
            };
            matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock))
        };
        (1..=3).filter(is_running).collect()
    }

    /// Fails if the directory holds a cluster of another size, which would never become ready.
    pub(super) fn check_node_count(&self, nodes: u16) -> Result<(), Failure> {
        let exists = |id: &u16| self.path.join(format!("node-{id}")).exists();
        match (1..=3).rev().find(exists) {
            Some(last) if (last == 1) != (nodes == 1) => Err(Failure::usage(format!(
                "the cluster in {} was not created with --nodes {nodes}",
                self.path.display()
            ))
            .hint("use the same --nodes as before, or another --data-dir")),
            _ => Ok(()),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// Returns the path of the API key file. A file is used because `ps` would show a key in a
    /// flag.
    pub(super) fn key_file(&self) -> PathBuf {
        self.path.join("api-key")
    }

    pub(super) fn admin_token_file(&self) -> PathBuf {
        self.path.join("admin-token")
    }

    /// Returns the path of the file with the secret by which the nodes authenticate each other.
    pub(super) fn cluster_secret_file(&self) -> PathBuf {
        self.path.join("cluster-secret")
    }

    /// Returns the path of the settings with which the nodes issue their own certificates.
    pub(super) fn tls_config_file(&self) -> PathBuf {
        self.path.join("tls/node.toml")
    }

    /// Writes the TLS settings of the nodes. First creates the CA, if it does not exist.
    pub(super) fn use_tls(&mut self) -> Result<(), Failure> {
        let dir = self.path.join("tls");
        let failed = |error: std::io::Error| {
            Failure::new(format!("cannot use the CA in {}: {error}", dir.display()))
                .hint("delete that directory to get a new CA, or use another --data-dir")
        };
        let ca_file = dir.join("ca.crt");
        let key_file = dir.join("ca.key");
        if !ca_file.exists() {
            let authority = new_authority("dev")?;
            fs::create_dir_all(&dir).map_err(failed)?;
            write_secret(&key_file, &authority.key)?;
            fs::write(&ca_file, &authority.certificate).map_err(failed)?;
        }
        let mut settings = toml::Table::new();
        for (name, file) in [("ca-cert", &ca_file), ("ca-key", &key_file)] {
            let pem = evermind_text::read(file).map_err(failed)?;
            settings.insert(name.to_owned(), pem.into());
        }
        write_secret(&self.tls_config_file(), &settings.to_string())?;
        self.ca_file = Some(ca_file);
        Ok(())
    }

    pub(super) fn ca_file(&self) -> Option<&Path> {
        self.ca_file.as_deref()
    }

    /// Returns the CA certificate as PEM, if the nodes use TLS.
    pub(super) fn ca(&self) -> Result<Option<String>, Failure> {
        let read = |file: &Path| {
            evermind_text::read(file).map_err(|error| {
                Failure::new(format!("cannot read {}: {error}", file.display()))
                    .hint("do not change the directory while the cluster runs")
            })
        };
        self.ca_file().map(read).transpose()
    }

    pub(super) fn trusted_by(&self, client: Client) -> Result<Client, Failure> {
        // The nodes are on this machine, whatever their address is.
        let client = client.without_proxy();
        match self.ca()? {
            Some(pem) => client.with_ca(pem.as_bytes()).map_err(to_failure),
            None => Ok(client),
        }
    }

    fn licence_key_file(&self) -> PathBuf {
        self.path.join("licence-key")
    }

    pub(super) fn write_new_key(&self) -> Result<String, Failure> {
        let key = Secret::new(SecretKind::ApiKey).map_err(no_randomness)?;
        write_secret(&self.key_file(), key.text())?;
        Ok(key.text().to_owned())
    }

    pub(super) fn write_new_admin_token(&self) -> Result<String, Failure> {
        let token = random_text()?;
        write_secret(&self.admin_token_file(), &token)?;
        Ok(token)
    }

    pub(super) fn write_new_cluster_secret(&self) -> Result<(), Failure> {
        write_secret(&self.cluster_secret_file(), &random_text()?)
    }

    /// Returns the licence key saved by an earlier run. The cluster stores only its hash.
    pub(super) fn licence_key(&self) -> Option<String> {
        let text = evermind_text::read(self.licence_key_file()).ok()?;
        Some(text.trim().to_owned()).filter(|key| !key.is_empty())
    }

    pub(super) fn write_licence_key(&self, key: &str) -> Result<(), Failure> {
        write_secret(&self.licence_key_file(), key)
    }

    /// Deletes a temporary directory, unless a node that was restarted by hand still uses it.
    pub(super) fn close(self) {
        let running = self.running();
        let Some(temporary) = self.temporary else {
            return;
        };
        if !running.is_empty() {
            let kept = temporary.keep();
            say!("warning: manually restarted nodes are still running: {running:?}");
            say!("hint: stop them, then delete {}", kept.display());
            return;
        }
        if let Err(error) = temporary.close() {
            say!("warning: cannot delete {}: {error}", self.path.display());
        }
    }
}

fn random_text() -> Result<String, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(no_randomness)?;
    Ok(HEXLOWER.encode(&bytes))
}

/// Writes a secret to a new file that only this user can read.
fn write_secret(path: &Path, secret: &str) -> Result<(), Failure> {
    let write = || {
        // An existing file may have other permissions.
        match fs::remove_file(path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        writeln!(file, "{secret}")
    };
    write().map_err(|error: std::io::Error| {
        Failure::new(format!("cannot write {}: {error}", path.display()))
            .hint("--data-dir needs a directory that this user can write to")
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn each_start_creates_credentials_that_only_this_user_can_read() {
        let kept = TempDir::new().unwrap();
        let directory = Directory::open(Some(&kept.path().join("a/b"))).unwrap();
        let first = directory.write_new_key().unwrap();
        let second = directory.write_new_key().unwrap();
        assert_ne!(first, second);
        assert!(SecretKind::ApiKey.fault(&first).is_none());
        assert_eq!(
            fs::read_to_string(directory.key_file()).unwrap(),
            format!("{second}\n")
        );
        let token = directory.write_new_admin_token().unwrap();
        assert_ne!(token, directory.write_new_admin_token().unwrap());
        assert!(evermind_api::AdminTokens::parse(&token).is_ok());
        for file in [directory.key_file(), directory.admin_token_file()] {
            assert_eq!(mode(&file), 0o600);
        }
        directory.close();
        assert!(kept.path().join("a/b/api-key").exists());
    }

    #[test]
    fn the_licence_key_is_saved_for_a_later_start() {
        let kept = TempDir::new().unwrap();
        let directory = Directory::open(Some(kept.path())).unwrap();
        assert_eq!(directory.licence_key(), None);
        directory.write_licence_key("evl_1").unwrap();
        assert_eq!(mode(&directory.licence_key_file()), 0o600);
        directory.close();
        let directory = Directory::open(Some(kept.path())).unwrap();
        assert_eq!(directory.licence_key().as_deref(), Some("evl_1"));
        directory.close();
    }

    #[test]
    fn the_secrets_of_another_cluster_are_not_replaced() {
        let kept = TempDir::new().unwrap();
        fs::write(kept.path().join("admin-token"), "production").unwrap();
        assert!(Directory::open(Some(kept.path())).is_err());
        fs::write(kept.path().join("node-1.log"), "").unwrap();
        assert!(Directory::open(Some(kept.path())).is_ok());
    }

    #[test]
    fn a_temporary_directory_is_deleted() {
        let directory = Directory::open(None).unwrap();
        let path = directory.path().to_owned();
        directory.write_new_key().unwrap();
        assert!(directory.is_temporary() && path.is_absolute());
        directory.close();
        assert!(!path.exists());
    }
}
