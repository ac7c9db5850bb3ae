//! File operations for packages and the site. Modes never depend on the umask.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context, Result};

pub(crate) fn create_dir(directory: &Path) -> Result<()> {
    if !directory.exists() {
        directory.parent().map(create_dir).transpose()?;
        fs::create_dir(directory).with_context(|| format!("creating {}", directory.display()))?;
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Writes a file with mode 0644, and creates its directory.
pub(crate) fn write(to: &Path, contents: impl AsRef<[u8]>) -> Result<()> {
    to.parent().map(create_dir).transpose()?;
    fs::write(to, contents).with_context(|| format!("writing {}", to.display()))?;
    Ok(fs::set_permissions(to, Permissions::from_mode(0o644))?)
}

/// Copies a file, or a directory with its contents. An executable stays executable.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    if from.is_dir() {
        let names = names(from)?;
        return names
            .iter()
            .try_for_each(|name| copy(&from.join(name), &to.join(name)));
    }
    let contents = fs::read(from).with_context(|| format!("reading {}", from.display()))?;
    write(to, contents)?;
    if from.metadata()?.permissions().mode() & 0o100 != 0 {
        fs::set_permissions(to, Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Returns the sorted names in a directory.
pub(crate) fn names(directory: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let entries = fs::read_dir(directory);
    for entry in entries.with_context(|| format!("reading {}", directory.display()))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}
