//! Chains of holders and deadlocks: examples, the bound, and a comparison with the real grants.

use std::collections::BTreeSet;

use evermind_lock::names::TenantId;
use evermind_lock::outcome::Outcome;
use evermind_lock::table::{Party, WaitEdge};
use proptest::prelude::*;

use crate::support::log::{Log, resource, tenant};

/// Acquires `keys` (`a` or `a,b`). The owner `s1` uses session 1; other owners use a lease.
fn acquire(log: &mut Log, owner: &str, keys: &str, options: &str) {
    let (first, uuid) = (keys.split(',').next().unwrap(), log.index);
    let mut words = vec![format!(
        "acquire {first} u{uuid} window=60000 owner={owner}"
    )];
    words.extend(keys.contains(',').then(|| format!("keys={keys}")));
    if let Some(number) = owner.strip_prefix('s') {
        let caller = options.split(' ').find(|word| word.starts_with("caller="));
        let caller = caller.unwrap_or("caller=1");
        log.run(&format!("session open {number} ttl=100000 {caller}"));
        words.push(format!("session={number}"));
    }
    words.extend((!options.is_empty()).then(|| options.to_owned()));
    let outcome = log.run(&words.join(" "));
    let is_taken = outcome.granted().is_some() || outcome == Outcome::Queued;
    assert!(is_taken, "{words:?}: {outcome:?}");
}

/// Runs acquires of the form `OWNER KEYS [OPTIONS]`, separated by semicolons.
fn after(acquires: &str) -> Log {
    let mut log = Log::new();
    // No session can end at cluster time 0.
    log.now_ms = 1_000;
    for line in acquires.split("; ") {
        let mut words = line.splitn(3, ' ');
        let mut next = || words.next().unwrap_or_default();
        acquire(&mut log, next(), next(), next());
    }
    log
}

/// Formats each edge as `WAITER>KEY>BLOCKER`.
fn text(edges: &[WaitEdge]) -> String {
    let name = |party: &Party| party.owner.as_ref().unwrap().to_string();
    let edge = |edge: &WaitEdge| {
        let waiter = edge.waiter.as_ref().map_or_default(name);
        format!("{waiter}>{}>{}", edge.key, name(&edge.blocker))
    };
    edges.iter().map(edge).collect::<Vec<_>>().join(" ")
}

fn deadlocks(log: &Log, prefix: &str) -> String {
    let found = log.table.deadlocks(&tenant(), prefix);
    assert!(found.is_complete && found.count == found.cycles.len());
    let cycles: Vec<_> = found.cycles.iter().map(|cycle| text(cycle)).collect();
    cycles.join("; ")
}

const TWO: &str = "s1 a; s2 b; s1 b; s2 a";

#[test]
fn sessions_that_wait_for_each_other_are_a_deadlock() {
    for (acquires, cycles) in [
        (TWO, "s2>a>s1 s1>b>s2"),
        ("s1 a hold=9000; s2 b; s1 b; s2 a", "s2>a>s1 s1>b>s2"),
        (
            "s1 a; s2 b; s3 c; s3 a; s1 b; s2 c",
            "s2>c>s3 s3>a>s1 s1>b>s2",
        ),
        (
            "s1 a; s2 b; s1 b; s2 a; s3 c; s4 d; s3 d; s4 c; s3 a",
            "s2>a>s1 s1>b>s2; s4>c>s3 s3>d>s4",
        ),
        // One stuck reader is enough to block a writer.
        (
            "x a shared; s1 a shared; s2 b; s1 b; s2 a",
            "s2>a>s1 s1>b>s2",
        ),
        // A reader cannot overtake a writer, even if the writer has no session.
        (
            "s1 a shared; s2 b; s1 b; w a; r a shared; s2 a shared",
            "s2>a>w w>a>s1 s1>b>s2",
        ),
        // A free lock is reserved for a multi-key request.
        ("s1 a; m a,b; s1 b", "s1>b>m m>a>s1"),
        // Every member of a pool is stuck.
        ("s1 a; s1 c; s2 b; s1 b; s2 a,c any", "s2>a>s1 s1>b>s2"),
        // The wait for a pool can end, but the writer ahead of it cannot.
        (
            "s1 a shared; s2 b; s1 b; w a; x c; p a,c any; s2 a shared",
            "s2>a>w w>a>s1 s1>b>s2",
        ),
        // The lease frees 1 permit, which is not enough.
        (
            "s1 p permits=2; x p permits=1; s2 b; s1 b; s2 p permits=2",
            "s2>p>s1 s1>b>s2",
        ),
        // Free permits are kept for the first waiter.
        (
            "s1 p permits=1; s2 b; s1 b; w p permits=3; s2 p permits=1",
            "s2>p>w w>p>s1 s1>b>s2",
        ),
        // The cycle of s3 and s4 ends with the deadlock, when s1 releases its permits.
        (
            "s1 p permits=2; s3 p permits=1; s4 c; s3 c; s4 p permits=1; s1 a; s2 b; s1 b; s2 a",
            "s2>a>s1 s1>b>s2",
        ),
    ] {
        assert_eq!(deadlocks(&after(acquires), ""), cycles, "{acquires}");
    }
}

