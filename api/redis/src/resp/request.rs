//! Parses commands: flat arrays of bulk strings, or inline commands.
//!
//! Parsers of general RESP recurse into nested arrays, and report an oversized string only once it
//! has arrived. This one refuses both at their first line.

use crate::error::Error;

/// Maximum bytes in one command: enough for Redisson to renew 100 locks with the longest keys.
pub(crate) const COMMAND_BYTES_MAX: usize = 64 * 1024;
/// Maximum words in one command. A script with 128 keys has about 260.
pub(crate) const WORDS_MAX: usize = 512;
/// Maximum bytes in an inline command, as health checks and people send it.
const INLINE_BYTES_MAX: usize = 1024;
/// Maximum bytes in a line that has a count or a length.
const HEADER_BYTES_MAX: usize = 24;

/// One command. It has no words if the client sent an empty line or array.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) words: Vec<&'a [u8]>,
    /// The number of bytes that the command takes in the input.
    pub(crate) len: usize,
}

/// Input after which the start of the next command cannot be found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ProtocolError {
    #[error("Protocol error: a command is an array of bulk strings")]
    Malformed,
    #[error(
        "Evermind serves only locks: a command has at most {WORDS_MAX} words and {COMMAND_BYTES_MAX} bytes, or {INLINE_BYTES_MAX} bytes inline"
    )]
    TooLarge,
    #[error("Protocol error: this is the Redis port of Evermind; the HTTP API has another port")]
    Http,
}

/// Parses the first command of `input`. Returns `None` if more bytes are needed, which is never the
/// case for more than [`COMMAND_BYTES_MAX`] bytes.
pub(crate) fn parse(input: &[u8]) -> Result<Option<Frame<'_>>, ProtocolError> {
    let allowed = &input[..input.len().min(COMMAND_BYTES_MAX)];
    let frame = match allowed.first() {
        Some(b'*') => array(allowed)?,
        _ => inline(allowed)?,
    };
    if frame.is_none() && allowed.len() == COMMAND_BYTES_MAX {
        return Err(ProtocolError::TooLarge);
    }
    Ok(frame)
}

fn array(input: &[u8]) -> Result<Option<Frame<'_>>, ProtocolError> {
    let Some((count, mut len)) = header(input, b'*')? else {
        return Ok(None);
    };
    if count > WORDS_MAX {
        return Err(ProtocolError::TooLarge);
    }
    let mut words = Vec::with_capacity(count.min(8));
    for _ in 0..count {
        let Some((word_len, header_len)) = header(&input[len..], b'$')? else {
            return Ok(None);
        };
        if word_len > COMMAND_BYTES_MAX {
            return Err(ProtocolError::TooLarge);
        }
        let start = len + header_len;
        len = start + word_len + 2;
        let Some(line) = input.get(start..len) else {
            return Ok(None);
        };
        words.push(line.strip_suffix(b"\r\n").ok_or(ProtocolError::Malformed)?);
    }
    Ok(Some(Frame { words, len }))
}

/// Parses a line of `marker` and a number. Returns the number and the length of the line.
fn header(input: &[u8], marker: u8) -> Result<Option<(usize, usize)>, ProtocolError> {
    if input.first().is_some_and(|first| *first != marker) {
        return Err(ProtocolError::Malformed);
    }
    let Some(line) = line(input, HEADER_BYTES_MAX, ProtocolError::Malformed)? else {
        return Ok(None);
    };
    let digits = line[1..].strip_suffix(b"\r\n");
    let number = digits.and_then(|digits| usize::try_from(integer(digits).ok()?).ok());
    Ok(Some((number.ok_or(ProtocolError::Malformed)?, line.len())))
}

fn inline(input: &[u8]) -> Result<Option<Frame<'_>>, ProtocolError> {
    // A TLS handshake would otherwise wait for a reply until its timeout.
    if input
        .first()
        .is_some_and(|first| !first.is_ascii_graphic() && !first.is_ascii_whitespace())
    {
        return Err(ProtocolError::Malformed);
    }
    let Some(line) = line(input, INLINE_BYTES_MAX, ProtocolError::TooLarge)? else {
        return Ok(None);
    };
    let words = line.split(u8::is_ascii_whitespace);
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    if words.last().is_some_and(|word| word.starts_with(b"HTTP/")) {
        return Err(ProtocolError::Http);
    }
    // Redis would remove the quotes. Keeping them would lock another key than the client meant.
    if line.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
        return Err(ProtocolError::Malformed);
    }
    let len = line.len();
    Ok(Some(Frame { words, len }))
}

/// Returns the first line of `input` with its line feed, or `too_long` beyond `bytes_max`.
fn line(
    input: &[u8],
    bytes_max: usize,
    too_long: ProtocolError,
) -> Result<Option<&[u8]>, ProtocolError> {
    match input.iter().take(bytes_max).position(|byte| *byte == b'\n') {
        Some(end) => Ok(Some(&input[..=end])),
        None if input.len() >= bytes_max => Err(too_long),
        None => Ok(None),
    }
}

/// Parses a decimal integer as strictly as Redis does: no `+`, space or leading zero.
pub(crate) fn integer(word: &[u8]) -> Result<i64, Error> {
    let is_canonical = matches!(word, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text = std::str::from_utf8(word).ok().filter(|_| is_canonical);
    text.and_then(|text| text.parse().ok())
        .ok_or(Error::NotAnInteger)
}

/// Returns `true` if `word` is the keyword `name`, in any case.
pub(crate) fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

#[cfg(test)]
mod tests;
