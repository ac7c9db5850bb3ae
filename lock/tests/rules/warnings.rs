//! Long waits, and credentials that expire.

use evermind_lock::command::KeyId;

use crate::support::log::Log;

const DAY_MS: u64 = 86_400_000;

fn run(log: &mut Log, at_s: u64, lines: &[&str]) {
    log.now_ms = at_s * 1_000;
    for line in lines {
        log.run(line);
    }
}

/// Returns the key and the seconds of each wait in progress that counts at `at_s`.
fn waits(log: &Log, at_s: u64) -> Vec<(String, u64)> {
    let tickets = log.table.tickets(None);
    let waits = (tickets.iter()).filter_map(|wait| log.table.long_wait(wait, at_s * 1_000, 0));
    waits
        .map(|wait| (wait.resource.key.to_string(), wait.waited_ms / 1_000))
        .collect()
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
    assert_eq!(waits(&log, 9), []);
    assert_eq!(waits(&log, 200), [("k".to_owned(), 200)]);
    run(&mut log, 301, &["expire"]);
    assert_eq!((ended(&mut log), waits(&log, 301)), (vec![301], vec![]));
}

#[test]
fn a_standby_never_counts() {
    let mut log = Log::new();
    let standby = r#"acquire k b window=600000 metadata={"zone":"a","election":true}"#;
    run(&mut log, 0, &["acquire k a lease=7200000", standby]);
    assert_eq!(
        (log.table.tickets(None).len(), waits(&log, 400)),
        (1, vec![])
    );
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
    assert_eq!(
        (log.table.tickets(None).len(), waits(&log, 190)),
        (3, vec![])
    );
    run(&mut log, 201, &["expire"]);
    assert_eq!(
        (log.table.tickets(None).len(), ended(&mut log)),
        (2, vec![])
    );
    run(&mut log, 400, &["unfreeze deploy/*"]);
    assert_eq!(ended(&mut log), []);
    assert_eq!(waits(&log, 450), [("a".to_owned(), 50)]);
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
