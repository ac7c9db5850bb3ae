//! Secrets from flags, environment variables and files. Files are preferred, because other users
//! can see command lines.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::exit::Failure;

/// Returns `text` if it is given, or else the contents of `file`, with surrounding white space
/// removed. Returns `None` if neither is given. Fails if the file cannot be read as UTF-8. The
/// error names the command-line flag: the value of `flag`, followed by `-file`.
pub fn read(
    flag: &str,
    text: Option<String>,
    file: Option<&Path>,
) -> Result<Option<String>, Failure> {
    let text = match (text, file) {
        (Some(text), _) => text,
        (None, Some(path)) => std::fs::read_to_string(path).map_err(|error| {
            Failure::usage(format!(
                "cannot read {} ({flag}-file): {error}",
                path.display()
            ))
            .hint("the file must exist, contain text and be readable by this user")
        })?,
        (None, None) => return Ok(None),
    };
    Ok(Some(text.trim().to_owned()))
}

/// Returns `true` if the modes of a file and all its parent directories let other users read it.
/// Returns `false` if a mode cannot be read.
pub fn is_readable_by_others(file: &Path) -> bool {
    // A mounted Kubernetes secret is a symbolic link.
    let Ok(file) = file.canonicalize() else {
        return false;
    };
    let allows = |path: &Path, bit: u32| {
        std::fs::metadata(path).is_ok_and(|found| found.permissions().mode() & bit != 0)
    };
    allows(&file, 0o004) && file.ancestors().skip(1).all(|above| allows(above, 0o001))
}

/// Reads a secret from the command line: `flags` holds the secret itself, or the path of a file
/// that contains it. If `flags` holds neither, reads the environment variable that `variable`
/// names, or its `_FILE` variant. Fails if both variables are set, the secret is not UTF-8, or the
/// file cannot be read.
pub fn read_or_variable(
    flag: &str,
    variable: &str,
    flags: (Option<String>, Option<PathBuf>),
    variables: impl Fn(&str) -> Option<OsString>,
) -> Result<Option<String>, Failure> {
    // With clap's `env`, a flag in one form would conflict with the variable of the other form.
    let mut forms = flags;
    if forms == (None, None) {
        let read = |name: &str| variables(name).filter(|value| !value.is_empty());
        let file = format!("{variable}_FILE");
        let text = read(variable).map(OsString::into_string).transpose();
        let text = text.map_err(|_| {
            Failure::usage(format!("{variable} is not UTF-8")).hint("check its value")
        })?;
        forms = (text, read(&file).map(PathBuf::from));
        if let (Some(_), Some(_)) = forms {
            return Err(
                Failure::usage(format!("both {variable} and {file} are set"))
                    .hint("set only one; a file keeps the secret out of the environment"),
            );
        }
    }
    read(flag, forms.0, forms.1.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_around_a_secret_is_removed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "  sixteen bytes ok\r\n").unwrap();
        let secret = read("--cluster-secret", None, Some(file.path())).unwrap();
        assert_eq!(secret.as_deref(), Some("sixteen bytes ok"));
    }

    #[test]
    fn a_file_is_private_if_its_mode_or_a_directory_above_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secret");
        std::fs::write(&file, "x").unwrap();
        let mode = |path: &Path, mode| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        for (above, own, expected) in [
            (0o755, 0o644, true),
            (0o755, 0o640, false),
            (0o700, 0o644, false),
        ] {
            mode(dir.path(), above);
            mode(&file, own);
            assert_eq!(is_readable_by_others(&file), expected, "{above:o} {own:o}");
        }
        assert!(!is_readable_by_others(Path::new("/nowhere/x")));
    }

    #[test]
    fn an_unreadable_file_is_reported_with_its_flag() {
        let error = read("--cluster-secret", None, Some(Path::new("/nowhere/x"))).unwrap_err();
        assert!(
            error.message.contains("--cluster-secret-file"),
            "{}",
            error.message
        );
    }
}
