use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent, LockUse, WaitEnd};
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::outcome::HeldReason;

use super::{LockStatistics, LockSummary, PERIOD_MS, RECORDS_MAX};
use crate::arrivals::ArrivalEnd;

fn resource(tenant: &str, key: &str) -> Resource {
    Resource {
        tenant: TenantId::new(tenant).unwrap(),
        key: Key::new(key).unwrap(),
    }
}

/// Records a change of lock `k`, for an acquire that arrived at `since_ms`.
fn happens(statistics: &mut LockStatistics, at_ms: u64, since_ms: u64, change: LockChange) {
    statistics.note(&LockEvent {
        resource: resource("a", "k"),
        change,
        at_ms,
        held_ms: None,
        details: None,
        asked: AcquireParams {
            since_ms,
            lease_ms: 1_000,
            window_ms: 5_000,
            retry_attempts: 10,
            fifo: false,
            is_shared: false,
            is_several: false,
            is_pool: false,
            is_frozen: false,
            caller: u32::try_from(since_ms).unwrap(),
        },
        outcome: None,
        api_key: None,
    });
}

fn summary(statistics: &mut LockStatistics, now_ms: u64) -> LockSummary {
    let tenant = TenantId::new("a").unwrap();
    let summary = statistics.summary(0, &tenant, "", now_ms);
    summary.unwrap()
}

#[test]
fn a_lock_is_known_by_what_its_clients_did() {
    let refused = WaitEnd::Refused(HeldReason::WindowPassed);
    let mut statistics = LockStatistics::new(0);
    let known = &mut statistics;
    happens(known, 100, 100, LockChange::Granted(1, None));
    happens(known, 150, 150, LockChange::Queued(1));
    happens(known, 160, 160, LockChange::Queued(2));
    happens(known, 170, 170, LockChange::Used(LockUse::RefusedAtOnce));
    happens(known, 200, 0, LockChange::Released(1));
    happens(known, 200, 150, LockChange::Granted(2, Some(1)));
    happens(known, 500, 0, LockChange::Extended(2));
    happens(known, 900, 0, LockChange::Released(2));
    happens(known, 900, 160, LockChange::Granted(3, Some(2)));
    happens(known, 1_000, 1_000, LockChange::Queued(3));
    // The third client works for 1.5 s with a lease of 1 s.
    happens(known, 1_901, 0, LockChange::Expired(3));
    happens(known, 2_400, 0, LockChange::Used(LockUse::CameTooLate));
    happens(known, 6_001, 1_000, LockChange::WaitEnded(3, refused));

    let lock = summary(known, 10_000);
    let counts = lock.counts;
    assert_eq!((counts.grants, counts.waited), (3, 2));
    assert_eq!((counts.refused, counts.refused_at_once), (1, 1));
    assert_eq!((counts.expired, counts.too_late), (1, 1));
    assert_eq!((counts.extended, counts.longest_queue), (1, 2));
    assert_eq!(counts.longest_hold_ms, 1_500, "the true length of the work");
    assert_eq!(counts.busy_ms, 1_801);
    assert_eq!(
        (lock.holds.count, lock.gaps.count, lock.waits.count),
        (3, 2, 4)
    );
    assert_eq!(lock.waits.p99_ms, None, "one in four was refused");
    let ends: Vec<_> = (known.arrivals(&resource("a", "k")).iter())
        .map(|arrival| (arrival.at_ms, arrival.end, arrival.lasted_ms))
        .collect();
    assert_eq!(
        ends,
        [
            (0, ArrivalEnd::Released, 100),
            (50, ArrivalEnd::ReleasedOtherwise, 700),
            (60, ArrivalEnd::ReleasedLate, 1_500),
            (70, ArrivalEnd::Refused, 0),
            (900, ArrivalEnd::Refused, 5_001),
        ]
    );
}

#[test]
fn a_waiter_that_got_another_member_did_not_give_up() {
    let known = &mut LockStatistics::new(0);
    for ticket in 0..2 {
        happens(known, 0, 0, LockChange::Queued(ticket));
        happens(
            known,
            0,
            0,
            LockChange::WaitEnded(ticket, WaitEnd::OtherMember),
        );
    }
    let lock = summary(known, 0);
    assert_eq!(
        (
            lock.counts.gave_up,
            lock.waits.count,
            lock.counts.longest_queue
        ),
        (0, 0, 1)
    );
}

