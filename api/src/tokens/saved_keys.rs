//! Saves the fetched keys of issuers, so that a node which restarts during an outage has them.
//!
//! A file is a JWK Set with the time of its fetch. Its name is a hash of the issuer and the CA, so
//! a rule with another issuer or CA cannot get its keys. No error here stops the node.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use data_encoding::HEXLOWER;
use evermind_lock::names::TrustText;
use evermind_lock::trust_rule::KeySource;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::discovery::FETCH_INTERVAL;
use crate::contract::key_set::KeySet;
use crate::contract::secrets::hash;

/// The greatest age of keys that are taken from a file. The issuer may have withdrawn them since.
const AGE_MAX: Duration = Duration::from_hours(24);

/// The signing keys of token issuers that a node has saved. The default saves nothing.
#[derive(Default)]
pub struct SavedKeys {
    dir: Option<PathBuf>,
    /// The files that were found at the start, until a rule takes them.
    loaded: Mutex<HashMap<PathBuf, (FetchTime, KeySet)>>,
}

#[derive(Deserialize)]
struct FetchTime {
    /// Unix time.
    fetched_s: u64,
}

impl FetchTime {
    fn is_recent(&self) -> bool {
        now_s().abs_diff(self.fetched_s) <= AGE_MAX.as_secs()
    }
}

impl SavedKeys {
    /// Reads the keys in `dir`, which need not exist, and saves later keys there. Deletes the files
    /// that are damaged or older than 24 h. Blocks.
    pub fn load(dir: PathBuf) -> Self {
        let mut loaded = HashMap::new();
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if let Some(found) = read(&path) {
                loaded.insert(path, found);
            } else {
                let file = path.display();
                tracing::warn!(%file, "ignoring the saved keys of a token issuer, which are damaged or older than 24 h");
                let _ = fs::remove_file(&path);
            }
        }
        Self {
            dir: Some(dir),
            loaded: Mutex::new(loaded),
        }
    }

    /// Returns the saved keys of an issuer, which may be none, and the file for its next keys.
    pub(super) fn open(&self, url: &TrustText, ca: Option<&str>) -> (KeySet, Option<KeyFile>) {
        let Some(path) = self.path(url, ca) else {
            return (KeySet::default(), None);
        };
        let found = self.loaded.lock().remove(&path);
        let keys = found.and_then(|(time, keys)| time.is_recent().then_some(keys));
        (keys.unwrap_or_default(), Some(KeyFile { path, last: None }))
    }

    /// Deletes the keys of a source that no rule uses any more.
    pub(super) fn forget(&self, url: &TrustText, source: &KeySource) {
        if let KeySource::Discovery { ca } = source
            && let Some(path) = self.path(url, ca.as_deref())
        {
            spawn_blocking(move || fs::remove_file(path));
        }
    }

    fn path(&self, url: &TrustText, ca: Option<&str>) -> Option<PathBuf> {
        let source = json!([url.as_str(), ca]).to_string();
        let name = HEXLOWER.encode(&hash(source.as_bytes()).0);
        Some(self.dir.as_ref()?.join(name).with_extension("json"))
    }
}

/// The file with the keys of one issuer.
pub(super) struct KeyFile {
    path: PathBuf,
    /// The time and the keys of the last write.
    last: Option<(Instant, Arc<KeySet>)>,
}

impl KeyFile {
    /// Saves keys that were just fetched. Skips unchanged keys for 5 min, because forged tokens can
    /// cause a fetch every 2 s.
    pub(super) async fn save(&mut self, keys: Arc<KeySet>) {
        if let Some((at, saved)) = &self.last
            && *saved == keys
            && at.elapsed() < FETCH_INTERVAL
        {
            return;
        }
        let text = json!({ "fetched_s": now_s(), "keys": &*keys }).to_string();
        self.last = Some((Instant::now(), keys));
        let path = self.path.clone();
        // The old file may have a key that the issuer has withdrawn, which a restart would accept.
        let save = move || write(&path, &text).inspect_err(|_| drop(fs::remove_file(&path)));
        if let Ok(Err(error)) = spawn_blocking(save).await {
            let file = self.path.display();
            tracing::warn!(%file, %error, "cannot save the keys of a token issuer");
        }
    }
}

fn read(path: &Path) -> Option<(FetchTime, KeySet)> {
    let bytes = fs::read(path).ok()?;
    let time: FetchTime = serde_json::from_slice(&bytes).ok()?;
    let keys = KeySet::parse(&bytes).ok()?;
    time.is_recent().then_some((time, keys))
}

/// Replaces the file atomically.
fn write(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let partial = path.with_extension("tmp");
    let mut file = File::create(&partial)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(partial, path)
}

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_write_deletes_the_old_keys() -> io::Result<()> {
        let dir = std::env::temp_dir().join(format!("evermind-keys-{}", std::process::id()));
        let path = dir.join("issuer.json");
        write(&path, "withdrawn")?;
        fs::create_dir_all(path.with_extension("tmp"))?;
        let mut file = KeyFile { path, last: None };
        file.save(Arc::default()).await;
        assert!(!file.path.exists());
        fs::remove_dir_all(dir)
    }
}
