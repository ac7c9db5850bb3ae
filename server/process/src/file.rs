//! The files that options name. A user may give a secret in place of its path, so a message names
//! the option, and has the path only if it cannot be a secret.

use std::io;
use std::path::Path;

use evermind_text::path::{may_be_secret, shown};

use crate::exit::Failure;

/// The starts of an API key, a licence key, a session id, a JWT and a saved grant.
const SECRET_STARTS: [&str; 5] = ["evk_", "evl_", "evs_", "eyJ", "{\""];
/// The length of the cluster secret and the admin token of `evermind init`.
const GENERATED_HEX_DIGITS: usize = 64;

/// Returns the text of the file that `option` names. Fails like [`evermind_text::read`].
pub fn read(option: &str, path: &Path) -> Result<String, Failure> {
    evermind_text::read(path).map_err(|error| unreadable(option, path, &error))
}

/// Works like [`read`], but reads stdin if `path` is `-`.
pub fn read_or_stdin(option: &str, path: &Path) -> Result<String, Failure> {
    if path != "-" {
        return read(option, path);
    }
    evermind_text::read_from(io::stdin())
        .map_err(|error| unreadable(option, Path::new("stdin"), &error))
}

/// Returns the usage error for a file that cannot be read.
pub fn unreadable(option: &str, path: &Path, error: &io::Error) -> Failure {
    let hint = if may_be_secret(path) {
        "give the path of an existing file, not its content; the value is hidden, because it may be a secret"
    } else {
        "the file must exist, contain text and be readable by this user"
    };
    Failure::usage(format!("cannot read {} ({option}): {error}", shown(path))).hint(hint)
}

/// Fails if `path` does not exist, and has the form of a secret or ends with a carriage return.
/// Otherwise a command that creates its file would publish the secret as a name, or miss the file
/// that was meant.
pub fn refuse_secret(option: &str, path: &Path) -> Result<(), Failure> {
    let text = path.to_string_lossy();
    if text.ends_with('\r') && !path.exists() {
        let failure = Failure::usage(format!("{option} ends with a carriage return"));
        return Err(failure.hint("save the file that sets it with Unix line endings"));
    }
    if !(has_form_of_secret(&text) && may_be_secret(path)) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{option} expects a path, but has what looks like a secret"
    ))
    .hint("save the secret in a file, and give its path; if the value is a path, start it with ./"))
}

/// Returns `true` for PEM text, and for the secrets that Evermind or a token issuer generates.
pub fn has_form_of_secret(text: &str) -> bool {
    let text = text.trim();
    SECRET_STARTS.iter().any(|start| text.starts_with(start))
        || text.contains("-----BEGIN")
        || text.len() == GENERATED_HEX_DIGITS && text.bytes().all(|b| b.is_ascii_hexdigit())
}
