//! Hostile Lua scripts, alone and in floods.
//!
//! A release build aborts where a test build unwinds, and has other stack frames. So also run this
//! with `EVERMIND_BIN=target/release/evermind cargo nextest run --test e2e hostile_tenant::scripts`.

use std::time::{Duration, Instant};

use serde_json::json;

use super::flood::Statuses;
use super::redis::{Manner, flood, flood_on};
use crate::harness::TestCluster;
use crate::harness::client::Client;
use crate::harness::http::Request;
use crate::harness::redis::{Reply, assert_error, encode};

const INSTRUCTIONS: &str = "instructions";
const MEMORY: &str = "bytes of memory";
const MISSING: &str = "which scripts do not have here";

/// Defines `s`: 128 KiB of zeros, which Lua compares one by one.
const ZEROS: &str = r"local s = '\0' for i = 1, 17 do s = s .. s end";
/// Defines `t`, whose length is 2^60 although it has 61 elements.
const SPARSE: &str = "local t = {} for i = 60, 0, -1 do t[1 << i] = 1 end";
/// Defines `many(n, ...)`, which returns its arguments and 10 n copies of `s`.
const MANY: &str = "local function many(n, ...)
    if n == 0 then return ... end
    return many(n - 1, s, s, s, s, s, s, s, s, s, s, ...) end";

/// Scripts in parts, each with a text that its error must have.
#[rustfmt::skip]
const ATTACKS: &[(&[&str], &str)] = &[
    // Loops, also those that try to catch their limit, or that would run in C.
    (&["while true do end"], INSTRUCTIONS),
    (&["::again:: goto again"], INSTRUCTIONS),
    (&["while true do pcall(function() while true do end end) end"], INSTRUCTIONS),
    (&["while true do redis.pcall('get') end"], INSTRUCTIONS),
    (&["local function f() return f() end f()"], INSTRUCTIONS),
    (&[SPARSE, "table.insert(t, 1, 1)"], INSTRUCTIONS),
    (&[SPARSE, "return table.concat(t)"], "invalid value"),
    (&[SPARSE, "return unpack(t)"], "too many results"),
    (&["return unpack({}, -1 << 63, ~(-1 << 63))"], "too many results"),
    (&[ZEROS, "while s <= s do end"], INSTRUCTIONS),
    (&[ZEROS, MANY, "return math.max(many(300))"], "attempt to mul"),
    (&[ZEROS, MANY, "return math.min(many(300))"], "attempt to mul"),
    // The stacks of Lua and of C.
    (&["local function f() return 1 + f() end f()"], MEMORY),
    (&["local function f() error(select(2, pcall(f)), 0) end f()"], "C stack overflow"),
    (&["local function f() redis.call('mget', 'a', 'b') pcall(f) end f() error('end')"], "script"),
    // Memory, inside the interpreter and outside.
    (&["local s = 'x' while true do s = s .. s end"], MEMORY),
    (&["while true do pcall(function() local s = 'x' while true do s = s .. s end end) end"], MEMORY),
    (&["local t while true do t = {t, unpack({}, 1, 99)} redis.call('mget', 'a', 'b') end"], MEMORY),
    (&[ZEROS, MANY, "redis.call('exists', many(50))"], "a command with more than"),
    (&["redis.call('exists', unpack({}, 1, 600))"], "more than 512 words"),
    (&["for i = 1, 200 do redis.call('set', i, 1, 'nx') end"], "different keys"),
    (&[ZEROS, "return s"], "its reply has more than"),
    (&["local t = {} t[1] = t return t"], "its reply has more than"),
    (&["local t = {} for i = 1, 7 do t = {t, t, t, t, t, t, t, t} end return t"], "its reply has more than"),
    // Files, code and the interpreter itself.
    (&["return io.open('/etc/passwd')"], MISSING),
    (&["return os.getenv('HOME')"], MISSING),
    (&["return dofile('/etc/passwd')"], MISSING),
    (&["return require('os')"], MISSING),
    (&["return load('return 1')"], MISSING),
    (&["return debug.getregistry()"], MISSING),
    (&["return getmetatable('')"], MISSING),
    (&["return collectgarbage('stop')"], MISSING),
    (&["return _G"], MISSING),
    (&["return ('x'):rep(1e9)"], MISSING),
    (&["return ('').dump(tostring)"], MISSING),
    (&["\x1bLuaT"], "does not compile"),
    (&["end, function()"], "does not compile"),
    (&["redis.call('config', 'get', '*')"], "serves only locks"),
    // State for the next call, and addresses.
    (&["leak = 1"], "readonly"),
    (&["redis.call = nil"], "readonly"),
    (&["string.len = nil"], "readonly"),
    (&["_ENV = {} return redis.call('mget', 'a', 'b')"], "attempt to index"),
    (&["error({})"], "ERR table script"),
    (&["error(tostring(select))"], " function script"),
];

/// Openings, middles and closings that make the parser recurse.
const NESTINGS: [[&str; 3]; 6] = [
    ["(", "1", ")"],
    ["{", "", "}"],
    ["- ", "1", ""],
    ["1 .. ", "1", ""],
    ["f{", "", "}"],
    ["function() return ", "", " end"],
];

/// Many times the CPU limit of a debug build, and the pause that follows such a script.
const ATTACK_TIME_MAX: Duration = Duration::from_secs(5);

