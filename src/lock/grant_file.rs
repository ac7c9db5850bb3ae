//! The file of `--grant`: the output of `lock acquire --json`, which an earlier stage has saved.

mod end;
mod origin;

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use evermind_client::{Code, Error, Grant, GrantConfig};
use evermind_process::exit::{Failure, NOT_HELD};
use evermind_process::file;
use evermind_text::path::may_be_secret;
use serde_json::Value;

pub(super) use self::end::End;
use self::origin::Origin;
pub(super) use self::origin::with_origin;

/// The time limit of a read that only describes a grant.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The content of a file.
pub(super) enum Saved {
    Grant(Box<SavedGrant>),
    /// The first stage has got no grant. Contains a sentence that says how that is known.
    NoGrant(String),
}

pub(super) struct SavedGrant {
    pub(super) grant: Grant,
    origin: Origin,
}

/// Reads a saved response. A cancelled first stage leaves no file or an empty one, and a refused
/// one leaves an error response.
///
/// Fails if the file cannot be read, or has any other content.
pub(super) fn read(path: &Path) -> Result<Saved, Failure> {
    if path == Path::new("-") {
        let failure = Failure::usage("--grant needs the name of a file");
        return Err(failure.hint("to read standard input, pass /dev/stdin"));
    }
    let name = path.display();
    let text = match evermind_text::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(file::unreadable("--grant", path, &error));
        }
        Err(_) if may_be_secret(path) => {
            return Ok(Saved::NoGrant(
                "the file of --grant does not exist".to_owned(),
            ));
        }
        Err(_) => return Ok(Saved::NoGrant(format!("{name} does not exist"))),
    };
    if text.trim().is_empty() {
        return Ok(Saved::NoGrant(format!("{name} is empty")));
    }
    if let Ok(grant @ Grant { acquired: true, .. }) = serde_json::from_str(&text)
        && let Ok(origin) = serde_json::from_str(&text)
    {
        return Ok(Saved::Grant(Box::new(SavedGrant { grant, origin })));
    }
    let response: Value = serde_json::from_str(&text).unwrap_or_default();
    if matches!(
        response.get("acquired"),
        Some(Value::Bool(false) | Value::Null)
    ) && let Some(message) = response["message"].as_str()
    {
        let why = format!("{name} has the response to a failed acquire ({message})");
        return Ok(Saved::NoGrant(why));
    }
    // The message does not quote the file, which may contain a uuid.
    let failure = Failure::usage(format!(
        "{name} is not the output of `evermind lock acquire --json`"
    ));
    Err(failure.hint(
        "save that output unchanged and without stderr: `evermind lock acquire KEY --json > FILE`",
    ))
}

/// Returns the keys that a grant holds.
pub(super) fn keys(config: &GrantConfig) -> Vec<String> {
    let key = || vec![config.key.clone()];
    let keys = config.keys.clone().filter(|keys| !keys.is_empty());
    keys.unwrap_or_else(key)
}

/// Returns `true` if the cluster has reported that the request's grant is no longer held.
pub(super) fn has_ended(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(Code::GrantEnded | Code::LockNotFound | Code::NotOwner | Code::ForceReleased)
    )
}

/// Returns the failure of a command that needs a grant, and has none.
pub(super) fn no_grant(message: String) -> Failure {
    let hint = "start again from `evermind lock acquire`, because another client may have had the lock since; `evermind lock history KEY` shows its holders";
    Failure::new(message).hint(hint).code(NOT_HELD)
}
