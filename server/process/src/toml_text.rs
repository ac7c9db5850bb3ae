//! Parses TOML that may hold secrets, so no error quotes a line or a value.

use serde::de::DeserializeOwned;

/// No key of our files has a longer name.
pub const KEY_LEN_MAX: usize = 24;
/// A longer list of the valid keys would hide the error.
const KEY_LIST_LEN_MAX: usize = 160;

/// Parses `text`. The error has the form `line 3: …`.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        format!("line {line}: {}", without_values(error.message()))
    })
}

/// Removes the input that an error message quotes. The messages for syntax errors quote none.
fn without_values(message: &str) -> String {
    let (found, expected) = message.rsplit_once(", expected ").unwrap_or((message, ""));
    if let Some(key) = found.strip_prefix("unknown field `") {
        // A line of a PEM key that is outside its quotes looks like a key too.
        let key = key.trim_end_matches('`');
        let is_word = key
            .bytes()
            .all(|b| b.is_ascii_lowercase() || b"-_".contains(&b));
        let is_shown = is_word && key.len() <= KEY_LEN_MAX;
        let found = if is_shown { found } else { "unknown field" };
        return match expected.len() {
            1..=KEY_LIST_LEN_MAX => format!("{found}, expected {expected}"),
            _ => found.to_owned(),
        };
    }
    let quoting = ["invalid type", "invalid value", "unknown variant"];
    if quoting.iter().any(|start| found.starts_with(start)) {
        return format!("invalid value, expected {expected}");
    }
    // Our own parsers put the value in double quotes.
    match (message.split_once('"'), message.rsplit_once('"')) {
        (Some((before, _)), Some((_, after))) if !before.ends_with('`') => {
            format!("{before}\"…\"{after}")
        }
        _ => message.to_owned(),
    }
}
