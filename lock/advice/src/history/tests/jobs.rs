//! The summaries of monitored jobs, and the records that other traffic must not evict.

use evermind_lock::lock_event::JobOutcome;
use evermind_lock::lock_event::LockChange::{ForceReleased, ReleaseDeferred};

use super::*;

fn report(node: &mut Node, key: &str, change: LockChange, is_success: Option<bool>) {
    let outcome = is_success.map(|is_success| JobOutcome {
        is_success,
        message: None,
    });
    node.apply([LockEvent {
        outcome,
        ..event("a", key, change)
    }]);
}

fn run(node: &mut Node, key: &str, is_success: Option<bool>) {
    let token = node.last.log_index + 1;
    node.change(key, &[Granted(token, None)]);
    report(node, key, Released(token), is_success);
}

/// Returns a key without digits, so that it looks like the name of a job.
fn name(prefix: &str, number: u32) -> String {
    let digits = number.to_string();
    let letters = digits.bytes().map(|digit| char::from(digit - b'0' + b'a'));
    prefix.chars().chain(letters).collect()
}

fn jobs(node: &Node, prefixes: &[&str]) -> JobReport {
    let prefixes: Vec<_> = prefixes.iter().map(|text| text.parse().unwrap()).collect();
    node.history.monitor(&prefixes);
    node.history.jobs(&prefixes).unwrap()
}

/// Returns the dates of the latest success and the latest failure.
fn results(node: &Node, key: &str) -> (u64, u64) {
    let report = jobs(node, &[&format!("a:{key}")]);
    let job = report.jobs.first().expect(key);
    (job.success_wall_ms, job.failure_wall_ms)
}

#[test]
fn each_kind_of_end_counts_as_a_success_a_failure_or_neither() {
    let mut node = Node::new();
    for (date, change, outcome, expected) in [
        (1, Released(1), None, (0, 0)),
        (2, WaitEnded(1, WaitEnd::SessionEnded), None, (0, 0)),
        (3, Released(2), Some(false), (0, 3)),
        (4, Released(3), Some(true), (4, 3)),
        (5, Expired(4), None, (4, 5)),
        (6, ForceReleased(5), None, (4, 6)),
        (7, ReleaseDeferred(6), Some(true), (7, 6)),
        (8, Released(6), None, (7, 6)),
        // The job had finished, so the end of its minimum hold time is no failure.
        (9, ReleaseDeferred(7), None, (7, 6)),
        (10, ForceReleased(7), None, (7, 6)),
        (11, Expired(8), Some(true), (11, 6)),
    ] {
        node.last.at.wall_ms = date;
        report(&mut node, "k", change, outcome);
        assert_eq!(results(&node, "k"), expected, "{date}");
    }
    assert_eq!(jobs(&node, &["a:k"]).jobs[0].first_seen_wall_ms, 1);
}

#[test]
fn a_job_is_held_from_its_oldest_grant_until_its_release() {
    let mut node = Node::new();
    node.cycle("b", "k");
    for (change, expected) in [
        (Granted(1, None), (Some(2), 0)),
        (Granted(2, None), (Some(2), 0)),
        (Queued(1), (Some(2), 1)),
        (Released(1), (Some(3), 1)),
        (ReleaseDeferred(2), (None, 1)),
    ] {
        node.change("k", &[change]);
        let all = jobs(&node, &["a:"]).jobs;
        let states: Vec<_> = all.iter().map(|it| (it.granted_ms, it.waiters)).collect();
        assert_eq!(states, [expected], "{change:?}");
    }
}

#[test]
fn a_busy_job_keeps_its_latest_success_and_failure() {
    let mut node = Node::new();
    node.last.at.wall_ms = 7;
    node.change("k", &[Expired(1)]);
    run(&mut node, "k", Some(true));
    for _ in 0..2 * ENDED_PER_LOCK_MAX {
        node.cycle("a", "k");
    }
    assert_eq!(results(&node, "k"), (7, 7));
}