#[test]
fn refusals_during_a_long_lock_give_no_advice() {
    let known = &mut LockStatistics::new(0);
    known.note(&LockEvent {
        resource: resource("a", "k"),
        change: LockChange::Granted(1, None),
        at_ms: 0,
        held_ms: None,
        details: None,
        asked: AcquireParams {
            lease_ms: u32::MAX,
            ..AcquireParams::default()
        },
        outcome: None,
        api_key: None,
    });
    let is_advised = |known: &mut LockStatistics, at_ms| {
        let refused = LockChange::WaitEnded(1, WaitEnd::Refused(HeldReason::WindowPassed));
        for _ in 0..200 {
            happens(known, at_ms, at_ms - 5_000, refused);
        }
        !super::advise(&summary(known, at_ms)).is_empty()
    };
    assert!(!is_advised(known, 9 * PERIOD_MS));
    happens(known, 9 * PERIOD_MS, 0, LockChange::ForceReleased(1));
    assert!(!is_advised(known, 10 * PERIOD_MS));
    assert!(is_advised(known, 11 * PERIOD_MS));
}

#[test]
fn refusals_during_a_freeze_give_no_advice() {
    for is_frozen in [false, true] {
        let known = &mut LockStatistics::new(0);
        happens(known, 0, 0, LockChange::Granted(1, None));
        let refused = LockChange::WaitEnded(1, WaitEnd::Refused(HeldReason::WindowPassed));
        for _ in 0..200 {
            happens(known, 5_000, 0, refused);
        }
        known.note(&LockEvent {
            resource: resource("a", "k"),
            change: LockChange::Queued(2),
            at_ms: 5_000,
            held_ms: None,
            details: None,
            asked: AcquireParams {
                is_frozen,
                ..AcquireParams::default()
            },
            outcome: None,
            api_key: None,
        });
        assert_eq!(super::advise(&summary(known, 5_000)).is_empty(), is_frozen);
    }
}

#[test]
fn others_do_not_see_a_lock() {
    let mut statistics = LockStatistics::new(0);
    happens(&mut statistics, 0, 0, LockChange::Granted(1, None));
    let [own, other] = ["a", "b"].map(|tenant| TenantId::new(tenant).unwrap());
    assert!(statistics.summary(0, &own, "k", 0).is_some());
    assert!(statistics.summary(0, &own, "x", 0).is_none());
    assert!(statistics.summary(0, &other, "k", 0).is_none());
    assert!(statistics.arrivals(&resource("b", "k")).is_empty());
}

#[test]
fn old_counts_are_forgotten_and_a_long_hold_is_not() {
    let mut statistics = LockStatistics::new(PERIOD_MS / 2);
    let known = &mut statistics;
    happens(known, PERIOD_MS - 1_000, 0, LockChange::Granted(1, None));
    let lock = summary(known, PERIOD_MS + 1_000);
    assert_eq!((lock.counts.grants, lock.counts.busy_ms), (1, 2_000));
    assert_eq!(lock.reach_ms, PERIOD_MS / 2 + 1_000);
    // A period that was skipped counts too.
    let lock = summary(known, 9 * PERIOD_MS);
    assert_eq!((lock.counts.grants, lock.reach_ms), (0, PERIOD_MS));
    assert_eq!(lock.busy_percent(), 100);
}

#[test]
fn work_counts_after_the_last_extension_and_long_after_the_lease() {
    let known = &mut LockStatistics::new(0);
    happens(known, 0, 0, LockChange::Granted(1, None));
    happens(known, 1, 0, LockChange::Extended(1));
    happens(known, 901, 0, LockChange::Released(1));
    happens(known, 1_000, 1_000, LockChange::Granted(2, None));
    happens(known, 2_001, 0, LockChange::Expired(2));
    happens(known, 16_000, 0, LockChange::Used(LockUse::CameTooLate));
    let lock = summary(known, 20_000);
    assert!(lock.gaps.p999_ms >= Some(900));
    assert_eq!((lock.counts.too_late, lock.counts.longest_hold_ms), (1, 0));
}

/// Records `times` refusals on each of `keys` locks.
fn contend(statistics: &mut LockStatistics, tenant: &str, keys: usize, times: usize, at_ms: u64) {
    for number in 0..keys * times {
        statistics.note(&LockEvent {
            resource: resource(tenant, &(number % keys).to_string()),
            change: LockChange::Used(LockUse::RefusedAtOnce),
            at_ms,
            held_ms: None,
            details: None,
            asked: AcquireParams::default(),
            outcome: None,
            api_key: None,
        });
    }
}

