//! Replaces the contents of a data directory, and keeps the old files in a subdirectory.
//!
//! Everything happens inside the directory: it may be a mount point, and its parent read-only.
//!
//! 1. The new files are written to `restore-in-place/new`.
//! 2. The old files move to `restore-in-place`, the node file first. From then on no node starts.
//! 3. The new files move up, the node file last. That rename commits the replacement.
//! 4. `restore-in-place` is renamed to `aside-SECONDS`.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use evermind_process::exit::Failure;
use evermind_process::file_owner::FileOwner;
use evermind_storage::data_dir::{IN_PLACE_DIR, NO_DATA};

const NODE_FILE: &str = "node";
const NEW: &str = "new";
const ASIDE: &str = "aside-";

/// Replaces the files in `dir` with new files, which `write` creates in an empty directory. Returns
/// the directory that holds the old files. If it fails partway, the old files are moved back.
/// The new files are given to `owner`, if there is one.
pub(super) fn replace(
    dir: &Path,
    owner: Option<FileOwner>,
    write: impl FnOnce(&Path) -> Result<(), Failure>,
) -> Result<PathBuf, Failure> {
    let work = dir.join(IN_PLACE_DIR);
    let io = |error| failed(dir, &error);
    fs::DirBuilder::new()
        .mode(0o700)
        .create(&work)
        .map_err(io)?;
    let replaced = write(&work.join(NEW)).and_then(|()| {
        if let Some(owner) = owner {
            owner.give(&work).map_err(io)?;
        }
        let moves = moves(dir).map_err(io)?;
        moves
            .iter()
            .try_for_each(|(from, to)| rename(from, to))
            .map_err(io)
    });
    let kept = settle(dir);
    replaced?;
    kept?.ok_or_else(|| io(io::ErrorKind::NotFound.into()))
}

/// Returns the renames that move the old files out of `dir` and the new files into it, in order.
fn moves(dir: &Path) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let work = dir.join(IN_PLACE_DIR);
    let new = work.join(NEW);
    let out = data(dir)?.into_iter().rev();
    let out = out.map(|name| (dir.join(&name), work.join(name)));
    let up = data(&new)?.into_iter();
    let up = up.map(|name| (new.join(&name), dir.join(name)));
    Ok(out.chain(up).collect())
}

/// Cleans up after a call to `replace` that finished or crashed. If all new files are in place,
/// returns the directory with the old files; otherwise moves the old files back. This function is
/// safe to interrupt and repeat.
pub(super) fn settle(dir: &Path) -> Result<Option<PathBuf>, Failure> {
    let work = dir.join(IN_PLACE_DIR);
    let settle = || {
        if !fs::exists(&work)? {
            return Ok(None);
        }
        if !fs::exists(dir.join(NODE_FILE))? {
            for name in data(&work)? {
                // The old entry was moved out, so an entry of that name in `dir` is new.
                remove_tree(&dir.join(&name))?;
                rename(&work.join(&name), &dir.join(name))?;
            }
        }
        remove_tree(&work.join(NEW))?;
        if data(&work)?.is_empty() {
            return fs::remove_dir(&work).map(|()| None);
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let mut seconds = now.unwrap_or_default().as_secs();
        while fs::exists(dir.join(format!("{ASIDE}{seconds}")))? {
            seconds += 1;
        }
        let aside = dir.join(format!("{ASIDE}{seconds}"));
        rename(&work, &aside).map(|()| Some(aside))
    };
    settle().map_err(|error| failed(dir, &error))
}

/// Lists the entries of `dir` that hold node state. `NODE_FILE` comes last.
fn data(dir: &Path) -> io::Result<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let text = name.to_string_lossy();
        let stays = NO_DATA.contains(&&*text) || [IN_PLACE_DIR, NEW].contains(&&*text);
        if !stays && !text.starts_with(ASIDE) {
            names.push(name);
        }
    }
    names.sort_by_key(|name| name == NODE_FILE);
    Ok(names)
}

/// Renames durably, so that the order of the steps survives a power cut.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let mut parents = [to, from].into_iter().filter_map(Path::parent);
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

fn remove_tree(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn failed(dir: &Path, error: &io::Error) -> Failure {
    Failure::new(format!(
        "cannot replace the files in {}: {error}",
        dir.display()
    ))
    .hint("the old data is intact: fix the cause and run the command again")
}

#[cfg(test)]
mod tests {
    use evermind_storage::data_dir::{DataDir, DataDirError};
    use evermind_storage::disk::RealDisk;

    use super::*;

    const FILES: [&str; 3] = ["wal/1", "snapshot/1", NODE_FILE];

    fn fill(dir: &Path, text: &str) {
        for file in FILES.map(|name| dir.join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
    }

    fn contents(dir: &Path) -> [String; 3] {
        FILES.map(|name| fs::read_to_string(dir.join(name)).unwrap())
    }

    #[test]
    fn an_interruption_at_any_step_leaves_the_old_or_the_new_files() {
        let steps = 2 * FILES.len();
        for done in 0..=steps {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            fill(dir, "old");
            fill(&dir.join(IN_PLACE_DIR).join(NEW), "new");
            for (from, to) in &moves(dir).unwrap()[..done] {
                rename(from, to).unwrap();
            }
            if (1..steps).contains(&done) {
                let started = DataDir::open(&RealDisk, dir, 1, 1, None);
                let is_refused = matches!(started, Err(DataDirError::InterruptedInPlace { .. }));
                assert!(is_refused, "after {done}: {started:?}");
            }
            let kept = settle(dir).unwrap();
            assert_eq!(kept.is_some(), done == steps);
            assert_eq!(contents(kept.as_deref().unwrap_or(dir)), ["old"; 3]);
            assert!(kept.is_none() || contents(dir) == ["new"; 3]);
            assert!(!dir.join(IN_PLACE_DIR).exists());
        }
    }

    #[test]
    fn a_failure_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        fill(dir.path(), "old");
        let replaced = replace(dir.path(), None, |new| {
            fill(new, "new");
            Err(Failure::new("the disk is full"))
        });
        assert_eq!(replaced.unwrap_err().message, "the disk is full");
        assert_eq!(contents(dir.path()), ["old"; 3]);
        assert_eq!(dir.path().read_dir().unwrap().count(), FILES.len());
    }
}
