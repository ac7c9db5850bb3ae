//! Scripts without a cluster. `tests/interop/redis/differential.py` compares them with a real Redis.

use std::num::NonZeroU32;
use std::sync::mpsc;
use std::time::Duration;

use evermind_admission::Priority;
use evermind_lock::command::{KeyId, LicenceId};
use evermind_lock::conditional::TargetState;
use futures_util::FutureExt as _;

use super::interpreter::Interpreter;
use super::*;
use crate::error::Error;
use crate::resp::Reply;
use crate::transaction::{Transaction, View};

const LONG: Duration = Duration::from_mins(1);

fn within(limit: Duration) -> Wait {
    Wait::to_begin(Priority::Normal, limit)
}

fn run(source: &str) -> Result<Reply, Error> {
    let script = Script {
        sha1: sha1_of(source.as_bytes()),
        source: source.as_bytes().into(),
    };
    let view = View {
        read: Arc::new(|_| TargetState::Free),
        now_ms: 0,
        wall_ms: 0,
        prefix: Arc::default(),
    };
    Interpreter::new()
        .run(&script, &[], &[], Transaction::new(view, 0))
        .1
}

#[test]
fn numbers_and_strings_behave_as_in_redis() {
    for (expression, expected) in [
        ("'lock:' .. 6 / 2", "lock:3"),
        ("6 / 2 .. ':' .. (1 .. 2 ^ 1) .. 0.5", "3:120.5"),
        ("table.concat({4 / 2, 'a'}, 1.0)", "21a"),
        ("string.upper(4 / 2)", "2"),
        (
            r#"'..\'..' .. "'.." .. [=[..]]..]=] .. 1.0"#,
            "..'..'....]]..1",
        ),
        ("1.0 -- it's\n .. --[[ ' ]] 2.0", "12"),
        ("(function(...) return ... .. 1.0 end)('a')", "a1"),
        (
            "tonumber(7, 10) .. tonumber('1.5', 10) .. tonumber(11, 2)",
            "71.53",
        ),
        (
            "(function(s) for k in pairs({0, 0, e=1, b=1, d=1, a=1, c=1}) do s = s .. k end return s end)('')",
            "12abcde",
        ),
        ("tostring(('a').err)", "nil"),
        ("string.find('a-b', '-', 1, true) .. ('ab'):find('b')", "22"),
    ] {
        assert_eq!(
            run(&format!("return {expression}")),
            Ok(Reply::text(expected)),
            "{expression}"
        );
    }
}

#[test]
fn a_difference_from_redis_cannot_be_caught() {
    for expression in [
        "1 % 0",
        "('abc'):sub(3 / 2)",
        "('a'):find('.')",
        "redis.call('time')",
    ] {
        let result = run(&format!(
            "pcall(function() return {expression} end) return 1"
        ));
        assert!(
            result.is_err_and(|error| error.is_refusal()),
            "{expression}"
        );
    }
}

/// At the memory limit, each conversion runs a full collection. So each must count as instructions.
#[test]
fn the_numbers_of_a_list_are_converted_within_the_budget() {
    let error = run(&format!("table.concat({{{}}})", "1,".repeat(3_500))).unwrap_err();
    assert!(error.to_string().contains("instructions"), "{error}");
}

#[tokio::test]
async fn a_stuck_script_blocks_only_its_own_licence() {
    let pool = ScriptPool::start(NonZeroU32::MIN);
    let [stuck, other] = [1, 2].map(|id| (LicenceId(id), KeyId(id)));
    let (resume, resumed) = mpsc::sync_channel(1);
    let (first, ()) = tokio::join!(biased; pool.run(stuck, within(LONG), move |_| resumed.recv_timeout(LONG)), async {
        assert!(pool.run(stuck, within(Duration::from_millis(50)), |_| ()).await.is_err());
        assert!(pool.run(other, within(LONG), |_| ()).await.is_ok());
        resume.send(()).unwrap();
    });
    assert_eq!(first, Ok(Ok(())));
}

#[tokio::test]
async fn a_call_that_ends_frees_its_queued_work() {
    let pool = ScriptPool::start(NonZeroU32::MIN);
    let payer = (LicenceId(1), KeyId(1));
    let (resume, resumed) = mpsc::sync_channel(1);
    let stuck = pool.run(payer, within(LONG), move |_| resumed.recv_timeout(LONG));
    let (first, ()) = tokio::join!(biased; stuck, async {
        let arguments = Arc::new(());
        let call = |timeout| {
            let arguments = Arc::clone(&arguments);
            pool.run(payer, within(timeout), move |_| drop(arguments))
        };
        assert!(call(Duration::from_millis(1)).await.is_err());
        assert_eq!(Arc::strong_count(&arguments), 1, "after a timeout");
        assert!(call(LONG).now_or_never().is_none());
        assert_eq!(Arc::strong_count(&arguments), 1, "after its caller has left");
        resume.send(()).unwrap();
    });
    assert_eq!(first, Ok(Ok(())));
}

#[tokio::test]
async fn holders_and_begun_calls_overtake_new_calls() {
    let pool = ScriptPool::start(NonZeroU32::MIN);
    let payer = (LicenceId(1), KeyId(1));
    let (resume, resumed) = mpsc::sync_channel(1);
    let (note, order) = mpsc::sync_channel(3);
    let call = |name, wait| {
        let note = note.clone();
        pool.run(payer, wait, move |_| note.send(name).unwrap())
    };
    let _ = tokio::join!(
        biased;
        pool.run(payer, Wait::ToFinish, move |_| resumed.recv_timeout(LONG)),
        call("new", within(LONG)),
        call("begun", Wait::ToFinish),
        call("holder", Wait::to_begin(Priority::High, Duration::ZERO)),
        async { resume.send(()).unwrap() },
    );
    assert_eq!(Vec::from_iter(order.try_iter()), ["begun", "holder", "new"]);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_discards_no_work_that_has_begun() {
    let pool = ScriptPool::start(NonZeroU32::MIN);
    let payer = (LicenceId(1), KeyId(1));
    let (start, started) = mpsc::sync_channel(1);
    let (resume, resumed) = mpsc::sync_channel(1);
    let running = pool.run(payer, within(SCRIPT_TIMEOUT), move |_| {
        start.send(()).unwrap();
        resumed.recv_timeout(LONG)
    });
    let (running, later_run, new) = tokio::join!(
        biased;
        async {
            let mut running = Box::pin(running);
            assert!(running.as_mut().now_or_never().is_none());
            started.recv_timeout(LONG).unwrap();
            running.await
        },
        pool.run(payer, Wait::ToFinish, |_| ()),
        async {
            let new = pool.run(payer, within(2 * SCRIPT_TIMEOUT), |_| ()).await;
            resume.send(()).unwrap();
            new
        },
    );
    assert_eq!((running, later_run), (Ok(Ok(())), Ok(())));
    assert!(new.is_err());
}
