use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::*;
use crate::contract::decode;

fn acquire(body: &str) -> [u8; 16] {
    let request = decode::fast(body.as_bytes()).unwrap();
    AcquireBody::new(&request).unwrap().fingerprint()
}

fn extend(body: &str) -> [u8; 16] {
    let request = decode::fast(body.as_bytes()).unwrap();
    ExtendBody::new(&request).unwrap().fingerprint()
}

fn release(body: &str) -> [u8; 16] {
    let request = decode::fast(body.as_bytes()).unwrap();
    ReleaseBody::new(&request).unwrap().fingerprint()
}

#[test]
fn a_fingerprint_depends_on_the_meaning_and_not_on_the_spelling() {
    for (one, other) in [
        (r#"{"key":"a"}"#, r#" {"lease":10000, "key":"\u0061"} "#),
        (r#"{"key":"a"}"#, r#"{"key":"a","uuid":null}"#),
        (
            r#"{"key":"a"}"#,
            r#"{"key":"a","lockDelay":0,"mode":"exclusive"}"#,
        ),
        (r#"{"keys":["a","b"]}"#, r#"{"keys":["b","a"]}"#),
        (
            r#"{"key":"a","limit":3}"#,
            r#"{"key":"a","limit":3,"permits":1}"#,
        ),
        (
            r#"{"key":"a","wait":7}"#,
            r#"{"key":"a","retryAttempts":1,"retryDelay":7}"#,
        ),
        (
            r#"{"key":"a","metadata":{"x":1,"y":2}}"#,
            r#"{"key":"a","metadata":{"y":2, "x":1}}"#,
        ),
    ] {
        assert_eq!(acquire(one), acquire(other), "{other}");
    }
}

/// Nodes of different versions compare these values during a rolling upgrade.
#[test]
fn fingerprints_never_change() {
    let fingerprints = [
        acquire(r#"{"key":"a"}"#),
        acquire(r#"{"key":"a","owner":"o"}"#),
        acquire(r#"{"key":"a","mode":"shared"}"#),
        acquire(r#"{"key":"a","limit":3,"permits":2}"#),
        acquire(r#"{"key":"a","session":"evs_00000000000000000000000000000000"}"#),
        acquire(r#"{"keys":["b\"\u00e9\u0301","a"]}"#),
        acquire(r#"{"key":"a","maxHold":20000}"#),
        acquire(r#"{"key":"a","lockDelay":5000}"#),
        extend(r#"{"key":"a","uuid":"u","extendBy":5}"#),
        extend(r#"{"keys":["b","a"],"uuid":"u","extendBy":5}"#),
        release(r#"{"key":"a","uuid":"u"}"#),
        release(r#"{"keys":["b","a"],"uuid":"u"}"#),
    ];
    let pinned = [
        "e49338fb90b45d580215d1b725736549",
        "95778bc5a6f5d04dce4a6fcfb14df19f",
        "a8f1dc36c9d501ace2992f1b8af7754e",
        "ffd40f16cce5d447256271a89c8b52da",
        "067d183dcaba43a2e12121edcc2fcd0d",
        "db9a0a48f8bfb601cd4a9790c8d3dc1c",
        "d0a75dc2f4b2438a1ce423f7de5468cb",
        "6f5739f0319d7c8bc48ab751f2cd3796",
        "b28479932ec7dd96fab86cb54a4d3d29",
        "59edff89df6836c33c331a4fe47bb746",
        "5f081c861f33daa85bb57dff3de0a860",
        "018931c96179ed5c498a5192abcc8d8e",
    ];
    let hex = |digest: [u8; 16]| data_encoding::HEXLOWER.encode(&digest);
    assert_eq!(fingerprints.map(hex), pinned);
}

#[test]
fn every_field_changes_the_fingerprint() {
    let acquires = [
        r#"{"key":"a"}"#,
        r#"{"key":"b"}"#,
        r#"{"key":"a","lease":1}"#,
        r#"{"key":"a","retryAttempts":1}"#,
        r#"{"key":"a","retryDelay":1}"#,
        r#"{"key":"a","retryJitter":1}"#,
        r#"{"key":"a","wait":1}"#,
        r#"{"key":"a","uuid":"u"}"#,
        r#"{"key":"a","uuid":"00000000-0000-0000-0000-000000000000"}"#,
        r#"{"key":"a","softFail":true}"#,
        r#"{"key":"a","fifo":true}"#,
        r#"{"key":"a","owner":"o"}"#,
        r#"{"key":"a","metadata":{}}"#,
        r#"{"key":"a","mode":"shared"}"#,
        r#"{"key":"a","limit":3}"#,
        r#"{"key":"a","limit":3,"permits":2}"#,
        r#"{"key":"a","maxHold":20000}"#,
        r#"{"key":"a","lockDelay":20000}"#,
        r#"{"keys":["a","b"]}"#,
        r#"{"keys":["a","c"]}"#,
        r#"{"anyOf":["a","b"]}"#,
        r#"{"key":"a","noExpiry":true}"#,
        r#"{"key":"a","session":"evs_00000000000000000000000000000000"}"#,
        r#"{"key":"a","session":"evs_00000000000000000000000000000001"}"#,
    ];
    let extends = [
        r#"{"key":"a","uuid":"u","extendBy":1}"#,
        r#"{"key":"a","uuid":"v","extendBy":1}"#,
        r#"{"key":"a","uuid":"u","extendBy":2}"#,
        r#"{"key":"a","uuid":"u","extendBy":1,"softFail":true}"#,
        r#"{"key":"a","uuid":"u","lease":1}"#,
        r#"{"key":"a","uuid":"u","atLeast":1}"#,
        r#"{"key":"a","uuid":"u","atLeast":1,"fencingToken":1}"#,
        r#"{"key":"a","uuid":"u","noExpiry":true}"#,
        r#"{"keys":["a","b"],"uuid":"u","extendBy":1}"#,
    ];
    let releases = [
        r#"{"key":"a","uuid":"u"}"#,
        r#"{"key":"a","uuid":"v"}"#,
        r#"{"key":"a","uuid":"u","after":1}"#,
        r#"{"key":"a","uuid":"u","softFail":true}"#,
        r#"{"keys":["a","b"],"uuid":"u"}"#,
    ];
    let mut seen = BTreeSet::new();
    let mut check = |body, fingerprint| assert!(seen.insert(fingerprint), "{body}");
    for body in acquires {
        check(body, acquire(body));
    }
    for body in extends {
        check(body, extend(body));
    }
    for body in releases {
        check(body, release(body));
    }
}

/// Checks that both parsers give the same result. Returns `true` if they accept the body.
fn is_accepted<T: Serialize + DeserializeOwned>(body: &[u8]) -> bool {
    let json = |request: T| serde_json::to_string(&request).unwrap();
    let fast = decode::fast(body).map(json);
    let slow = decode::body(body).ok().map(json);
    assert_eq!(fast, slow, "{}", String::from_utf8_lossy(body));
    fast.is_some()
}

type OwnedAcquire = AcquireRequest<String, Box<RawValue>>;

#[test]
fn no_wrong_byte_breaks_the_parsers() {
    let good = br#"{"key":"a\u00e9","lease":1000,"uuid":"u","softFail":true,"fifo":null}"#;
    let mut accepted = 0;
    let mut refused = 0;
    for at in 0..good.len() {
        for byte in 0..=255 {
            let mut body = good.to_vec();
            body[at] = byte;
            if is_accepted::<OwnedAcquire>(&body)
                && AcquireBody::new(&decode::fast(&body).unwrap()).is_ok()
            {
                accepted += 1;
            } else {
                refused += 1;
            }
        }
        assert!(!is_accepted::<OwnedAcquire>(&good[..at]));
    }
    assert!(
        accepted > good.len() && refused > 10 * accepted,
        "{accepted} accepted, {refused} refused"
    );
}

/// Sends every type of value in each field of `T`, once and twice.
fn check_parsers_agree<T: Serialize + DeserializeOwned>() {
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let values = r#"null true 0 1 -0 1.0 1e400 4294967297 18446744073709551616 "1" "\u0061" "\ud800"
        "shared" [] ["a","b"] ["a",null] {} {"shared":null}"#;
    // The error for an unknown field lists the known ones.
    let unknown = decode::body::<T>(br#"{"?":0}"#).err().unwrap();
    for name in unknown.detail().rsplit("are ").next().unwrap().split(", ") {
        let uuid = if name == "uuid" { "" } else { r#""uuid":"u","# };
        let mut accepted = 0;
        for value in values.split_whitespace().chain([deep.as_str()]) {
            let once = format!(r#"{{{uuid}"{name}":{value}}}"#);
            let twice = format!(r#"{{{uuid}"{name}":{value},"{name}":{value}}}"#);
            accepted += usize::from(is_accepted::<T>(once.as_bytes()));
            assert!(!is_accepted::<T>(twice.as_bytes()), "{twice}");
        }
        assert!(accepted > 0, "{name}");
    }
}

#[test]
fn both_parsers_accept_the_same_values() {
    check_parsers_agree::<OwnedAcquire>();
    check_parsers_agree::<ExtendRequest>();
    check_parsers_agree::<ReleaseRequest>();
    assert!(!is_accepted::<ReleaseRequest>(
        br#"["k",null,"u",null,null,null,false]"#
    ));
}