#[test]
fn a_busy_tenant_does_not_evict_the_others() {
    let known = &mut LockStatistics::new(0);
    contend(known, "early", 1, 1, 0);
    contend(known, "busy", 2 * RECORDS_MAX, 100, 0);
    contend(known, "late", 1, 70, 0);
    for tenant in ["early", "late"].map(|name| TenantId::new(name).unwrap()) {
        assert!(
            (0..RECORDS_MAX).any(|at| known.summary(at, &tenant, "", 0).is_some()),
            "{tenant:?}"
        );
    }
}

#[test]
fn idle_locks_give_up_their_arrivals() {
    let known = &mut LockStatistics::new(0);
    contend(known, "yesterday", super::ARRIVALS_OF_MAX, 200, 0);
    contend(known, "today", 1, 100, 96 * PERIOD_MS);
    assert!(!known.arrivals(&resource("today", "0")).is_empty());
}

/// Samples a Zipf distribution with exponent 1.1, by inverting its CDF.
struct Zipf {
    sums: Vec<f64>,
    state: u64,
}

impl Zipf {
    fn new(seed: u64) -> Self {
        let mut sum = 0.0;
        let weight = |number: u32| f64::from(number).powf(-1.1);
        let sums = (1..=1_000_000).map(|number| {
            sum += weight(number);
            sum
        });
        Self {
            sums: sums.collect(),
            state: seed,
        }
    }

    #[allow(clippy::cast_precision_loss, reason = "53 random bits are exact")]
    fn next(&mut self) -> usize {
        // SplitMix64 (Steele et al., 2014).
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.state;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let part = ((bits ^ (bits >> 31)) >> 11) as f64 / (1_u64 << 53) as f64;
        let sought = part * self.sums[self.sums.len() - 1];
        self.sums.partition_point(|sum| *sum < sought)
    }
}

const ROUNDS: u64 = 500_000;

#[test]
fn the_hottest_of_a_million_locks_are_known_in_12_mib() {
    let mut statistics = LockStatistics::new(0);
    let mut use_lock = |number: usize, at_ms: u64, changes: &[LockChange]| {
        let mut event = LockEvent {
            resource: resource("a", &number.to_string()),
            change: LockChange::Granted(at_ms, None),
            at_ms,
            held_ms: None,
            details: None,
            asked: AcquireParams::default(),
            outcome: None,
            api_key: None,
        };
        for change in changes {
            event.change = *change;
            statistics.note(&event);
        }
    };
    // 1. Every lock once, the hottest last: none of them has a record yet.
    for number in (0..1_000_000).rev() {
        use_lock(number, 0, &[LockChange::Granted(0, None)]);
    }
    // 2. Zipf-distributed uses over two periods, with every kind of event.
    let mut zipf = Zipf::new(7);
    let mut uses = vec![0_u32; 1_000_000];
    for round in 0..ROUNDS {
        let changes = [
            LockChange::Granted(round, None),
            LockChange::Released(round),
            LockChange::Granted(round, None),
            LockChange::Extended(round),
            LockChange::WaitEnded(round, WaitEnd::SessionEnded),
        ];
        let changes = if round % 8 == 0 {
            &changes
        } else {
            &changes[..1]
        };
        let number = zipf.next();
        uses[number] += if round % 8 == 0 { 2 } else { 1 };
        use_lock(number, round * 2 * PERIOD_MS / ROUNDS, changes);
    }
    let bytes = statistics.heap_bytes();
    assert!(bytes <= 12 << 20, "{bytes} bytes");

    let tenant = TenantId::new("a").unwrap();
    let all =
        (0..RECORDS_MAX).filter_map(|at| statistics.summary(at, &tenant, "", 2 * PERIOD_MS - 1));
    let mut all: Vec<(u32, usize)> = all
        .map(|lock| {
            (
                lock.counts.grants,
                lock.resource.key.as_str().parse().unwrap(),
            )
        })
        .collect();
    all.sort_unstable_by(|one, other| other.cmp(one));
    // 3. Compare the top 100 with the true top 100.
    let mut sorted = uses.clone();
    sorted.sort_unstable_by(|one, other| other.cmp(one));
    let hottest = all
        .iter()
        .take(100)
        .filter(|(_, number)| uses[*number] >= sorted[99]);
    let found = hottest.count();
    println!("{found} of the hottest 100, {bytes} bytes");
    assert!(found >= 95, "{found} of the hottest 100");
}
