//! The scripts of real libraries are tested by `tests/interop/redis/`.

use std::ptr;

use evermind_lock::conditional::{Compared, Effect, Expected, When};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{LockValue, TenantId};

use super::script::Action;
use super::tokens::canonical;
use super::{LOADED_MAX, Script, Scripts, recognise};
use crate::lock_command::{LockCommand, Scope, changed_count};
use crate::resp::Reply;

const RELEASE: &str =
    "if ARGV[1] == redis.call('get', KEYS[1]) then return redis.call('del', KEYS[1]) end return 0";

fn tenant(name: &str) -> TenantId {
    TenantId::new(name).expect("a valid name")
}

fn call(script: &Script, keys: &[&[u8]], args: &str) -> Option<LockCommand> {
    let args: Vec<_> = args.split_whitespace().map(str::as_bytes).collect();
    script.call(&Scope::default(), keys, &args).ok()
}

#[test]
fn spelling_does_not_change_the_canonical_text() {
    let expected = canonical(b"local a = redis.call('get', 'K') return a").expect("tokens");
    for source in [
        "local value=redis.call(\"GET\",\"K\");return value",
        "-- é\r\nlocal a --[==[ ]] \n ]==] = redis . call([[Get]], [=[K]=])\treturn a --[ x",
    ] {
        assert_eq!(canonical(source.as_bytes()), Some(expected.clone()));
    }
    let other = canonical(b"local a = redis.call('get', 'k') return a");
    assert_ne!(other, Some(expected), "only commands ignore case");
}

#[test]
fn handwritten_scripts_have_their_effect_and_their_reply() {
    #[rustfmt::skip]
    let cases = [
        (RELEASE, Effect::Release, Reply::Integer(0)),
        ("local v = server.call('get', KEYS[1]); if (v ~= ARGV[1]) then return -1; end; \
          redis.pcall('UNLINK', KEYS[1]); return 1;", Effect::Release, Reply::Integer(-1)),
        ("if redis.call('get', KEYS[1]) == ARGV[1] then \
          return redis.call('expire', KEYS[1], tonumber(ARGV[2])) end", Effect::SetLease(7_000), Reply::Null),
        ("if ARGV[1] ~= redis.call('get', KEYS[1]) then return false \
          else redis.call('pexpire', KEYS[1], ARGV[2]) return true end", Effect::SetLease(7), Reply::Null),
    ];
    for (source, effect, refusal) in cases {
        let script = recognise(source.as_bytes()).expect(source);
        let command = call(script, &[b"k"], "v 7").expect(source);
        let own = LockValue::new(b"v").expect("short");
        assert_eq!(command.operation.expected, Expected::Value(own));
        assert_eq!(command.operation.effect, effect, "{source}");
        let mut compared = Compared::default();
        assert_eq!((command.render)(&compared), refusal, "{source}");
        compared.changed = 1;
        assert_eq!((command.render)(&compared), Reply::Integer(1), "{source}");
    }
}

#[test]
fn a_script_that_behaves_differently_is_unknown() {
    for (old, new) in [
        ("==", "~="),
        ("==", "= ="),
        ("ARGV[1]", "ARGV[2]"),
        ("ARGV[1]", "argv[1]"),
        ("ARGV[1]", "'ARGV[1]'"),
        ("'del', KEYS[1]", "'del', KEYS[2]"),
        ("'del'", "'del\\0'"),
        ("'del'", "[[del' ]]"),
        ("then return", "then"),
        ("then", "then;"),
        ("then", "; then"),
        ("then", "-- then"),
        ("call('get'", "call\n('get'"),
        ("return 0", "return 00x"),
        ("return 0", "return 0.5"),
        ("return 0", "return 0;;"),
        ("return 0", "return 0 + 1"),
        ("return 0", "return 0 --[[ open"),
        ("return 0", "return 0 --[[ [[ ]]"),
        ("return 0", "--[==[ ]=] return 0"),
        (
            "if ARGV[1] == redis.call('get', KEYS[1])",
            "local ARGV = redis.call('get', KEYS[1]) if ARGV[1] == ARGV",
        ),
        (
            "if ARGV[1] == redis.call('get', KEYS[1])",
            "local nil = redis.call('get', KEYS[1]) if ARGV[1] == nil",
        ),
    ] {
        let source = RELEASE.replace(old, new);
        assert!(recognise(source.as_bytes()).is_none(), "{source}");
    }
}