#[test]
fn other_locks_evict_no_record_of_a_job() {
    let mut node = Node::new();
    node.last.at.wall_ms = 1;
    run(&mut node, "cron/backup", Some(false));
    jobs(&node, &["a:cron/backup"]);
    run(&mut node, "cron/backup", Some(true));
    node.change("cron/backup", &[Granted(9, None)]);
    let before = node.read(query("a", "cron/backup"));
    let flood = |node: &mut Node| {
        // These locks differ from the job only in that they are not monitored.
        for number in 0..30_000 {
            for is_success in [false, true] {
                run(node, &name("cron/", number), Some(is_success));
            }
        }
        node.read(query("a", "cron/backup"))
    };
    let after = flood(&mut node);
    assert_eq!(after.entries, before.entries);
    assert_eq!(after.complete_since, before.complete_since);

    jobs(&node, &[]);
    assert!(flood(&mut node).entries.len() < before.entries.len());
    assert_eq!(node.history.store.read().jobs.bytes, 0);
}

#[test]
fn busy_jobs_stay_within_their_limit_and_keep_their_results() {
    let mut node = Node::new();
    node.last.at.wall_ms = 1;
    node.owner = Owner::new(&"o".repeat(128)).ok();
    jobs(&node, &["a:"]);
    for outcome in [Some(true), Some(false)].into_iter().chain([None; 30]) {
        for number in 0..JOBS_MAX {
            run(&mut node, &number.to_string(), outcome);
        }
    }
    let bytes = node.history.store.read().jobs.bytes;
    assert!((JOB_BYTES_MAX * 9 / 10..=JOB_BYTES_MAX).contains(&bytes));
    let all = jobs(&node, &["a:"]).jobs;
    let intact = all
        .iter()
        .filter(|job| (job.success_wall_ms, job.failure_wall_ms) == (1, 1));
    assert_eq!(intact.count(), JOBS_MAX);
}

#[test]
fn many_keys_displace_neither_a_job_nor_another_prefix() {
    let prefixes = ["a:cron/", "a:cron/pinned", "b:"];
    let mut nodes = [Node::new(), Node::new()];
    // One table follows the events, and the other is filled afterwards.
    jobs(&nodes[0], &prefixes);
    for node in &mut nodes {
        run(node, "cron/senior", Some(true));
        for number in 0..2_000 {
            node.last.at.wall_ms += 1;
            run(node, &name("cron/", number), Some(true));
        }
        node.cycle("a", "cron/pinned");
        node.cycle("a", "unmonitored");
        node.cycle("b", "k");
    }
    let report = jobs(&nodes[0], &prefixes);
    assert_eq!(report, jobs(&nodes[1], &prefixes));
    let copy = SharedHistory::default();
    copy.install(nodes[0].history.store.read().image());
    assert_eq!(copy.store.read().job_report(), report);
    assert_eq!(report.jobs.len(), JOBS_MAX);
    assert_eq!(report.omitted, [1_003, 0, 0]);
    for key in ["cron/senior", "cron/pinned", "k"] {
        assert!(report.jobs.iter().any(|it| it.key.as_str() == key), "{key}");
    }

    nodes[0].last.at.cluster_ms += (AGE_DAYS_MAX + 1) * DAY_MS;
    nodes[0].cycle("a", "unmonitored");
    let report = jobs(&nodes[0], &prefixes);
    assert_eq!((report.jobs.len(), report.omitted), (0, vec![0; 3]));
}

#[test]
fn a_prefix_needs_its_tenant() {
    let parsed: JobPrefix = " acme:lock:cron/".parse().unwrap();
    assert_eq!(parsed.tenant.as_str(), "acme");
    assert_eq!(parsed.prefix, "lock:cron/");
    for wrong in ["cron/", ":cron/", "cron/a:b", "a:cron/*", "a:x\ny"] {
        assert!(wrong.parse::<JobPrefix>().is_err(), "{wrong}");
    }
}
