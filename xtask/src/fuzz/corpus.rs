//! The inputs of a fuzz target.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process;

/// With these flags of GNU tar, the same inputs give the same archive.
const REPRODUCIBLE: [&str; 7] = [
    "--format=ustar",
    "--sort=name",
    "--mtime=@0",
    "--owner=0",
    "--group=0",
    "--numeric-owner",
    "--mode=a=rX,u+w",
];

pub(super) struct Corpus {
    archive: PathBuf,
    /// The committed, hand-written inputs. The directory need not exist.
    pub(super) seeds: PathBuf,
    /// The contents of the committed archive.
    pub(super) unpacked: PathBuf,
    /// The inputs that runs on this machine have found.
    pub(super) found: PathBuf,
}

impl Corpus {
    /// Unpacks the target's archive in `committed`, if it has one.
    pub(super) fn open(committed: &Path, build_dir: &Path, target: &str) -> Result<Self> {
        let corpus = Self {
            archive: committed.join(format!("{target}.tar.gz")),
            seeds: committed.join(target),
            unpacked: build_dir.join("unpacked").join(target),
            found: build_dir.join("corpus").join(target),
        };
        process::remove_dir(&corpus.unpacked)?;
        for dir in [&corpus.unpacked, &corpus.found] {
            fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
        }
        if corpus.archive.exists() {
            process::output(corpus.tar("-xzf"))?;
        }
        Ok(corpus)
    }

    /// Replaces the archive by the contents of `unpacked`.
    pub(super) fn pack(&self) -> Result<()> {
        let mut tar = self.tar("-czf");
        tar.args(REPRODUCIBLE).arg(".");
        process::run(tar)
    }

    pub(super) fn committed_inputs(&self) -> Result<Vec<PathBuf>> {
        Ok([files(&self.seeds)?, files(&self.unpacked)?].concat())
    }

    fn tar(&self, operation: &str) -> Command {
        let mut tar = Command::new("tar");
        tar.arg(operation).arg(&self.archive);
        tar.arg("-C").arg(&self.unpacked);
        tar
    }
}

/// The files of a directory, or none if it does not exist.
pub(super) fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    if !dir.is_dir() {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))?;
    let mut files = Vec::new();
    for entry in entries {
        files.push(entry?.path());
    }
    files.sort();
    Ok(files)
}
