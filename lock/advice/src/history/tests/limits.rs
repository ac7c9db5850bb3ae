//! Memory, fairness, and the reported completeness after evictions.

use super::super::gaps::Gaps;
use super::super::groups::Member;
use super::super::lock::Lock;
use super::super::reading::STEP_WORK;
use super::super::record::Record;
use super::*;

/// Adds up the allocations of the history, independently of its own count.
fn heap_bytes(node: &Node) -> usize {
    let store = node.history.store.read();
    let name = |text: &str| (16 + text.len()).next_multiple_of(16);
    let owner = |record: &Record| {
        record
            .description
            .owner
            .as_ref()
            .map_or(0, |text| name(text.as_str()))
    };
    let lock = |lock: &Lock| {
        let owners: usize = lock.ended.iter().map(owner).sum();
        name(lock.key.as_str()) + lock.ended.capacity() * size_of::<Record>() + owners
    };
    // A B-tree node has room for 11 entries, and holds at least 5. Inner nodes add 20 %.
    let open = (size_of::<Record>() + 24) * 11 / 5 * 6 / 5;
    let tenants = store.tenants.iter();
    store.locks.iter().flatten().map(lock).sum::<usize>()
        + store
            .open
            .values()
            .map(|it| open + owner(it))
            .sum::<usize>()
        + store.locks.capacity() * size_of::<Option<Lock>>()
        + store.members.capacity() * size_of::<Member>()
        + store.free_slots.capacity() * size_of::<u32>()
        + store.slots.capacity().next_power_of_two() * 17
        + tenants
            .map(|it| 1_536 + it.gaps.heap_bytes())
            .sum::<usize>()
}

/// Asserts that a lock still has `count` records, and that none was evicted.
fn assert_intact(node: &Node, tenant: &str, key: &str, count: usize) {
    let page = node.read(query(tenant, key));
    let found = (page.entries.len(), page.complete_since.cluster_ms);
    assert_eq!(found, (count, 1), "{tenant}/{key}");
}

#[test]
fn a_busy_lock_keeps_its_newest_records_and_its_holders() {
    let mut node = Node::new();
    node.change("busy", &[Granted(1, None)]);
    node.cycle("a", "nightly-report");
    for _ in 0..2 * ENDED_PER_LOCK_MAX {
        node.cycle("a", "busy");
    }
    let mut all = query("a", "busy");
    all.limit = usize::MAX;
    let page = node.read(all);
    assert_eq!(page.entries.len(), 1 + ENDED_PER_LOCK_MAX);
    assert_eq!(lines(&page)[0], "busy token 1 granted@1");
    let oldest_ms = page.entries.last().unwrap().granted_ms.unwrap();
    assert_eq!(page.complete_since.cluster_ms, oldest_ms);
    assert_eq!(
        node.read(query("a", "b*")).complete_since.cluster_ms,
        oldest_ms
    );
    assert_intact(&node, "a", "nightly-report", 1);
}

#[test]
fn one_off_keys_evict_only_their_own_kind() {
    let mut node = Node::new();
    for key in ["jobs/nightly-report", "backup-v2", "jobs/0", "jobs/0"] {
        node.cycle("a", key);
    }
    let first_ms = node.last.at.cluster_ms + 1;
    for number in 1..=100_000 {
        node.cycle("a", &format!("jobs/{number}"));
    }
    assert!(node.history.store.read().bytes <= BYTES_PER_TENANT_MAX);
    assert_intact(&node, "a", "jobs/nightly-report", 1);
    assert_intact(&node, "a", "backup-v2", 1);
    assert_intact(&node, "a", "jobs/0", 2);
    // Other prefixes do not reveal the evictions.
    assert_intact(&node, "a", "backup*", 1);
    assert_intact(&node, "a", "unused", 0);

    // A key is either listed, or reported as incomplete. That holds after its next use as well.
    node.cycle("a", "jobs/1");
    assert!(node.read(query("a", "jobs/1")).complete_since.cluster_ms > first_ms);
    let prefix_ms = node.read(query("a", "jobs/*")).complete_since.cluster_ms;
    for number in (2..=100_000).step_by(97) {
        let page = node.read(query("a", &format!("jobs/{number}")));
        let used_ms = first_ms + number - 1;
        assert_eq!(page.entries.is_empty(), used_ms < prefix_ms, "{number}");
        assert!(!page.entries.is_empty() || used_ms < page.complete_since.cluster_ms);
    }

    let locks = node.history.store.read().slots.len();
    let mut reading = node.history.begin(query("a", "*"));
    let steps = (1..=locks).find(|_| node.history.step(&mut reading).is_some());
    assert!(locks > 20_000 && steps.unwrap() > locks / STEP_WORK);
}

