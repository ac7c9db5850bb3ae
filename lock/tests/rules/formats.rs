//! The bytes of every kind of action, outcome and record in the scripts. Logs, snapshots and
//! backups have them, and bincode is positional: a moved field or variant would change their
//! meaning.
//!
//! `tests/formats.txt` has a line for each kind, with its bytes and its value. The lines of a
//! published cluster version never change: after a rename, change the value by hand, and never the
//! bytes. `UPDATE_GOLDEN=1` replaces the other lines.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};

use bincode::config::standard;
use bincode::error::DecodeError;
use bincode::serde::{decode_from_slice, encode_to_vec};
use evermind_lock::command::{Action, Initialize};
use evermind_lock::outcome::{Outcome, Refusal};
use evermind_lock::record::{Record, RecordKey};
use serde::Serialize;
use serde::de::DeserializeOwned;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats.txt");

/// The highest cluster version of a published release. No layout can be added at or below it: the
/// nodes of that release would claim to support the layout, and fail to read it.
const PUBLISHED: Option<u8> = None;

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

fn read<T: DeserializeOwned>(hex: &str) -> Result<T, DecodeError> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes: Vec<_> = (0..hex.len()).step_by(2).map(byte).collect();
    decode_from_slice(&bytes, standard()).map(|(value, _)| value)
}

fn reread<T: Serialize + DeserializeOwned + Debug>(hex: &str) -> String {
    read::<T>(hex).map_or_else(|error| error.to_string(), |value| line(&value))
}

/// Returns the line as this build reads and writes its bytes, or the error of reading them.
fn current(line: &str) -> String {
    let hex = line.split(' ').nth(1).unwrap();
    match line.split(':').next().unwrap() {
        "Action" => reread::<Action>(hex),
        "Outcome" => reread::<Outcome>(hex),
        "Refusal" => reread::<Refusal>(hex),
        "RecordKey" => reread::<RecordKey>(hex),
        _ => reread::<Record>(hex),
    }
}

/// Returns the cluster version of an action or a record. Other values have none of their own.
fn cluster_version(line: &str) -> Option<u8> {
    let hex = line.split(' ').nth(1).unwrap();
    match line.split(':').next().unwrap() {
        "Action" => Some(read::<Action>(hex).ok()?.cluster_version()),
        "Record" => Some(read::<Record>(hex).ok()?.cluster_version()),
        _ => None,
    }
}

/// Returns a value after encoding and decoding it.
pub(crate) fn decoded<T: Serialize + DeserializeOwned>(value: &T) -> T {
    let bytes = encode_to_vec(value, standard()).unwrap();
    decode_from_slice(&bytes, standard()).unwrap().0
}

/// Returns the type and the tag of a line. A lock also has the tag of its grants.
fn layout(line: &str) -> String {
    let (name, rest) = line.split_once(' ').unwrap();
    let digits = if name == "Record::Lock" { 4 } else { 2 };
    format!("{} {}", name.split(':').next().unwrap(), &rest[..digits])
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
    pub(crate) fn check(self, update: bool) {
        let recorded = std::fs::read_to_string(FILE).unwrap();
        let now = self.merge(&recorded, PUBLISHED).unwrap();
        if now != recorded {
            assert!(
                update,
                "a format is new or has changed: UPDATE_GOLDEN=1 cargo test --test rules scripts"
            );
            std::fs::write(FILE, now).unwrap();
        }
    }

    /// Returns the recorded lines that are still valid, and a line for each kind that has none.
    /// Fails if that would change the layouts of a cluster version up to `published`.
    fn merge(mut self, recorded: &str, published: Option<u8>) -> Result<String, String> {
        let is_published = |version: u8| Some(version) <= published;
        let mut merged = String::new();
        for line in recorded.lines() {
            if current(line) == line {
                self.0.remove(&layout(line));
                writeln!(merged, "{line}").unwrap();
            } else if cluster_version(line).map_or(published.is_some(), is_published) {
                return Err(format!(
                    "a published format has changed, see docs/internals/adr/0010-cluster-versions.md: {line}"
                ));
            }
        }
        for (kind, line) in self.0 {
            if cluster_version(&line).is_some_and(is_published) {
                return Err(format!("{kind} is new, and needs a new cluster version"));
            }
            writeln!(merged, "{line}").unwrap();
        }
        Ok(merged)
    }
}

#[test]
fn only_the_formats_of_an_unpublished_version_can_change() {
    let merge = |recorded: &str, published| {
        let mut samples = Samples::default();
        samples.add(&Action::RemoveMember(1));
        samples.merge(recorded, published)
    };
    let valid = line(&Action::RemoveMember(1)) + "\n";
    assert_eq!(merge(&valid, Some(5)).as_ref(), Ok(&valid));
    let changed = valid.replace("(1)", "(2)");
    for outdated in ["", &changed, "Action::RemoveMember ff RemoveMember(1)\n"] {
        assert_eq!(merge(outdated, None).as_ref(), Ok(&valid));
        assert!(merge(outdated, Some(5)).is_err(), "{outdated}");
    }
}

#[test]
fn an_initialization_keeps_any_cluster_version_when_it_is_encoded() {
    for cluster_version in 0..=u8::MAX {
        let action = Action::Initialize(Initialize {
            cluster_version,
            global_prefix: String::new(),
            members: BTreeMap::new(),
            first_token: 16,
            hold_off_ms: 3,
        });
        assert_eq!(decoded(&action), action);
    }
}
