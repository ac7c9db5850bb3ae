//! Paths in messages. A user may give a secret where the path of its file belongs.

use std::borrow::Cow;
use std::path::Path;

/// The text that replaces a value that may be a secret.
pub const REDACTED: &str = "[redacted]";
/// No valid secret is shorter.
pub const SECRET_BYTES_MIN: usize = 16;

/// Returns `true` if `path` is long enough for a secret, and no part of it exists. The root does
/// not count, because a secret in Base64 may start with a slash.
pub fn may_be_secret(path: &Path) -> bool {
    let exists = |part: &Path| part.parent().is_some() && part.symlink_metadata().is_ok();
    path.as_os_str().len() >= SECRET_BYTES_MIN && !path.ancestors().any(exists)
}

/// Returns `path` for a message, or [`REDACTED`] if it [may be a secret](may_be_secret).
pub fn shown(path: &Path) -> Cow<'_, str> {
    if may_be_secret(path) {
        REDACTED.into()
    } else {
        path.to_string_lossy()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_path_is_shown_only_if_a_part_of_it_exists() {
        for path in ["key.txt", "/dev/no/such/key-file", "./a-missing-key-file"] {
            assert_eq!(shown(Path::new(path)), path);
        }
        for secret in ["sixteen bytes ok", "/wJalrXUtnFEMI/K7MDENG+bPxRf="] {
            assert_eq!(shown(Path::new(secret)), REDACTED);
        }
    }
}
