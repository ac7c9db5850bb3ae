use futures_util::FutureExt as _;

use super::*;
use crate::data::Data;
use crate::scripts::{SCRIPT_TIMEOUT, sha1_of};

const TRY: &str = "if redis.call('exists', KEYS[1]) == 1 then return 0 end
    redis.call('set', KEYS[1], 'mine', 'px', 900) return 1";

fn held_by(holder: &str) -> TargetState {
    TargetState::Stored {
        fencing_token: 1,
        value: Data::String(holder.as_bytes()).encode(None).unwrap(),
        expires_at_ms: 900,
    }
}

/// Plans a script on the state `copy` at 0 ms, and verifies it on the state `truth` at 100 ms. Returns
/// the final reply, if any, and the number of runs.
fn decide(source: &str, copy: TargetState, truth: TargetState) -> (Option<Reply>, usize) {
    let scripts = &ScriptPool::inline();
    let host = Host {
        scripts,
        payer: (LicenceId(1), KeyId(1)),
        timeout: SCRIPT_TIMEOUT,
    };
    let view = View {
        read: Arc::new(move |_| copy.clone()),
        now_ms: 0,
        wall_ms: 0,
        prefix: Arc::default(),
    };
    let script = Script {
        sha1: sha1_of(source.as_bytes()),
        source: source.as_bytes().into(),
    };
    let keys: Words<'_> = &[b"job"];
    let mut call = Call::new(
        Body::Script {
            script,
            keys,
            args: &[],
        },
        0,
        Priority::Normal,
    );
    call.plan(host, &view).now_or_never().unwrap().unwrap();
    let compared = Compared {
        is_applied: true,
        now_ms: 100,
        states: vec![truth],
    };
    let verified = call.verify(host, &view, &compared, None).now_or_never();
    let reply = verified.unwrap().unwrap().map(|plan| plan.reply);
    (reply, scripts.run_count())
}

#[test]
fn a_try_on_a_held_lock_does_not_run_again_after_its_entry() {
    let decided = decide(TRY, held_by("a"), held_by("a"));
    assert_eq!(decided, (Some(Reply::Integer(0)), 2));
}

#[test]
fn a_script_runs_again_if_the_copy_was_stale() {
    assert_eq!(decide(TRY, held_by("a"), TargetState::Free), (None, 3));
    let get = "return redis.call('get', KEYS[1])";
    let decided = decide(get, held_by("a"), held_by("b"));
    assert_eq!(decided, (Some(Reply::text("b")), 3));
}

#[test]
fn a_script_runs_again_if_it_has_read_the_remaining_time() {
    let left = "return redis.call('pttl', KEYS[1])";
    let decided = decide(left, held_by("a"), held_by("a"));
    assert_eq!(decided, (Some(Reply::Integer(800)), 3));
}
