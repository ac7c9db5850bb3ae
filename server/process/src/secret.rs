//! Secrets from flags, environment variables and files. Files are preferred, because other users
//! can see command lines.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::exit::Failure;
use crate::file;

/// Returns `text` if it is given, or else the contents of `path`, with surrounding white space
/// removed. Returns `None` if neither is given. Fails if the file cannot be read as text, or the
/// secret has a byte order mark that does not start its file. An error names `option`.
pub fn read(
    option: &str,
    text: Option<String>,
    path: Option<&Path>,
) -> Result<Option<String>, Failure> {
    let text = match (text, path) {
        (Some(text), _) => text,
        (None, Some(path)) => file::read(option, path)?,
        (None, None) => return Ok(None),
    };
    // `$(cat FILE)` and `cat A B` keep the mark, which would silently make it another secret.
    if text.contains('\u{feff}') {
        return Err(
            Failure::usage(format!("the secret of {option} contains a byte order mark")).hint(
                "this invisible character comes from a file: save that file as UTF-8 without a BOM",
            ),
        );
    }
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
    let (mut forms, mut names) = (flags, [flag.to_owned(), format!("{flag}-file")]);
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
        names = [variable.to_owned(), file];
    }
    let option = &names[usize::from(forms.1.is_some())];
    read(option, forms.0, forms.1.as_deref())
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
    fn a_byte_order_mark_is_never_part_of_a_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let from_file = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            read("--x", None, Some(file.path()))
        };
        assert_eq!(from_file("\u{feff}a\r\nb").unwrap().unwrap(), "a\nb");
        let from_text = read("--x", Some("\u{feff}a".into()), None);
        for refused in [from_file("a\n\u{feff}b"), from_text] {
            assert!(refused.unwrap_err().message.contains("byte order mark"));
        }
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
        let error = read("--cluster-secret-file", None, Some(Path::new("/nowhere/x"))).unwrap_err();
        assert!(
            error.message.contains("--cluster-secret-file"),
            "{}",
            error.message
        );
    }
}