#[test]
fn a_wait_that_can_end_is_no_deadlock() {
    for acquires in [
        "s1 a; s2 b; s2 a; s3 b",
        "x a; s2 b; x b; s2 a",
        "s1 a shared; s2 b; s1 b; s2 a shared",
        "s1 p permits=2; x p permits=1; s2 b; s1 b; s2 p permits=1",
        "s1 a; x c; s2 b; s1 b; s2 a,c any",
        // Several tasks share a session.
        "s1 a; s1 a",
        "s1 a; s1 a,b; s1 b",
        "s1 a,b; s1 b",
        "s1 a shared; w a; s1 a shared",
        "s1 p permits=2; s2 p permits=1; s1 p permits=1; s2 p permits=1",
    ] {
        assert_eq!(deadlocks(&after(acquires), ""), "", "{acquires}");
    }
}

#[test]
fn a_deadlock_ends_with_any_of_its_parts() {
    let ticket = |log: &Log| log.table.waiters(&resource("a"), 0, 1).waiters[0].ticket;
    let evict = format!("evict a {}", ticket(&after(TWO)));
    let uuid = Log::new().index;
    let release = format!("release a u{uuid} after=5000");
    for command in [&evict, &release, "session close 1", "detach-node 1 1"] {
        let mut log = after(TWO);
        log.run(command);
        assert_eq!(deadlocks(&log, ""), "", "{command}");
    }
}

#[test]
fn a_lock_has_a_chain_and_is_in_a_deadlock_or_behind_it() {
    let log = after(&format!("{TWO}; s3 c; s3 a; x c; y d; z d; m d,e"));
    for (key, chain, is_deadlocked, cycle) in [
        ("a", ">a>s1 s1>b>s2 s2>a>s1", true, "s2>a>s1 s1>b>s2"),
        (
            "c",
            ">c>s3 s3>a>s1 s1>b>s2 s2>a>s1",
            false,
            "s2>a>s1 s1>b>s2",
        ),
        ("d", ">d>y", false, ""),
        ("e", ">e>m m>d>y", false, ""),
        ("free", "", false, ""),
    ] {
        let found = log.table.blockers(&resource(key), "");
        let shown = text(&found.deadlock.unwrap_or_default());
        assert_eq!(
            (&*text(&found.chain), found.is_deadlocked, &*shown),
            (chain, is_deadlocked, cycle)
        );
        assert!(found.is_complete && !found.is_truncated);
    }
}

#[test]
fn a_prefix_hides_the_other_locks() {
    let log = after("s1 in/a; s2 out; s1 out; s2 in/a; s3 in/b; m in/b,in/c,z; s3 in/c");
    assert_eq!(deadlocks(&log, "").matches(';').count(), 1);
    assert_eq!(deadlocks(&log, "in/"), "");
    let found = log.table.blockers(&resource("in/a"), "in/");
    assert_eq!((&*text(&found.chain), found.deadlock), (">in/a>s1", None));
}

