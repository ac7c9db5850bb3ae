//! The bytes of every kind of action, outcome and record in the scripts. Logs, snapshots and
//! backups have them, and bincode is positional: a moved field or variant would change their
//! meaning.
//!
//! `tests/formats.txt` has a line for each kind, with its bytes and its value. Lines are only ever
//! added. After a rename, change the value by hand, and never the bytes.
//!
//! A `Listed` line has a value twice: with a list of tagged options, and as the value is written.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};

use bincode::config::standard;
use bincode::error::DecodeError;
use bincode::serde::{decode_from_slice, encode_to_vec};
use evermind_lock::command::Action;
use evermind_lock::outcome::{Outcome, Refusal};
use evermind_lock::record::{Record, RecordKey};
use serde::Serialize;
use serde::de::DeserializeOwned;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats.txt");

/// The highest cluster version of a release. No layout can be added at or below it: the nodes of
/// that release would claim to support the layout, and fail to read it.
const RELEASED: u8 = 3;

/// The longest line for each kind: it has the most optional parts.
#[derive(Default)]
pub(crate) struct Samples(BTreeMap<String, String>);

fn line<T: Serialize + Debug>(value: &T) -> String {
    let text = format!("{value:?}");
    let of = std::any::type_name::<T>().rsplit("::").next().unwrap();
    let mut line = format!("{of}::{} ", text.split([' ', '(']).next().unwrap());
    for byte in encode_to_vec(value, standard()).unwrap() {
        write!(line, "{byte:02x}").unwrap();
    }
    format!("{line} {text}")
}

pub(crate) fn read<T: DeserializeOwned>(hex: &str) -> Result<T, DecodeError> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes: Vec<_> = (0..hex.len()).step_by(2).map(byte).collect();
    decode_from_slice(&bytes, standard()).map(|(value, _)| value)
}

fn reread<T: Serialize + DeserializeOwned + Debug>(hex: &str) -> String {
    read::<T>(hex).map_or_else(|error| error.to_string(), |value| line(&value))
}

/// Returns the cluster version of an action or a record. Other values have none of their own.
fn cluster_version(line: &str) -> Option<u8> {
    let hex = line.split(' ').nth(1).unwrap();
    match line.split(':').next().unwrap() {
        "Action" => Some(read::<Action>(hex).unwrap().cluster_version()),
        "Record" => Some(read::<Record>(hex).unwrap().cluster_version()),
        _ => None,
    }
}

/// Returns a value after encoding and decoding it.
pub(crate) fn decoded<T: Serialize + DeserializeOwned>(value: &T) -> T {
    let bytes = encode_to_vec(value, standard()).unwrap();
    decode_from_slice(&bytes, standard()).unwrap().0
}

/// Returns the type and the tag of a line. One variant can have several tags.
fn layout(line: &str) -> String {
    let (name, rest) = line.split_once(' ').unwrap();
    format!("{} {}", name.split(':').next().unwrap(), &rest[..2])
}

impl Samples {
    pub(crate) fn add<T: Serialize + DeserializeOwned + Debug>(&mut self, value: &T) {
        let line = line(value);
        let kept = self.0.entry(layout(&line)).or_default();
        if line.len() > kept.len() {
            // As it is read: some fields are not encoded, but derived.
            *kept = reread::<T>(line.split(' ').nth(1).unwrap());
        }
    }

    /// Checks that every recorded line is read and written as before, and that every kind has one.
    pub(crate) fn check(mut self, update: bool) {
        let mut recorded = std::fs::read_to_string(FILE).unwrap();
        for line in recorded.lines() {
            let mut words = line.split(' ');
            let kind = words.next().unwrap();
            let hex = words.next().unwrap();
            if let Some(kind) = kind.strip_prefix("Listed") {
                let now = if kind.starts_with("Action") {
                    reread::<Action>(hex)
                } else {
                    reread::<Record>(hex)
                };
                assert_eq!(now.split(' ').nth(1), words.next(), "{kind}: {now}");
                continue;
            }
            let now = match kind.split(':').next().unwrap() {
                "Action" => reread::<Action>(hex),
                "Outcome" => reread::<Outcome>(hex),
                "Refusal" => reread::<Refusal>(hex),
                "RecordKey" => reread::<RecordKey>(hex),
                _ => reread::<Record>(hex),
            };
            assert_eq!(
                now.split_once(' ').map(|(_, rest)| rest),
                line.split_once(' ').map(|(_, rest)| rest),
                "a format has changed: see docs/internals/adr/0010-levels.md"
            );
            self.0.remove(&layout(line));
        }
        for (kind, line) in self.0 {
            assert!(
                cluster_version(&line).is_none_or(|cluster_version| cluster_version > RELEASED),
                "{kind} is new, and needs a cluster version above {RELEASED}"
            );
            assert!(
                update,
                "{kind} is new: UPDATE_GOLDEN=1 cargo test --test rules scripts"
            );
            writeln!(recorded, "{line}").unwrap();
            std::fs::write(FILE, &recorded).unwrap();
        }
    }
}

/// Found by the fuzz target `peer_frames`: version 0 became 2 when the action was encoded again.
#[test]
fn the_initialization_of_version_3_cannot_name_an_older_version() {
    let at = |version: u8| read::<Action>(&format!("28{version:02x}00001003"));
    assert_eq!(at(3).unwrap().cluster_version(), 3);
    for version in 0..3 {
        assert!(at(version).is_err(), "version {version}");
    }
}
