//! Long waits, and credentials that expire.

use evermind_lock::command::KeyId;
use evermind_lock::table::WaitSearch;

use crate::support::log::Log;

const DAY_MS: u64 = 86_400_000;

fn run(log: &mut Log, at_s: u64, lines: &[&str]) {
    log.now_ms = at_s * 1_000;
    for line in lines {
        log.run(line);
    }
}

/// Returns the key and the seconds of the longest wait at `at_s`, and the number of waiters read.
fn search(log: &Log, at_s: u64) -> (Option<(String, u64)>, usize) {
    let mut search = WaitSearch::new(None, "", at_s * 1_000);
    let mut steps = 1;
    while !log.table.search_waits(&mut search, 1) {
        steps += 1;
    }
    let longest = search.longest;
    let longest = longest.map(|wait| (wait.resource.key.to_string(), wait.waited_ms / 1_000));
    (longest, steps)
}

fn longest(log: &Log, at_s: u64) -> Option<(String, u64)> {
    search(log, at_s).0
}

/// Returns the seconds of each wait that the last entry has ended.
fn ended(log: &mut Log) -> Vec<u64> {
    let events: Vec<_> = (log.table.take_lock_events().map(|event| (0, event))).collect();
    let waits = log.table.ended_waits(&events);
    waits.map(|wait| wait.waited_ms / 1_000).collect()
}

#[test]
fn a_wait_counts_while_it_lasts_and_when_it_times_out() {
    let mut log = Log::new();
    let lines = ["acquire k a lease=7200000", "acquire k b window=300000"];
    run(&mut log, 0, &lines);
    assert_eq!(longest(&log, 9), None);
    assert_eq!(longest(&log, 200), Some(("k".to_owned(), 200)));
    run(&mut log, 301, &["expire"]);
    assert_eq!((ended(&mut log), longest(&log, 301)), (vec![301], None));
}

#[test]
fn the_search_reads_no_waiter_behind_the_longest_wait() {
    let mut log = Log::new();
    let standby = r#"acquire z standby window=600000 metadata={"election":true}"#;
    let holders = ["acquire k a lease=7200000", "acquire z a lease=7200000"];
    run(&mut log, 0, &[holders[0], holders[1], standby]);
    run(&mut log, 1, &["acquire z b window=600000"]);
    for number in 0..100 {
        run(
            &mut log,
            2,
            &[&format!("acquire k w{number} window=300000")],
        );
    }
    assert_eq!(search(&log, 9), (None, 1));
    assert_eq!(search(&log, 50), (Some(("z".to_owned(), 49)), 3));
}

#[test]
fn a_standby_never_counts() {
    let mut log = Log::new();
    let standby = r#"acquire k b window=600000 metadata={"zone":"a","election":true}"#;
    run(&mut log, 0, &["acquire k a lease=7200000", standby]);
    assert_eq!((log.table.waiting(), longest(&log, 400)), (1, None));
    run(&mut log, 400, &["release k a"]);
    assert_eq!(ended(&mut log), []);
}

#[test]
fn a_wait_counts_only_from_the_end_of_a_freeze_over_any_of_its_keys() {
    let mut log = Log::new();
    let lines = [
        "acquire a holder lease=7200000",
        "freeze deploy/* sale",
        "acquire deploy/b first window=600000",
        "acquire a both keys=a,deploy/c window=600000",
        "acquire a brief keys=a,deploy/d window=200000",
    ];
    run(&mut log, 0, &lines);
    assert_eq!((log.table.waiting(), longest(&log, 190)), (5, None));
    run(&mut log, 201, &["expire"]);
    assert_eq!((log.table.waiting(), ended(&mut log)), (3, vec![]));
    run(&mut log, 400, &["unfreeze deploy/*"]);
    assert_eq!(ended(&mut log), []);
    assert_eq!(longest(&log, 450), Some(("a".to_owned(), 50)));
}

#[test]
fn a_wait_is_compared_with_every_ended_freeze_of_its_key_and_with_128_prefixes() {
    let mut log = Log::new();
    let end_freeze = |log: &mut Log, at_s, target: &str| {
        let lines = [
            format!("freeze {target} sale"),
            format!("unfreeze {target}"),
        ];
        run(log, at_s, &lines.each_ref().map(String::as_str));
    };
    run(
        &mut log,
        0,
        &[
            "acquire a/b holder lease=7200000",
            "acquire a/b next window=600000",
        ],
    );
    end_freeze(&mut log, 100, "a/b");
    end_freeze(&mut log, 150, "a/*");
    for number in 0..300 {
        end_freeze(&mut log, 200, &format!("other/{number}"));
    }
    for number in 0..127 {
        end_freeze(&mut log, 200, &format!("other/{number}/*"));
    }
    assert_eq!(longest(&log, 300), Some(("a/b".to_owned(), 150)));
    end_freeze(&mut log, 200, "last/*");
    assert_eq!(longest(&log, 300), Some(("a/b".to_owned(), 200)));
}

#[test]
fn only_the_expiries_of_credentials_in_use_are_reported() {
    let mut log = Log::new();
    log.wall_ms = DAY_MS;
    let expires = |day: u64| format!("expires={}", day * DAY_MS);
    log.run(&format!("create-licence team acme 50 {}", expires(30)));
    log.run(&format!("create-limited-key 50 51 {}", expires(3)));
    log.run(&format!("create-limited-key 50 52 {}", expires(20)));
    let days = |log: &Log, only, day: u64| -> Vec<_> {
        let found = log.table.expiries(only, day * DAY_MS).into_iter();
        found
            .map(|found| (found.key.map(|(id, _)| id.0), found.expires_ms / DAY_MS))
            .collect()
    };
    assert_eq!(days(&log, None, 1), []);
    assert_eq!(days(&log, Some(KeyId(3)), 1), [(Some(3), 20), (None, 30)]);
    log.run("acquire k a caller=2");
    assert_eq!(days(&log, None, 3), [(Some(2), 3), (None, 30)]);
    assert_eq!(days(&log, None, 4), [(None, 30)]);
    assert_eq!(days(&log, None, 9), []);
    log.run("revoke 2");
    assert_eq!(days(&log, None, 1), []);
}
