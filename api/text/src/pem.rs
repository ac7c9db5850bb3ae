//! Prepares PEM text for a parser that finds a block only at the start of a line.

/// Removes the white space around each line, as in text that was copied from YAML. Also removes
/// byte order marks, which remain in a bundle when `cat` has joined its files.
pub fn unindent(pem: &[u8]) -> Vec<u8> {
    let is_blank = |c: char| c.is_whitespace() || c == '\u{feff}';
    let text = String::from_utf8_lossy(pem);
    let lines = text.lines().map(|line| line.trim_matches(is_blank));
    lines.flat_map(|line| line.bytes().chain([b'\n'])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_loses_its_indentation_and_its_mark() {
        assert_eq!(
            unindent("  a b\r\n\tc \n\u{feff}d\n".as_bytes()),
            b"a b\nc\nd\n"
        );
    }
}
