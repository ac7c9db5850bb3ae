//! Makes text safe for a terminal.
//!
//! Keys, owners, names and error messages come from other clients and from servers. Everything
//! that this binary prints passes through here: see `output`, `stderr`, `table` and the log.
//!
//! Uses JSON escapes (RFC 8259, section 7), so an escaped JSON document keeps its value.

use std::fmt::Write as _;

/// Escapes control characters (including newlines), invisible characters and bidi controls.
pub fn line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if !is_unsafe(character) {
            escaped.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            write!(escaped, "\\u{unit:04x}").expect("writing to a string cannot fail");
        }
    }
    escaped
}

/// Escapes like [`line()`], but keeps newlines.
pub fn lines(text: &str) -> String {
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            // Soft hyphen, Arabic letter mark, Mongolian vowel separator.
            '\u{ad}' | '\u{61c}' | '\u{180e}'
            // Zero-width characters and direction marks.
            | '\u{200b}'..='\u{200f}'
            // Line and paragraph separators, bidirectional embeddings and overrides.
            | '\u{2028}'..='\u{202e}'
            // Invisible operators and bidirectional isolates.
            | '\u{2060}'..='\u{206f}'
            // Byte order mark, annotations, tags.
            | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}'
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unsafe_characters_are_escaped() {
        assert_eq!(
            line("a\u{202e}\x1b[2J\r\n\u{9b}\u{e0041}"),
            r"a\u202e\u001b[2J\u000d\u000a\u009b\udb40\udc41"
        );
        assert_eq!(lines("a\u{2028}\nb\n"), "a\\u2028\nb\n");
        let ordinary = r#"é 日本 שלום 🔒 a\b "c""#;
        assert_eq!(line(ordinary), ordinary);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let text: String = ('\0'..='\u{e0100}').chain(['\\', '\u{202e}']).collect();
        let escaped = line(&serde_json::to_string(&text).unwrap());
        assert!(!escaped.chars().any(is_unsafe));
        assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), text);
    }
}
