//! The frame of an append request. All integers are little endian:
//!
//! ```text
//! stream: u64 | head length: u32 | head | for each entry: length: u32 | entry
//! ```
//!
//! Written by hand, because each entry is encoded separately.

use bytes::Buf;
use evermind_storage::codec::{self, CodecError};
use evermind_storage::entry::{self, LogIdRecord, VoteRecord};
use evermind_storage::types::{Entry, LogId, TypeConfig};
use openraft::raft::AppendEntriesRequest;
use serde::{Deserialize, Serialize};

use super::frame::frame;
use super::messages::{Kind, MessageError};

/// An append request larger than this is split into several frames. Each frame gets a reply, so even
/// a link of 1 Mbit/s shows progress twice a second, and keeps it if the connection breaks.
const APPEND_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
struct AppendHead {
    vote: VoteRecord,
    prev: Option<LogIdRecord>,
    commit: Option<LogIdRecord>,
    entries: u32,
}

/// Encodes an append request. A large request is split into consecutive requests, one per frame. A
/// frame ends with the entry that reaches `window_bytes`, which must not be 0.
pub(crate) fn append_frames(
    stream: u64,
    request: &AppendEntriesRequest<TypeConfig>,
    window_bytes: usize,
) -> Vec<Vec<u8>> {
    let frame_bytes = window_bytes.min(APPEND_BYTES);
    let mut frames = Vec::with_capacity(1);
    let mut rest = request.entries.as_slice();
    let mut prev = request.prev_log_id;
    loop {
        let mut entries = Vec::new();
        let mut taken = 0;
        while taken < rest.len() && entries.len() < frame_bytes {
            put_entry(&rest[taken], &mut entries);
            taken += 1;
        }
        frames.push(frame(|out| {
            out.reserve(entries.len() + 64);
            out.push(Kind::Append as u8);
            put_append(stream, request, prev, taken, &entries, out);
        }));
        prev = rest[..taken].last().map(|e| e.log_id).or(prev);
        rest = &rest[taken..];
        if rest.is_empty() {
            return frames;
        }
    }
}

/// Encodes a whole append request as one frame body, for the control connection.
pub(crate) fn append_body(request: &AppendEntriesRequest<TypeConfig>) -> Vec<u8> {
    let mut entries = Vec::new();
    for entry in &request.entries {
        put_entry(entry, &mut entries);
    }
    let mut out = Vec::with_capacity(entries.len() + 64);
    let prev = request.prev_log_id;
    let count = request.entries.len();
    put_append(0, request, prev, count, &entries, &mut out);
    out
}

fn put_entry(entry: &Entry, out: &mut Vec<u8>) {
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    entry::encode(entry, out);
    let length = u32::try_from(out.len() - at - 4).expect("an entry is far below 4 GiB");
    out[at..at + 4].copy_from_slice(&length.to_le_bytes());
}

fn put_append(
    stream: u64,
    request: &AppendEntriesRequest<TypeConfig>,
    prev: Option<LogId>,
    count: usize,
    entries: &[u8],
    out: &mut Vec<u8>,
) {
    let head = codec::encode(&AppendHead {
        vote: request.vote.into(),
        prev: prev.map(Into::into),
        commit: request.leader_commit.map(Into::into),
        entries: u32::try_from(count).expect("a frame's entry count fits u32"),
    });
    out.extend_from_slice(&stream.to_le_bytes());
    out.extend_from_slice(
        &u32::try_from(head.len())
            .expect("an append header is far below 4 GiB")
            .to_le_bytes(),
    );
    out.extend_from_slice(&head);
    out.extend_from_slice(entries);
}

/// Decodes the body of an append frame. Returns the append stream's id and the request.
pub(crate) fn read_append(
    mut body: &[u8],
) -> Result<(u64, AppendEntriesRequest<TypeConfig>), MessageError> {
    let stream = body.try_get_u64_le().map_err(|_| MessageError::Short)?;
    let head: AppendHead = codec::decode(take(&mut body)?)?;
    // Each entry has at least a length. An untrusted count must not size an allocation.
    let count = usize::try_from(head.entries).map_err(|_| MessageError::Short)?;
    if count > body.len() / 4 {
        return Err(MessageError::Short);
    }
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entries.push(entry::decode(take(&mut body)?)?);
    }
    if !body.is_empty() {
        return Err(CodecError::Trailing(body.len()).into());
    }
    let request = AppendEntriesRequest {
        vote: head.vote.into(),
        prev_log_id: head.prev.map(Into::into),
        entries,
        leader_commit: head.commit.map(Into::into),
    };
    Ok((stream, request))
}

fn take<'a>(body: &mut &'a [u8]) -> Result<&'a [u8], MessageError> {
    let length = body.try_get_u32_le().map_err(|_| MessageError::Short)?;
    let length = usize::try_from(length).map_err(|_| MessageError::Short)?;
    body.split_off(..length).ok_or(MessageError::Short)
}

#[cfg(test)]
mod tests {
    use evermind_storage::types::Vote;
    use openraft::EntryPayload;

    use super::*;

    fn request() -> AppendEntriesRequest<TypeConfig> {
        AppendEntriesRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(LogId::new_term_index(2, 9)),
            entries: vec![Entry {
                log_id: LogId::new_term_index(3, 10),
                payload: EntryPayload::Blank,
            }],
            leader_commit: None,
        }
    }

    #[test]
    fn the_encoding_of_an_append_never_changes() {
        let frames = append_frames(5, &request(), usize::MAX);
        let expected: &[u8] = &[
            30, 0, 0, 0, // length
            5, // an append
            5, 0, 0, 0, 0, 0, 0, 0, // stream
            9, 0, 0, 0, // length of the head
            5, 3, 1, 1, 1, 2, 9, 0, 1, // cluster version, vote, previous, commit, count
            4, 0, 0, 0, // length of the entry
            5, 3, 10, 0, // cluster version, term, index, blank
        ];
        assert_eq!(frames, [expected]);
    }

    #[test]
    fn a_small_window_gives_each_entry_a_frame() {
        let mut request = request();
        request.entries = vec![request.entries[0].clone(); 3];
        let frames = |window_bytes| append_frames(5, &request, window_bytes).len();
        assert_eq!([1, usize::MAX].map(frames), [3, 1]);
    }

    #[test]
    fn an_append_is_read_as_it_was_written_unless_it_is_cut_short() {
        let body = append_body(&request());
        let (stream, read) = read_append(&body).expect("complete");
        assert_eq!(stream, 0);
        assert_eq!(format!("{read:?}"), format!("{:?}", request()));
        for end in 0..body.len() {
            assert!(read_append(&body[..end]).is_err(), "{end} bytes");
        }
    }
}