#[test]
fn busy_tenants_stay_within_the_limits_and_spare_the_others() {
    let mut node = Node::new();
    for number in 0..1_000 {
        node.cycle("quiet", &format!("order/{number}"));
    }
    // First the most locks, which sets the size of the index. Then the largest records.
    for number in 0..90_000 {
        node.cycle(&format!("busy{}", number % 3), &number.to_string());
    }
    node.owner = Some(Owner::new(&"o".repeat(128)).unwrap());
    let long = "k".repeat(500);
    for number in 1..=120_000 {
        let tenant = format!("busy{}", number % 3);
        match number % 4 {
            0 => node.apply([event(&tenant, &format!("{number}{long}"), Queued(number))]),
            1 => node.apply([event(&tenant, "semaphore", Granted(number, None))]),
            _ => node.cycle(&tenant, &format!("shard/{}", number % 50)),
        }
        if number % 20_000 == 0 {
            assert!(heap_bytes(&node) <= BYTES_MAX * 3 / 2, "{number}");
        }
    }
    let bytes = node.history.store.read().bytes;
    assert!((BYTES_MAX * 9 / 10..=BYTES_MAX).contains(&bytes), "{bytes}");
    assert_intact(&node, "quiet", "*", 1_000);
}

#[test]
fn merged_gaps_cover_every_evicted_key() {
    let at = |cluster_ms| Moment {
        cluster_ms,
        wall_ms: 0,
    };
    let mut gaps = Gaps::default();
    gaps.add("team", at(9_000));
    let key = |number: u64| format!("x/{}{}", number * 7_919 % 1_000, "é".repeat(30));
    // The latest times come first, so that only a merge can carry them over.
    for number in (1..=500).rev() {
        gaps.add(&key(number), at(number));
    }
    for number in 1..=500 {
        let key = key(number);
        assert!(gaps.key_complete(&key) >= at(number));
        for (end, _) in key.char_indices() {
            assert!(gaps.prefix_complete(&key[..end]) >= at(number));
        }
    }
    assert_eq!(gaps.key_complete("team"), at(9_000));
    assert_eq!(gaps.prefix_complete("team-a/"), at(0));
    assert!(1_536 + gaps.heap_bytes() <= 4_096);
}

#[test]
fn a_nightly_lock_outlasts_many_similar_locks() {
    let mut node = Node::new();
    for _ in 0..30 {
        node.last.at.wall_ms += DAY_MS;
        node.cycle("a", "jobs/0");
    }
    for number in 0..120_000 {
        node.cycle("a", &format!("jobs/{}", 1 + number / 30));
    }
    assert!(node.read(query("a", "jobs/1")).entries.len() < 30);
    assert_intact(&node, "a", "jobs/0", 30);
}

#[test]
fn ended_records_are_kept_for_90_days() {
    let mut node = Node::new();
    node.cycle("a", "old");
    node.change("freeze", &[Granted(2, None)]);
    node.last.at.cluster_ms += AGE_DAYS_MAX * DAY_MS;
    node.cycle("a", "new");
    assert_intact(&node, "a", "old", 1);
    node.last.at.cluster_ms += DAY_MS;
    node.cycle("a", "new");
    let old = node.read(query("a", "old"));
    assert_eq!((old.entries.len(), old.complete_since.cluster_ms), (0, 2));
    assert_intact(&node, "a", "freeze", 1);
    assert_intact(&node, "a", "new", 2);
}
