//! Prepares PEM text for a parser that finds a block only at the start of a line.

/// Removes the white space around each line, as in text that was copied from YAML. Also separates
/// the files that `cat` has joined, which may have a byte order mark and no final line break.
pub fn unindent(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem).replace('\u{feff}', "");
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines = text.lines().map(str::trim);
    lines.flat_map(|line| line.bytes().chain(*b"\n")).collect()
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

    #[test]
    fn files_that_were_joined_without_a_line_break_are_separated() {
        for between in ["", "\u{feff}"] {
            let joined = format!("-----END A-----{between}-----BEGIN B-----");
            let separated = b"-----END A-----\n-----BEGIN B-----\n";
            assert_eq!(unindent(joined.as_bytes()), separated);
        }
    }
}
