//! The static binaries. They are linked with musl, so that one binary runs on every distribution
//! and in an empty image. Zig compiles and links the C code for both architectures.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::pgo;
use crate::workspace::Workspace;
use crate::{process, tidy};

/// The cargo command that builds a released binary.
const VERB: [&str; 2] = ["auditable", "zigbuild"];
/// Without this flag zig links at a fixed address, which defeats address space randomisation.
const FLAGS: [&str; 1] = ["-Clink-arg=-pie"];
/// The section of the binary in which `cargo auditable` lists the crates.
const SECTION: &[u8] = b".dep-v0";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Profile {
    /// Fully optimised, and profile-guided for this machine's architecture.
    #[default]
    Dist,
    /// Quick to build: for trying out the packages.
    Release,
}

/// An architecture, by its names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Arch {
    /// The name in Rust, RPM and Python.
    pub(super) name: &'static str,
    /// The name in Debian and OCI.
    pub(super) debian: &'static str,
    pub(super) npm: &'static str,
    /// `e_machine` in elf(5).
    machine: u8,
}

impl Arch {
    #[rustfmt::skip]
    pub(super) const ALL: [Self; 2] = [
        Self { name: "x86_64", debian: "amd64", npm: "x64", machine: 62 },
        Self { name: "aarch64", debian: "arm64", npm: "arm64", machine: 183 },
    ];

    pub(super) fn target(self) -> String {
        format!("{}-unknown-linux-musl", self.name)
    }

    pub(super) fn is_host(self) -> bool {
        self.name == std::env::consts::ARCH
    }
}

/// A binary that may be released.
pub(super) struct Binary {
    pub(super) path: PathBuf,
    pub(super) arch: Arch,
}

impl Binary {
    pub(super) fn build(workspace: &Workspace, arch: Arch, profile: Profile) -> Result<Self> {
        let target = arch.target();
        let profile = match profile {
            Profile::Dist if arch.is_host() => {
                return Self::open(workspace, &pgo::build(workspace, &VERB, &target, &FLAGS)?);
            }
            Profile::Dist => "dist",
            Profile::Release => "release",
        };
        let mut cargo = workspace.cargo(&VERB);
        cargo.args(["--locked", "--profile", profile, "--package", "evermind"]);
        cargo.args(["--bin", "evermind", "--target", &target]);
        pgo::add_rustflags(&mut cargo, &FLAGS);
        process::run(cargo)?;
        let directory = workspace.target_dir()?.join(target).join(profile);
        Self::open(workspace, &directory.join("evermind"))
    }

    /// Fails unless the binary is static, lists its crates, and has no seeded bugs.
    pub(super) fn open(workspace: &Workspace, path: &Path) -> Result<Self> {
        let path = std::path::absolute(path)?;
        let bytes = fs::read(&path).with_context(|| format!("reading {}", path.display()))?;
        let arch = inspect(&bytes).with_context(|| path.display().to_string())?;
        tidy::check_binary(workspace, &path)?;
        Ok(Self { path, arch })
    }
}

/// Returns the architecture of an ELF file; see elf(5) for the offsets.
fn inspect(bytes: &[u8]) -> Result<Arch> {
    const PT_INTERP: [u8; 4] = 3_u32.to_le_bytes();
    const PROGRAM_HEADER_BYTES: usize = 56;
    let hint = "hint: cargo auditable zigbuild --target x86_64-unknown-linux-musl";
    let header = bytes.get(..64).filter(|it| it.starts_with(b"\x7fELF\x02"));
    let header = header.context("not a 64-bit ELF file")?;
    let is_target = |arch: &Arch| header[18..20] == [arch.machine, 0];
    let Some(arch) = Arch::ALL.into_iter().find(is_target) else {
        bail!("neither for x86_64 nor for aarch64");
    };
    let start = usize::from_le_bytes(header[32..40].try_into()?);
    let count = u16::from_le_bytes(header[56..58].try_into()?);
    let headers = bytes.get(start..).context("truncated")?;
    let mut headers = headers.chunks(PROGRAM_HEADER_BYTES).take(count.into());
    ensure!(
        !headers.any(|header| header.starts_with(&PT_INTERP)),
        "the binary is linked dynamically\n{hint}"
    );
    ensure!(
        bytes.windows(SECTION.len()).any(|bytes| bytes == SECTION),
        "the binary does not list its crates\n{hint}"
    );
    Ok(arch)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An ELF file with one program header.
    fn elf(machine: u8, header_type: u8, rest: &[u8]) -> Vec<u8> {
        let mut bytes = b"\x7fELF\x02".to_vec();
        bytes.resize(64 + 56, 0);
        (bytes[18], bytes[32], bytes[56], bytes[64]) = (machine, 64, 1, header_type);
        [&bytes, rest].concat()
    }

    #[test]
    fn only_a_static_binary_that_lists_its_crates_is_packed() {
        let found = |bytes: &[u8]| inspect(bytes).map_or_else(|e| e.to_string(), |a| a.name.into());
        assert_eq!(found(&elf(62, 1, SECTION)), "x86_64");
        assert_eq!(found(&elf(183, 1, SECTION)), "aarch64");
        assert!(found(&elf(62, 3, SECTION)).contains("dynamically"));
        assert!(found(&elf(62, 1, b"")).contains("crates"));
        assert!(found(&elf(40, 1, SECTION)).contains("neither"));
        assert!(found(b"#!/bin/sh").contains("ELF"));
    }
}