#[test]
fn a_search_that_reaches_its_bound_reports_that_and_hides_no_other_tenant() {
    // A line of sessions, each waiting for the next one's lock and for 63 free locks.
    let mut log = after("s1 in/a; s2 in/b; s1 in/b; s2 in/a");
    for number in 100..150 {
        acquire(&mut log, &format!("s{number}"), &format!("h{number}"), "");
    }
    for number in 100..149 {
        let free: Vec<_> = (0..63).map(|key| format!("h{number}/{key}")).collect();
        let keys = format!("h{},{}", number + 1, free.join(","));
        acquire(&mut log, &format!("s{number}"), &keys, "");
    }
    log.own("add-key 2 beta");
    for (owner, key) in [("s3", "a"), ("s4", "b"), ("s3", "b"), ("s4", "a")] {
        acquire(&mut log, owner, key, "caller=2");
    }
    let line = log.table.deadlocks(&tenant(), "h");
    assert!(!line.is_complete && line.count == 0);
    assert!(!log.table.deadlocks(&tenant(), "").is_complete);
    let found = log.table.blockers(&resource("h101"), "");
    assert!(found.is_truncated && !found.is_complete && found.deadlock.is_none());
    // The search really stops: it misses a cycle that is longer than its budget.
    acquire(&mut log, "s149", "h100", "");
    assert_eq!(log.table.deadlocks(&tenant(), "h").count, 0);
    assert_eq!(deadlocks(&log, "in/"), "s2>in/a>s1 s1>in/b>s2");
    assert!(log.table.blockers(&resource("in/a"), "").is_deadlocked);
    let beta = log.table.next_tenant_with_waits(Some(&tenant()));
    assert_eq!(beta, TenantId::new("beta").ok());
    assert_eq!(log.table.deadlocks(&beta.unwrap(), "").count, 1);
}

const KEYS: [&str; 4] = ["a", "b", "c", "p"];

/// Releases grants for as long as any holder can: one without a session, one whose session no
/// longer waits, and each new holder. Returns the keys that still have waiters.
fn run_to_the_end(log: &mut Log) -> BTreeSet<&'static str> {
    let first_new = log.table.next_fencing_token();
    loop {
        let waiters = |key: &&str| log.table.waiters(&resource(key), 0, 100).waiters;
        let waiting = KEYS.iter().flat_map(waiters);
        let waiting: Vec<_> = waiting.map(|waiter| waiter.description.owner).collect();
        let releasable = KEYS.iter().find_map(|key| {
            let mut grants = log.table.lock(&resource(key))?.grants.into_iter();
            let grant = grants.find(|grant| {
                let owner = &grant.description.owner;
                let is_lease = owner.as_ref().unwrap().as_str() == "x";
                is_lease || grant.fencing_token >= first_new || !waiting.contains(owner)
            });
            Some(format!(
                "force-release {key} {} done immediate=1",
                grant?.fencing_token
            ))
        });
        match releasable {
            Some(command) => drop(log.run(&command)),
            None => return (KEYS.into_iter().filter(|key| !waiters(key).is_empty())).collect(),
        }
    }
}

proptest! {
    #[test]
    fn exactly_the_waits_that_can_never_be_granted_are_reported(
        acquires in prop::collection::vec((
            prop::sample::select(&["x", "s1", "s2", "s3", "s4"][..]),
            prop::sample::select(&["a", "b", "c", "p", "a", "b", "c", "p", "a,b", "b,c"][..]),
            0..3_usize,
            prop::bool::weighted(0.2),
        ), 4..16),
    ) {
        let (mut log, mut requested) = (Log::new(), BTreeSet::new());
        for (owner, keys, mode, fifo) in acquires {
            // A wait for a lock of the same session never counts, so the table cannot judge it.
            if owner != "x" && !keys.split(',').all(|key| requested.insert((owner, key))) {
                continue;
            }
            let mode = match keys {
                "p" => ["permits=1", "permits=2", "permits=3"][mode],
                "a" | "b" => ["retries=1", "shared", "shared"][mode],
                _ => "retries=1",
            };
            acquire(&mut log, owner, keys, &format!("{mode}{}", if fifo { " fifo" } else { "" }));
        }
        let is_reported = |key: &&str| log.table.blockers(&resource(key), "").deadlock.is_some();
        let reported: BTreeSet<_> = KEYS.into_iter().filter(is_reported).collect();
        let count = log.table.deadlocks(&tenant(), "").count;
        let stuck = run_to_the_end(&mut log);
        prop_assert_eq!(count > 0, !stuck.is_empty());
        prop_assert_eq!(reported, stuck);
    }
}
