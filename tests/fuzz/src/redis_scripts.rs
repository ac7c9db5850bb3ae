//! The source of a Lua script, as a Redis client sends it.

use std::sync::LazyLock;

use evermind_redis::fuzzing::{Answer, Request};

use crate::redis_calls::{KEYS, Node, contains, depends_on_run, writes};

const ARGS: [&[u8]; 4] = [b"v", b"1000", b"w", b"redisson_unlock_latch:{c}:1"];

/// A script that uses every table which outlasts a call.
const NEXT_SCRIPT: Request<'static> = Request::Script(
    b"return {#KEYS, #ARGV, redis.call('select', 0), server.LOG_NOTICE, ('a'):upper(), string.len('a'),
        math.max(1, '2'), table.concat({1, 2}), tostring(1), (pcall(error))}",
    &[],
    &[],
);

static NEXT_ANSWER: LazyLock<Answer> = LazyLock::new(|| {
    let answer = Node::new().plan(NEXT_SCRIPT, None).answer;
    assert!(!answer.has_failed, "{}", answer.bytes.escape_ascii());
    answer
});

/// Runs one input.
pub fn run(source: &[u8]) {
    let request = Request::Script(source, &KEYS, &ARGS);
    let mut node = Node::new();
    let first = node.plan(request, None);
    let reply = &first.answer.bytes;
    assert!(
        !contains(reply, ": 0x") || contains(source, "0x"),
        "an address: {}",
        reply.escape_ascii()
    );
    // A script that does not compile has not run, and most inputs are of that kind.
    if !contains(reply, "it does not compile") {
        let second = node.call(request, source.len());
        if !depends_on_run(request, &first.answer) && !depends_on_run(request, &second.answer) {
            assert_eq!(first.answer, second.answer);
            assert_eq!(writes(first.steps.as_ref()), writes(second.steps.as_ref()));
        }
    }
    assert_eq!(node.plan(NEXT_SCRIPT, None).answer, *NEXT_ANSWER);
}