#[test]
fn each_attack_gets_an_error_and_changes_nothing() {
    let cluster = TestCluster::start_with_redis(&[]);
    let mut redis = cluster.redis(1);
    let attacks = ATTACKS.iter().map(|(parts, text)| (parts.join(" "), *text));
    let nestings = NESTINGS.map(|[open, middle, close]| {
        let source = format!("return {}{middle}{}", open.repeat(300), close.repeat(300));
        (source, "does not compile")
    });
    let too_long = (" ".repeat(9_000), "its source has more than");
    let mut failed = Vec::new();
    for (attack, text) in attacks.chain(nestings).chain([too_long]) {
        let source = format!("redis.call('set', KEYS[1], 'v', 'nx', 'px', 60000); {attack}");
        let began = Instant::now();
        let reply = redis.eval(&source, "job", "");
        let took = began.elapsed();
        let is_expected = matches!(&reply, Reply::Error(error) if error.contains(text));
        if !is_expected || took > ATTACK_TIME_MAX {
            failed.push(format!("{attack:.200}: {reply:?} after {took:?}"));
        }
        let next = redis.eval("return redis.call('exists', KEYS[1])", "job", "");
        assert_eq!(next, Reply::Integer(0), "after {attack}");
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn a_script_learns_nothing_of_another_tenant_or_prefix() {
    let cluster = TestCluster::start_with_redis(&[]);
    let licence = cluster.licence("hostile", &json!({}));
    let terms = json!({ "licenceKey": licence.key, "prefix": "own:" });
    let created = cluster.client(1).send(&Request::json("/api-key", &terms));
    let mut limited = cluster.redis_with(1, &created.text("apiKey"));
    let mut unlimited = cluster.redis_with(1, &cluster.make_key(1, &licence));
    let mut stranger = cluster.redis(1);
    assert_eq!(unlimited.call("SET job secret NX PX 60000"), Reply::ok());

    let read = "return redis.call('get', 'job')";
    assert_eq!(stranger.eval(read, "", ""), Reply::Null);
    assert_error(&limited.eval(read, "", ""), "NOPERM", "");
    // Too many bytes for one action, so the node answers from its own copy of the locks.
    let through_refusal = "local value = redis.call('get', 'job')
        local name = 'k' for i = 1, 9 do name = name .. name end
        for i = 1, 127 do redis.call('exists', ('own:' .. i .. name):sub(1, 512)) end
        return _ENV[value]";
    for source in [through_refusal, "error(redis.call('get', 'job'))"] {
        let reply = format!("{:?}", limited.eval(source, "", ""));
        assert!(!reply.contains("secret"), "{reply}");
    }
}

#[test]
fn slow_the_keys_of_short_scripts_count_as_memory() {
    let cluster = TestCluster::start_with_redis(&[]);
    let mut redis = cluster.redis(1);
    let source = "local keys = {} for i = 1, 128 do keys[i] = i end
        return redis.call('exists', unpack(keys))";
    let Reply::Text(sha1) = redis.try_call(&["SCRIPT", "LOAD", source]).unwrap() else {
        panic!("the script is valid");
    };
    // A tenant has room for 16,384 keys.
    let call = encode(&["EVALSHA", &sha1, "0"]);
    redis.send(&call.repeat(130)).unwrap();
    let replies: Vec<_> = (0..130).map(|_| redis.receive().unwrap()).collect();
    assert_error(&replies[129], "TRYAGAIN", "too many batched operations");
}

fn flood_with(clients: &[Client], source: &str) -> Statuses {
    flood(clients, Manner::Reads, &encode(&["EVAL", source, "0"]))
}

/// Makes each node ask the others.
pub(super) fn unknown(clients: &[Client]) -> Statuses {
    let sha1 = "0".repeat(40);
    let commands = [
        encode(&["EVALSHA", &sha1, "0"]),
        encode(&[&["SCRIPT", "EXISTS"], [sha1.as_str(); 8].as_slice()].concat()),
    ];
    flood(clients, Manner::Reads, &commands.concat())
}

/// The error is in the last token, so no cache saves the work.
pub(super) fn compiles(clients: &[Client]) -> Statuses {
    flood_with(clients, &("a=1;".repeat(2_000) + ")"))
}

pub(super) fn endless(clients: &[Client]) -> Statuses {
    flood_with(clients, "while true do end")
}

pub(super) fn slow_instructions(clients: &[Client]) -> Statuses {
    let comparisons = "b = s < s ".repeat(16);
    flood_with(
        clients,
        &format!("{ZEROS} local b while true do {comparisons} end"),
    )
}

/// Leaves so much memory in use that the interpreter is dropped.
pub(super) fn new_interpreters(clients: &[Client]) -> Statuses {
    flood_with(clients, &format!("{ZEROS} return #s"))
}

/// A short command makes the largest log entry.
pub(super) fn many_keys(clients: &[Client]) -> Statuses {
    let source = "local name = 'kkkkkkk' for i = 1, 6 do name = name .. name end
        local keys = {} for i = 1, 128 do keys[i] = name .. i end
        return redis.call('exists', unpack(keys))";
    // Behind the pipelines of hundreds of connections, nearly every call would be refused unrun.
    flood_on(clients, 6, Manner::Reads, &encode(&["EVAL", source, "0"]))
}
