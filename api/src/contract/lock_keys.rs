//! Validates the keys of an acquire, an extend or a release.

use evermind_lock::command::{KeySet, LockKeys};
use evermind_lock::names::{Key, NameError};
use evermind_protocol::Text;

use super::problem::Problem;

/// Validates the fields `key` and `keys`, of which exactly one is required.
pub(super) fn key_or_keys(
    key: Option<&str>,
    keys: Option<&[Text<'_>]>,
) -> Result<LockKeys, Problem> {
    match (key, keys) {
        (Some(key), None) => Key::new(key)
            .map(LockKeys::One)
            .map_err(|error| Problem::invalid_name("key", &error)),
        (None, Some(keys)) => key_set("keys", keys).map(LockKeys::MultiKey),
        (None, None) => Err(Problem::invalid(format!(
            "key is required: {}",
            NameError::Key
        ))),
        (Some(_), Some(_)) => Err(Problem::invalid(
            "`key` and `keys` cannot be combined: send one of them",
        )),
    }
}

pub(super) fn key_set(field: &str, names: &[Text<'_>]) -> Result<KeySet, Problem> {
    let invalid = |error: NameError| Problem::invalid(format!("{field}: {error}"));
    let keys = names.iter().map(|name| Key::new(name));
    let keys = keys.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    KeySet::try_from(keys).map_err(invalid)
}
