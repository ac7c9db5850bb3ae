//! `--audit-log`: a JSON line before and after each administrative change made via this node.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use evermind_api::AuditFile;
use evermind_process::exit::Failure;
use evermind_text::path::shown;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Maximum number of queued audit lines. Further callers wait with their own futures. A queued line is
/// written even if its caller has left.
const WAITING_MAX: usize = 64;
/// Bounds the wait for a line's sync, so that an admin request does not hang on a stalled disk.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

type Line = (String, oneshot::Sender<Result<(), Arc<io::Error>>>);

/// The audit file. It is reopened for each write, so that `logrotate` can rename it at any time. A
/// hung disk blocks only the writer thread.
pub(crate) struct JsonLines {
    lines: mpsc::Sender<Line>,
    write_timeout: Duration,
}

impl JsonLines {
    pub(crate) fn create(path: PathBuf) -> Result<Self, Failure> {
        if let Err(error) = open(&path) {
            return Err(
                Failure::new(format!("cannot open --audit-log {}: {error}", shown(&path)))
                    .hint(crate::unwritable::hint(&error)),
            );
        }
        Ok(Self::start(path))
    }

    fn start(path: PathBuf) -> Self {
        let (lines, mut waiting) = mpsc::channel::<Line>(WAITING_MAX);
        std::thread::spawn(move || {
            let mut batch = Vec::new();
            // The lines share their syncs. Otherwise one licence could keep a slow disk busy.
            while waiting.blocking_recv_many(&mut batch, WAITING_MAX) > 0 {
                let (lines, callers): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
                let written = append(&path, &lines).map_err(Arc::new);
                for caller in callers {
                    let _ = caller.send(written.clone());
                }
            }
        });
        Self {
            lines,
            write_timeout: WRITE_TIMEOUT,
        }
    }
}

impl AuditFile for JsonLines {
    fn append(&self, line: String) -> BoxFuture<'_, io::Result<()>> {
        let (written, outcome) = oneshot::channel();
        let writing = async move {
            self.lines
                .send((line, written))
                .await
                .map_err(io::Error::other)?;
            outcome
                .await
                .map_err(io::Error::other)?
                .map_err(io::Error::other)
        };
        Box::pin(async move { timeout(self.write_timeout, writing).await? })
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .read(true)
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
}

fn append(path: &Path, lines: &[String]) -> io::Result<()> {
    let mut file = open(path)?;
    let mut text = lines.join("\n") + "\n";
    // A full disk or a power failure may have left a partial line.
    if file.seek(SeekFrom::End(0))? > 0 {
        let mut last = [0];
        file.seek(SeekFrom::End(-1))?;
        file.read_exact(&mut last)?;
        if last != *b"\n" {
            text.insert(0, '\n');
        }
    }
    file.write_all(text.as_bytes())?;
    file.sync_data()?;
    // Sync the directory too, because the file may be new.
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_line_is_whole_after_a_torn_one_and_after_a_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        std::fs::write(&path, r#"{"half"#).unwrap();
        let lines = JsonLines::create(path.clone()).unwrap();
        lines.append("{}".to_owned()).await.unwrap();
        lines.append("[]".to_owned()).await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "{\"half\n{}\n[]\n");

        std::fs::rename(&path, directory.path().join("audit.jsonl.1")).unwrap();
        lines.append("{}".to_owned()).await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "{}\n");
    }

    #[tokio::test]
    async fn a_burst_of_lines_waits_instead_of_being_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        let lines = JsonLines::create(path.clone()).unwrap();
        let burst = (0..4 * WAITING_MAX).map(|number| lines.append(number.to_string()));
        futures_util::future::try_join_all(burst).await.unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text.lines().count(), 4 * WAITING_MAX);
    }

    #[tokio::test]
    async fn a_disk_that_is_full_or_hangs_is_an_error() {
        let full = JsonLines::start("/dev/full".into());
        assert!(full.append("{}".to_owned()).await.is_err());
        assert!(JsonLines::create("/nowhere/audit.jsonl".into()).is_err());

        let (lines, _never_written) = mpsc::channel(1);
        let hanging = JsonLines {
            lines,
            write_timeout: Duration::from_millis(10),
        };
        let late = hanging.append("{}".to_owned()).await.unwrap_err();
        assert_eq!(late.kind(), io::ErrorKind::TimedOut);
        assert!(hanging.append("{}".to_owned()).await.is_err());
    }
}
