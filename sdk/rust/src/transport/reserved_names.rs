//! Protects `serde_json::Value` from responses that would overflow the stack.
//!
//! If an object key starts with `$serde_json::private::`, `Value` parses its string value as JSON
//! with a new recursion limit. Nodes never send such a key, but another server could.

const PREFIX: &str = "$serde_json::private::";

/// Fails if an object key at any depth of `json` starts with [`PREFIX`]. Uses no recursion.
pub(crate) fn check(json: &[u8]) -> Result<(), String> {
    // Most responses have neither byte, and searching for a byte is much faster than the scan.
    if !json.contains(&b'$') && !json.contains(&b'\\') {
        return Ok(());
    }
    let mut rest = json;
    while let Some(start) = rest.iter().position(|byte| *byte == b'"') {
        let mut end = start + 1;
        while let Some(byte) = rest.get(end).filter(|byte| **byte != b'"') {
            end += if *byte == b'\\' { 2 } else { 1 };
        }
        let Some(string) = rest.get(start..=end) else {
            break;
        };
        rest = rest[end + 1..].trim_ascii_start();
        // Any character of the name may be escaped.
        if rest.starts_with(b":")
            && matches!(string[1], b'$' | b'\\')
            && serde_json::from_slice(string).is_ok_and(|name: String| name.starts_with(PREFIX))
        {
            return Err(format!("a JSON key in the response starts with {PREFIX}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn only_reserved_names_are_refused() {
        for refused in [
            r#"{"$serde_json::private::RawValue":"1"}"#,
            r#"{"a\"":"\\","b":[{"\u0024serde_json::private::RawValue" :"1"}]}"#,
        ] {
            assert!(check(refused.as_bytes()).is_err(), "{refused}");
        }
        for accepted in [
            r#"{"key":"$serde_json::private::RawValue","$ref":1,"":2}"#,
            r#"{"key":"\"$serde_json::private::RawValue\":"}"#,
            r#"<a href="\"#,
        ] {
            assert_eq!(check(accepted.as_bytes()), Ok(()), "{accepted}");
        }
    }
}
