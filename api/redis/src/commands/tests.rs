use evermind_api::Operation;
use evermind_lock::names::LockValue;

use super::*;

fn command_in(scope: &Scope, line: &str) -> Result<LockCommand, Error> {
    let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    translate(scope, words[0], &words[1..]).unwrap()
}

fn command(line: &str) -> Result<LockCommand, Error> {
    command_in(&Scope::default(), line)
}

fn operation(line: &str) -> Operation {
    command(line).unwrap().operation
}

fn text(value: &str) -> LockValue {
    LockValue::new(value.as_bytes()).unwrap()
}

#[test]
fn set_acquires_or_replaces_by_its_condition() {
    let own = || Expected::Value(text("v"));
    let old = Expected::Value(text("old"));
    for (line, expected, when, lease_ms) in [
        ("set k v px 5 nx", own(), When::Absent, 5),
        ("SET k v NX EX 1 NX EX 2", own(), When::Absent, 2_000),
        ("SETNX k v", own(), When::Absent, NO_EXPIRY),
        ("SET k v XX", Expected::Any, When::Equal, NO_EXPIRY),
        ("SET k v IFEQ old PX 5", old, When::Equal, 5),
    ] {
        let found = operation(line);
        assert_eq!(found.expected, expected, "{line}");
        let put = Scope::default().put(when, text("v"), lease_ms);
        assert_eq!(found.effect, put, "{line}");
    }
}

#[test]
fn invalid_arguments_get_the_errors_of_redis() {
    for (line, error) in [
        ("SET k", Error::Arity("set")),
        ("SET k v NX XX", Error::Syntax),
        ("SET k v NX PX 1 EX 1", Error::Syntax),
        ("SET k v NX PX", Error::Syntax),
        ("SET k v NX PX 1.5", Error::NotAnInteger),
        ("SET k v NX PX 0", Error::InvalidExpiry("set")),
        ("EXPIRE k 9223372036854776", Error::InvalidExpiry("expire")),
    ] {
        assert_eq!(command(line).unwrap_err(), error, "{line}");
    }
}

#[test]
fn a_command_that_stores_data_is_refused() {
    for line in ["SET k v", "SET k v EX 5", "SETEX k 5 v", "SET k v NX GET"] {
        assert!(matches!(command(line), Err(Error::NotALock(_))), "{line}");
    }
}

#[test]
fn a_key_or_a_value_out_of_bounds_has_a_code_of_its_own() {
    let long = "x".repeat(1_025);
    for line in [format!("SETNX {long} v"), format!("SETNX k {long}")] {
        assert!(matches!(command(&line), Err(Error::Limit(_))));
    }
}

#[test]
fn an_expiry_in_the_past_releases_the_lock() {
    assert_eq!(operation("PEXPIRE k 0").effect, Effect::Release);
    assert_eq!(operation("EXPIRE k -1").effect, Effect::Release);
    assert_eq!(operation("EXPIRE k 1").effect, Effect::SetLease(1_000));
}

#[test]
fn a_database_is_a_prefix() {
    let scope = Scope {
        database: 2,
        owner: None,
    };
    let selected = command_in(&scope, "DEL b a b").unwrap().operation;
    assert_eq!(selected, operation("DEL db2:a db2:b"));
}

#[test]
fn a_native_lock_exists_and_has_a_value() {
    let native = Compared {
        different: 1,
        left_ms: 1_500,
        ..Compared::default()
    };
    let reply = |line| (command(line).unwrap().render)(&native);
    assert_eq!(reply("GET k"), Reply::text(NATIVE_VALUE));
    assert_eq!(reply("EXISTS k"), Reply::Integer(1));
    assert_eq!(reply("TTL k"), Reply::Integer(2));
    assert_eq!(reply("DEL k"), Reply::Integer(0));
}
