use bincode::config::standard;
use bincode::serde::{decode_from_slice, encode_to_vec};

use super::*;
use crate::claim::{Claim, ClaimOptions};
use crate::command::{Acquire, Action, Extend, KeyId, LeaseChange, Release};
use crate::limits::VALUE_BYTES_MAX;
use crate::names::{Holder, Key};

/// Each acquire option as it is stored, in the order of the tags.
const STORED: [&[u8]; 5] = [
    &[0, 2, 2, 3],
    &[1, 200],
    &[2, 5],
    &[3, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7],
    &[4, 2, 1, b'a', 1, b'b'],
];

fn list(options: &[&[u8]]) -> Vec<u8> {
    [vec![u8::try_from(options.len()).unwrap()], options.concat()].concat()
}

fn decode(list: &[u8]) -> Result<ClaimOptions, String> {
    let decoded = decode_from_slice(list, standard());
    decoded
        .map(|(options, _)| options)
        .map_err(|error| error.to_string())
}

#[test]
fn every_combination_of_options_has_one_list() {
    for chosen in 0..1_u32 << STORED.len() {
        let tags = (0..STORED.len()).filter(|tag| chosen & (1 << tag) != 0);
        let bytes = list(&tags.map(|tag| STORED[tag]).collect::<Vec<_>>());
        let options = decode(&bytes).unwrap();
        let written = encode_to_vec(&options, standard()).unwrap();
        assert_eq!(written, bytes);
        let read = decode_from_slice(&written, standard()).unwrap();
        assert_eq!((options, written.len()), read);
    }
}

#[test]
fn a_pool_keeps_its_tag() {
    let pool: &[u8] = &[6, 2, 1, b'a', 1, b'b'];
    let bytes = list(&[pool]);
    let options = decode(&bytes).unwrap();
    assert!(options.keys.pool().is_some());
    assert_eq!(encode_to_vec(&options, standard()).unwrap(), bytes);
    assert!(decode(&list(&[STORED[4], pool])).is_err());
}

#[test]
fn a_value_keeps_its_tag_and_is_bounded() {
    let bytes = list(&[&[9, 2, 0xff, 0]]);
    let options = decode(&bytes).unwrap();
    assert_eq!(options.value().unwrap().as_bytes(), [0xff, 0]);
    assert_eq!(options.cluster_version(), CLUSTER_VERSION_5);
    assert_eq!(encode_to_vec(&options, standard()).unwrap(), bytes);
    let of_length = |length| {
        let value = encode_to_vec(vec![7_u8; length], standard()).unwrap();
        decode(&list(&[&[&[9], value.as_slice()].concat()]))
    };
    assert!(of_length(0).is_ok() && of_length(VALUE_BYTES_MAX).is_ok());
    assert!(of_length(VALUE_BYTES_MAX + 1).is_err());
}

#[test]
fn an_acquire_with_a_value_is_refused() {
    let mut claim = Claim::exclusive(Key::new("k").unwrap(), 1);
    claim.options.lock_delay_ms = 7;
    let acquire = Action::Acquire(Acquire {
        caller: KeyId(1),
        claim,
        holder: Holder::new("h").unwrap(),
        retry_attempts: 0,
        window_ms: 0,
        fifo: false,
        idempotency: None,
    });
    let mut bytes = encode_to_vec(acquire, standard()).unwrap();
    // The only option, a lock delay, becomes a value.
    let at = bytes.windows(3).position(|part| part == [1, 2, 7]).unwrap();
    bytes.splice(at + 1..at + 3, [9, 1, b'v']);
    let error = decode_from_slice::<Action, _>(&bytes, standard()).unwrap_err();
    assert!(error.to_string().contains("cannot have a value"), "{error}");
}

#[test]
fn a_list_that_is_not_canonical_is_refused() {
    let repeated = list(&[STORED[1], STORED[1]]);
    let out_of_order = list(&[STORED[2], STORED[1]]);
    let default = list(&[&[2, 0]]);
    let of_a_release = list(&[&[5, 9]]);
    for bytes in [repeated, out_of_order, default, of_a_release] {
        assert!(
            decode(&bytes).unwrap_err().contains("an option is"),
            "{bytes:?}"
        );
    }
}

#[test]
fn an_extend_and_a_release_have_only_their_own_options() {
    // The API key, one key, the holder, and no idempotency key.
    let fields: &[u8] = &[1, 0, 1, b'k', 1, b'h', 0];
    let extend = |options: &[&[u8]]| {
        let bytes = [fields, &[9], &list(options)].concat();
        let (extend, _): (Extend, _) = decode_from_slice(&bytes, standard()).ok()?;
        assert_eq!(encode_to_vec(&extend, standard()).unwrap(), bytes);
        Some(extend.change)
    };
    let release = |options: &[&[u8]]| {
        let bytes = [fields, &list(options)].concat();
        let (release, _): (Release, _) = decode_from_slice(&bytes, standard()).ok()?;
        assert_eq!(encode_to_vec(&release, standard()).unwrap(), bytes);
        Some((release.after_ms, release.outcome.is_some()))
    };
    let [after, sets_lease, outcome]: [&[u8]; 3] = [&[5, 9], &[7], &[8, 1, 0]];
    assert_eq!(extend(&[]), Some(LeaseChange::Add(9)));
    assert_eq!(extend(&[sets_lease]), Some(LeaseChange::Set(9)));
    let [at_least, token]: [&[u8]; 2] = [&[10], &[11, 42]];
    assert_eq!(extend(&[at_least, token]), Some(LeaseChange::AtLeast(9)));
    assert_eq!(extend(&[sets_lease, at_least]), None);
    assert_eq!(release(&[]), Some((0, false)));
    assert_eq!(release(&[after, outcome]), Some((9, true)));
    for wrong in [&[after][..], &[sets_lease, sets_lease], &[STORED[4]]] {
        assert_eq!(extend(wrong), None, "{wrong:?}");
    }
    for wrong in [&[sets_lease][..], &[outcome, after], &[&[5, 0]]] {
        assert_eq!(release(wrong), None, "{wrong:?}");
    }
}

#[test]
fn an_unknown_tag_is_refused() {
    let error = decode(&list(&[&[200, 1]])).unwrap_err();
    assert!(error.contains("variant index"), "{error}");
}

#[test]
fn a_list_that_is_too_long_or_truncated_is_refused() {
    let error = decode(&list(&[STORED[1]; OPTIONS_MAX + 1])).unwrap_err();
    assert!(error.contains("at most 32 options"), "{error}");
    let whole = list(&STORED);
    for length in 0..whole.len() {
        assert!(decode(&whole[..length]).is_err(), "{length}");
    }
}
