//! Access to records and frames for the fuzzers. Compiled only for them.

use super::frame;
use super::record::{self, Record};

/// Counts the decodable log records in `payload`. Panics if a record does not round-trip.
pub fn records(payload: &[u8]) -> usize {
    let mut used = 0;
    let mut count = 0;
    for read in record::records(payload) {
        let Ok((record, bytes)) = read else {
            break;
        };
        used += bytes;
        count += 1;
        let written = encode(&record);
        let mut again = record::records(&written);
        let (same, length) = again.next().expect("a record").expect("the record decodes");
        assert!(again.next().is_none());
        assert_eq!(length, written.len());
        assert_eq!(self::encode(&same), written, "{record:?}");
    }
    assert!(used <= payload.len());
    count
}

fn encode(record: &Record) -> Vec<u8> {
    let mut out = Vec::new();
    match record {
        Record::Entry(entry) => record::put_entry(entry, &mut out),
        Record::Vote(vote) => record::put_vote(vote, &mut out),
        Record::Truncate(after) => record::put_truncate(*after, &mut out),
        Record::Purge(upto) => record::put_purge(upto, &mut out),
        Record::Committed(committed) => record::put_committed(committed, &mut out),
        Record::Head(head) => record::put_head(head, &mut out),
    }
    if !matches!(record, Record::Entry(_) | Record::Head(_)) {
        assert!(out.len() <= record::SMALL_RECORD_BYTES_MAX);
    }
    out
}

/// Encodes a record of any kind with any body.
pub fn record(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut out = vec![kind];
    let length = u32::try_from(body.len()).expect("a fuzzer's input is short");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(body);
    out
}

/// Encodes a frame with valid checksums around any payload.
pub fn frame(sequence: u64, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    frame::write(sequence, payload, &mut out);
    out
}
