//! Faults of a node's machine that a test switches on and off while the node runs.
//!
//! A preloaded library causes them, so the binary under test must be linked dynamically.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::evermind;

#[derive(Debug, Clone, Copy)]
pub enum MachineFault {
    None,
    /// Files cannot grow once their file system has this many bytes in use. As with the quota of a
    /// user, the file system still reports free space.
    Quota(u64),
    /// Every change fails, as after the kernel has remounted a file system because of an error.
    ReadOnly,
    /// This many more files can be opened. Sockets are not affected.
    FewDescriptors(u64),
    NoThreads,
    HungReads,
}

/// The switch for the faults below one directory.
#[derive(Debug)]
pub struct MachineFaults {
    library: PathBuf,
    dir: PathBuf,
    control: PathBuf,
}

/// Compiles the library in `dir`, and returns its path.
pub fn compile(dir: &Path) -> PathBuf {
    let source = dir.join("machine_faults.c");
    fs::write(&source, include_str!("machine_faults.c")).unwrap();
    let library = source.with_extension("so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .arg("-ldl");
    assert!(cc.status().unwrap().success());
    library
}

impl MachineFaults {
    /// `library` is the result of [`compile`]. The faults affect the paths that begin with `dir`.
    pub fn new(library: &Path, dir: &Path) -> Self {
        let control =
            dir.with_file_name(format!("faults-of-{}", dir.file_name().unwrap().display()));
        fs::write(&control, [0; 16]).unwrap();
        Self {
            library: library.into(),
            dir: dir.into(),
            control,
        }
    }

    /// Returns a command for the binary under test, which these faults affect.
    pub fn evermind(&self) -> Command {
        let mut command = evermind();
        command.env("LD_PRELOAD", &self.library);
        command.env("FAULTS_DIR", &self.dir);
        command.env("FAULTS_FILE", &self.control);
        command
    }

    pub fn set(&self, fault: MachineFault) {
        let words: [u64; 2] = match fault {
            MachineFault::None => [0, 0],
            MachineFault::Quota(bytes) => [1, bytes],
            MachineFault::ReadOnly => [2, 0],
            MachineFault::FewDescriptors(count) => [3, count],
            MachineFault::NoThreads => [4, 0],
            MachineFault::HungReads => [5, 0],
        };
        // In place, because the node has mapped the file.
        let control = File::options().write(true).open(&self.control).unwrap();
        control
            .write_all_at(words.map(u64::to_ne_bytes).as_flattened(), 0)
            .unwrap();
    }
}
