//! Reads the text files that users give to the server, the command and the Rust client.
//!
//! Absent by design: the other Evermind crates.

pub mod path;
pub mod pem;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The largest file, which has room for 1,024 trust rules with their keys.
const BYTES_MAX: u64 = 32 << 20;

/// Returns the text of a file or a pipe. Fails like [`read_from`], or if it cannot be opened. The
/// error has no path: add [`path::shown`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    read_from(File::open(path)?)
}

/// Returns the text of `source` without a byte order mark, and with LF in place of CRLF. Fails if it
/// has more than 32 MiB, or is neither UTF-8 nor UTF-16 with a mark. The error quotes no text.
pub fn read_from(source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if source.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        let why = format!("it is larger than {} MiB", BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    // UTF-16 without a mark can be valid UTF-8, in which every second character is NUL.
    if is_malformed || text.contains('\0') {
        let why = "it is not text in UTF-8, or in UTF-16 with a byte order mark";
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(text.replace("\r\n", "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_file_from_windows_has_the_same_text() {
        let saved = "\u{feff}é = 1\r\n🔒\r\n";
        for bytes in [
            saved.into(),
            utf16(saved, u16::to_le_bytes),
            utf16(saved, u16::to_be_bytes),
        ] {
            assert_eq!(read_from(&bytes[..]).unwrap(), "é = 1\n🔒\n");
        }
    }

    #[test]
    fn malformed_text_is_refused() {
        let unmarked = utf16("secret", u16::to_le_bytes);
        for bytes in [
            &b"cl\xe9"[..],
            b"\xff\xfea\0b",
            b"\xff\xfe\0\xd8",
            &unmarked,
        ] {
            let error = read_from(bytes).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{bytes:?}");
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        let error = read("/dev/zero").unwrap_err();
        assert_eq!(error.to_string(), "it is larger than 32 MiB");
    }
}
