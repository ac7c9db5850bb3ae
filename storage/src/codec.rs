//! The encoding of all stored and replicated values: a version byte, then size-limited bincode.
//!
//! The byte is the lowest cluster version in which the value may exist: see
//! [`evermind_lock::level`]. So an older binary reports a value as too new instead of as damaged.

use evermind_lock::level::{LEVEL_MAX, LEVEL_MIN};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum size of an encoded value, in bytes. A decoded value may use twice as much memory. The
/// limit prevents huge allocations for malformed input from a peer or a disk.
///
/// The largest value is a lock with a full queue: see the test `a_full_queue_can_be_stored`.
pub const VALUE_BYTES_MAX: usize = 128 << 20;

/// An error from decoding a value.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The input is empty.
    #[error("empty value")]
    Empty,
    /// The value needs a newer cluster version than this binary supports.
    #[error(
        "written by cluster version {0}, but this binary supports only versions up to {LEVEL_MAX}"
    )]
    Level(u8),
    /// The input is damaged or of another type.
    #[error("malformed value: {0}")]
    Malformed(#[from] bincode::error::DecodeError),
    /// Bytes follow the value.
    #[error("{0} unexpected bytes after the value")]
    Trailing(usize),
}

fn config<const BYTES_MAX: usize>() -> bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    bincode::config::Limit<BYTES_MAX>,
> {
    bincode::config::standard().with_limit::<BYTES_MAX>()
}

/// Appends the encoding of `value` to `out`, tagged as readable by every cluster version.
///
/// # Panics
/// If bincode cannot encode the value, which never happens for Evermind's stored types.
pub fn encode_into<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    encode_at(LEVEL_MIN, value, out);
}

/// Appends the encoding of `value` to `out`, tagged as requiring cluster version `level` or later.
pub fn encode_at<T: Serialize>(level: u8, value: &T, out: &mut Vec<u8>) {
    out.push(level);
    bincode::serde::encode_into_std_write(value, out, config::<VALUE_BYTES_MAX>())
        .expect("stored types always encode with bincode");
}

/// Returns the encoding of `value`, tagged as readable by every cluster version.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    encode_into(value, &mut out);
    out
}

/// Decodes one value. Fails if `bytes` is malformed, needs a newer binary, or has trailing bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    // The decoder's limit also counts the in-memory size of list elements.
    decode_within::<T, { 2 * VALUE_BYTES_MAX }>(bytes)
}

/// Decodes one value, using at most `BYTES_MAX` bytes of memory. Use a low limit for untrusted
/// input. Fails if `bytes` is malformed, exceeds the limit, needs a newer binary, or has trailing
/// bytes.
pub fn decode_within<T: DeserializeOwned, const BYTES_MAX: usize>(
    bytes: &[u8],
) -> Result<T, CodecError> {
    let (level, body) = bytes.split_first().ok_or(CodecError::Empty)?;
    if !(LEVEL_MIN..=LEVEL_MAX).contains(level) {
        return Err(CodecError::Level(*level));
    }
    let (value, used) = bincode::serde::decode_from_slice(body, config::<BYTES_MAX>())?;
    if used != body.len() {
        return Err(CodecError::Trailing(body.len() - used));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use bincode::error::DecodeError;

    use super::*;

    #[test]
    fn a_length_prefix_above_the_limit_is_refused_before_it_is_allocated() {
        let prefix_only = encode(&(1_u64 << 20));
        let decoded = decode_within::<String, 4096>(&prefix_only);
        assert!(matches!(
            decoded,
            Err(CodecError::Malformed(DecodeError::LimitExceeded))
        ));
    }
}
