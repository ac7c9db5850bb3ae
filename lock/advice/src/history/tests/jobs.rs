//! The summaries of monitored jobs, and the records that other traffic must not evict.

use evermind_lock::lock_event::JobOutcome;
use evermind_lock::lock_event::LockChange::{ForceReleased, ReleaseDeferred};

use super::*;

const HOUR_MS: u64 = 3_600_000;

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
fn other_traffic_evicts_no_latest_success_or_failure() {
    // The last flood differs from the job only in that it does not recur.
    for (prefix, outcome) in [
        ("user/", None),
        ("cron/", None),
        ("user-", Some(true)),
        ("cron/", Some(true)),
    ] {
        let mut node = Node::new();
        node.last.at.wall_ms = 1;
        run(&mut node, "hourly-report", Some(true));
        run(&mut node, "cron/backup", Some(false));
        report(&mut node, "kept-closed", ReleaseDeferred(1), Some(true));
        node.last.at.wall_ms = HOUR_MS;
        run(&mut node, "cron/backup", Some(true));
        run(&mut node, "cron/backup", Some(true));
        for number in 0..40_000 {
            for _ in 0..2 {
                run(&mut node, &name(prefix, number), outcome);
            }
        }
        assert!(node.history.store.read().bytes <= BYTES_PER_TENANT_MAX);
        assert!(node.read(query("a", &name(prefix, 0))).entries.len() < 2);
        assert_eq!(results(&node, "hourly-report"), (1, 0), "{prefix}");
        assert_eq!(results(&node, "kept-closed"), (1, 0), "{prefix}");
        assert_eq!(results(&node, "cron/backup"), (HOUR_MS, 1), "{prefix}");
    }
}

#[test]
fn outcomes_leave_half_of_the_memory_to_other_locks() {
    let mut node = Node::new();
    for number in 0..40_000 {
        run(&mut node, &name("user/", number), Some(true));
    }
    for number in 0..10_000 {
        node.cycle("a", &format!("order/{number}"));
    }
    assert_eq!(node.read(query("a", "order/0")).entries.len(), 1);
}

#[test]
fn many_keys_displace_neither_a_job_nor_another_prefix() {
    let prefixes = ["a:cron/", "a:cron/pinned", "b:"];
    let mut nodes = [Node::new(), Node::new()];
    // One index follows the events, and the other is built afterwards.
    jobs(&nodes[0], &prefixes);
    for node in &mut nodes {
        run(node, "cron/senior", Some(true));
        node.last.at.wall_ms = 1;
        for number in 0..2_000 {
            run(node, &name("cron/", number), Some(true));
        }
        for _ in 0..2 {
            node.last.at.wall_ms += HOUR_MS;
            run(node, "cron/recurring", Some(false));
        }
        node.cycle("a", "cron/pinned");
        node.cycle("a", "unmonitored");
        node.cycle("b", "k");
    }
    let report = jobs(&nodes[0], &prefixes);
    assert_eq!(report, jobs(&nodes[1], &prefixes));
    assert_eq!(report.jobs.len(), JOBS_MAX);
    assert_eq!(report.omitted, [1_004, 0, 0]);
    for key in ["cron/senior", "cron/recurring", "cron/pinned", "k"] {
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
