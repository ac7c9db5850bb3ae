//! The contexts file: the addresses and credentials of the clusters that this user works with.
//!
//! Readers take no lock, because a writer replaces the file atomically. Writers take turns through
//! a lock on a second file, so that none of them loses another's change.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use evermind_process::exit::Failure;
use evermind_process::{file, say, secret, toml_text};
use evermind_text::path::{REDACTED, shown};
use serde::{Deserialize, Serialize};

use crate::cli::shell;

/// The variable that overrides the path of the contexts file.
pub(crate) const FILE_VARIABLE: &str = "EVERMIND_CONTEXTS_FILE";

const NAME_LEN_MAX: usize = 63;
/// Time to wait for another command's change, which takes two syncs.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which the file lock is tried, because a blocking lock has no timeout.
const LOCK_POLL: Duration = Duration::from_millis(10);

/// One cluster, and this user's credentials for it. Has no `Debug`, because it holds secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Context {
    /// The URLs of the nodes. The credentials are sent to no other URL.
    pub(crate) urls: Vec<String>,
    /// For a URL that only this machine or container can reach, the URL to give to others.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) public_urls: BTreeMap<String, String>,
    /// The initial members of a bootstrap: the hosts of `evermind init`, and the voters added since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) nodes: Vec<String>,
    /// The cluster's id and first fencing token, as `ID/FIRST`. `None` before the bootstrap.
    pub(crate) cluster: Option<String>,
    pub(crate) admin_token: Option<String>,
    pub(crate) api_key: Option<String>,
    /// The trusted CA certificates as PEM: several during a rotation. `None` selects the system
    /// trust store.
    pub(crate) ca: Option<String>,
}

impl Context {
    /// Returns `url`, which may have a path, as a browser or an application can reach it.
    pub(crate) fn public_url(&self, url: &str) -> String {
        let public = self.public_urls.iter().find_map(|(own, public)| {
            let path = url.strip_prefix(own)?;
            (path.is_empty() || path.starts_with('/')).then(|| format!("{public}{path}"))
        });
        public.unwrap_or_else(|| url.to_owned())
    }
}

/// The contents of the contexts file.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Contexts {
    /// The name of the context that commands use by default.
    pub(crate) current: Option<String>,
    #[serde(default, rename = "contexts")]
    pub(crate) by_name: BTreeMap<String, Context>,
}

impl Contexts {
    /// Reads the contexts file. A missing file has no contexts.
    pub(crate) fn load() -> Result<Self, Failure> {
        path().map_or_else(|_| Ok(Self::default()), |path| Self::load_from(&path))
    }

    /// Reads the CA of the context `name` again, without warnings. Returns `None` if the context has
    /// none of `urls` any more, because it may then describe another cluster.
    pub(super) fn current_ca(name: &str, urls: &[String]) -> Option<Vec<u8>> {
        let path = path().ok().filter(|path| path.is_file())?;
        let mut contexts: Self = toml_text::parse(&evermind_text::read(path).ok()?).ok()?;
        let context = contexts.by_name.remove(name)?;
        let is_same = context.urls.iter().any(|url| urls.contains(url));
        context.ca.filter(|_| is_same).map(String::into_bytes)
    }

    /// Reads the contexts file, applies `change`, and saves the result durably with mode 0600.
    /// Saves nothing if `change` fails. Other writers wait, so `change` must not use the network.
    pub(crate) fn update<T>(
        change: impl FnOnce(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        Self::update_at(&path()?, change)
    }

    /// Returns the context `name`, or an error that lists the existing names.
    pub(crate) fn get(&self, name: &str) -> Result<&Context, Failure> {
        self.by_name.get(name).ok_or_else(|| {
            let names: Vec<&str> = self.by_name.keys().map(String::as_str).collect();
            let hint = if names.is_empty() {
                "`evermind init` and `evermind context add` create a context".to_owned()
            } else {
                format!("the contexts are: {}", names.join(", "))
            };
            let name = if file::has_form_of_secret(name) {
                REDACTED
            } else {
                name
            };
            Failure::usage(format!("there is no context `{name}`")).hint(hint)
        })
    }

    /// Returns the context `name` for a change. Fails like [`Self::get`].
    pub(crate) fn get_mut(&mut self, name: &str) -> Result<&mut Context, Failure> {
        self.get(name)?;
        Ok(self.by_name.get_mut(name).expect("`get` has found it"))
    }

    /// Adds a context and makes it current. Fails if the name is invalid or taken: the existing
    /// context may hold the only copy of an admin token.
    pub(crate) fn add(&mut self, name: &str, context: Context) -> Result<(), Failure> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if !name.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !name.chars().all(is_allowed)
            || name.len() > NAME_LEN_MAX
        {
            return Err(Failure::usage(format!("invalid context name `{name}`")).hint(format!(
                "use up to {NAME_LEN_MAX} letters, digits, dots, hyphens and underscores, and start with a letter or digit"
            )));
        }
        if self.by_name.contains_key(name) {
            return Err(
                Failure::usage(format!("the context `{name}` already exists")).hint(format!(
                    "use another name, or first run `evermind context remove {name}`"
                )),
            );
        }
        self.by_name.insert(name.to_owned(), context);
        self.current = Some(name.to_owned());
        Ok(())
    }

