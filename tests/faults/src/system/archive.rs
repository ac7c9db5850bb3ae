//! Keeps every log segment for the checker: a hard link preserves a segment that its node purges.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A segment exists for seconds at least: it is filled, and then covered by a snapshot.
const INTERVAL: Duration = Duration::from_millis(50);

/// A thread that links new segments until this is dropped.
#[derive(Debug)]
pub(crate) struct Archive {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Archive {
    /// The directories need not exist yet.
    pub(crate) fn start(data_dirs: Vec<PathBuf>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let until = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !until.load(Ordering::Relaxed) {
                for data_dir in &data_dirs {
                    link(data_dir);
                }
                thread::sleep(INTERVAL);
            }
            for data_dir in &data_dirs {
                link(data_dir);
            }
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }

    /// Links the current segments and stops.
    pub(crate) fn finish(mut self) {
        self.join();
    }

    fn join(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic would be a bug of this file. The row then fails for missing segments.
            let _ = thread.join();
        }
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        self.join();
    }
}

/// A node's archive directory: next to its data directory, on the same file system.
pub(crate) fn dir(data_dir: &Path) -> PathBuf {
    data_dir.with_file_name("archive")
}

/// Links every new segment. A new file replaces an older one of the same name: recovery rewrites
/// the last segment.
fn link(data_dir: &Path) {
    let archive = dir(data_dir);
    let Ok(entries) = fs::read_dir(data_dir.join("wal")) else {
        return;
    };
    for entry in entries.flatten() {
        let path = entry.path();
        if path.extension().is_none_or(|suffix| suffix != "wal") {
            continue;
        }
        let kept = archive.join(entry.file_name());
        let (Ok(now), before) = (entry.metadata(), fs::metadata(&kept)) else {
            continue;
        };
        if before.is_ok_and(|before| before.ino() == now.ino()) {
            continue;
        }
        let _ = fs::create_dir_all(&archive);
        let _ = fs::remove_file(&kept);
        let _ = fs::hard_link(&path, &kept);
    }
}