#[test]
fn arguments_choose_the_effect() {
    let own = LockValue::new(b"v").expect("short");
    let put = |when| Some(Scope::default().put(when, own.clone(), 5));
    for (action, args, effect) in [
        (Action::Release, "", None),
        (Action::Release, "v more", Some(Effect::Release)),
        (Action::ExpireIfPositive, "v 0", Some(Effect::Read)),
        (
            Action::ExpireOrPersist,
            "v 0",
            Some(Effect::SetLease(NO_EXPIRY)),
        ),
        (Action::AddOrReset, "v 5 0", Some(Effect::AddToLease(5))),
        (Action::AddOrReset, "v 5 1", Some(Effect::ResetLease(5))),
        (Action::AddOrReset, "v -5 0", None),
        (Action::AddOrReset, "v 5", None),
        (Action::AddOrResetIfPositive, "v -5 1", Some(Effect::Read)),
        (Action::Put(When::Absent), "v 0", None),
        (Action::PutIfAsked, "v 5 yes", put(When::AbsentOrEqual)),
        (Action::PutIfAsked, "v 5 no", put(When::Equal)),
        (Action::PutByPrefix, "v 1 5", put(When::AbsentOrEqual)),
        (Action::PutByPrefix, "v 0 5", None),
        (Action::PutByPrefix, "v 2 5", None),
    ] {
        let command = call(&Script::new(action, changed_count), &[b"k"], args);
        let found = command.map(|command| command.operation.effect);
        assert_eq!(found, effect, "{action:?} {args}");
    }
}

#[test]
fn keys_are_counted_and_follow_the_selected_database() {
    let script = Script::new(Action::Release, changed_count);
    assert!(call(&script, &[], "v").is_none());
    assert!(call(&script, &[b"a", b"b"], "v").is_none());
    let script = script.multi_key().with_database();
    let keys = call(&script, &[b"a", b"b"], "3 v")
        .expect("valid")
        .operation
        .keys;
    assert_eq!((keys.count(), keys.first().as_str()), (2, "db3:a"));
    assert!(call(&script, &[b"a"], "3").is_none());
}

#[test]
fn a_tenant_evicts_only_its_own_scripts() {
    let scripts = Scripts::default();
    let load = |name, number: usize| {
        let source = format!("{RELEASE} -- {number}");
        let loaded = scripts.load(&tenant(name), source.as_bytes());
        loaded.ok().expect("a known script")
    };
    let find = |name, sha1: &str| scripts.find(&tenant(name), sha1.as_bytes());
    let (sha1, script) = load("quiet", 0);
    assert!(find("busy", &sha1).is_none());
    for number in 0..=LOADED_MAX {
        load("busy", number);
    }
    assert!(find("busy", &sha1).is_none());
    assert!(find("quiet", &sha1.to_uppercase()).is_some_and(|found| ptr::eq(found, script)));
}

#[test]
fn an_unknown_script_gets_its_sha1_and_a_hint() {
    for (source, expected) in [
        ("", "da39a3ee5e6b4b0d3255bfef95601890afd80709"),
        ("redis.call('HEXISTS') redis.call('publish')", "Redisson"),
        ("redis.call('zadd', '__write__')", "Symfony"),
        ("redis.call(\"zadd\")", "semaphore"),
        ("redis.call('lpush')", "python-redis-lock"),
    ] {
        let unknown = Scripts::default().load(&tenant("a"), source.as_bytes());
        let error = unknown.expect_err("not a lock script").error.to_string();
        assert!(
            error.starts_with("ERR ") && error.contains(expected),
            "{error}"
        );
    }
}