    fn load_from(path: &Path) -> Result<Self, Failure> {
        // Also false in a home directory that this user cannot enter, as after `setpriv`.
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = evermind_text::read(path).map_err(|error| failed("read", path, &error))?;
        if secret::is_readable_by_others(path) {
            let path = path.display();
            say!("warning: other users can read the credentials in {path}");
            say!("hint: run: chmod 600 {}", shell::quote(&path.to_string()));
        }
        from_toml(&text, &path.display().to_string())
    }

    fn update_at<T>(
        path: &Path,
        change: impl FnOnce(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        file::refuse_secret(FILE_VARIABLE, path)?;
        let failed = |error| failed("write", path, &error);
        // A symbolic link stays one.
        let target = path.canonicalize().or_else(|_| std::path::absolute(path));
        let target = target.map_err(failed)?;
        let _lock = lock(&target).map_err(failed)?;
        let mut contexts = Self::load_from(&target)?;
        let value = change(&mut contexts)?;
        let text = toml::to_string(&contexts).map_err(io::Error::other);
        replace(&target, &text.map_err(failed)?).map_err(failed)?;
        Ok(value)
    }
}

/// Returns the path of the contexts file: `EVERMIND_CONTEXTS_FILE`, or else
/// `evermind/contexts.toml` in `XDG_CONFIG_HOME` or `~/.config`.
pub(crate) fn path() -> Result<PathBuf, Failure> {
    let read = |name| {
        let value = std::env::var_os(name).filter(|value| !value.is_empty());
        value.map(PathBuf::from)
    };
    let config = read("XDG_CONFIG_HOME").filter(|dir| dir.is_absolute());
    let config = config.or_else(|| Some(read("HOME")?.join(".config")));
    let path = read(FILE_VARIABLE).or_else(|| Some(config?.join("evermind/contexts.toml")));
    path.ok_or_else(|| {
        Failure::usage("there is no directory for the contexts file")
            .hint(format!("set HOME or {FILE_VARIABLE}"))
    })
}

/// Parses TOML that contains secrets. The error names `source` and the line, but quotes no line.
pub(crate) fn from_toml<T: serde::de::DeserializeOwned>(
    text: &str,
    source: &str,
) -> Result<T, Failure> {
    toml_text::parse(text).map_err(|why| {
        Failure::usage(format!("{source}, {why}"))
            .hint("correct that line; if a newer version of evermind wrote it, use that version")
    })
}

/// Creates the directory of `path`, and takes the writers' lock until the result is dropped.
fn lock(path: &Path) -> io::Result<File> {
    let directory = path.parent().ok_or(io::ErrorKind::IsADirectory)?;
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(directory)?;
    let mut options = File::options();
    options.write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(path.with_added_extension("lock"))?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(error)) => return Err(error),
            Err(TryLockError::WouldBlock) if Instant::now() >= deadline => {
                return Err(io::Error::other("another command has locked it for 30 s"));
            }
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_POLL),
        }
    }
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::IsADirectory)?;
    // Created with mode 0600.
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(directory)?.sync_all()
}

fn failed(verb: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot {verb} {}: {error}", shown(path))).hint(format!(
        "check the permissions, or set {FILE_VARIABLE} to another file"
    ))
}

#[cfg(test)]
mod tests;
