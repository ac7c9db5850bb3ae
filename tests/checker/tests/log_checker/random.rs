//! Random histories.

use evermind_checker::history::{Op, Reply};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::scenario::{EXTEND, Scenario, acquire};

#[derive(Debug, Clone)]
enum Next {
    Acquire(usize, usize, u64, Option<usize>),
    Extend(usize, usize, Option<usize>),
    Release(usize, usize),
    Wait(u64),
    Tick,
    Disconnect(usize),
    Read(usize),
}

fn next() -> impl Strategy<Value = Next> {
    let named = || proptest::option::weighted(0.3, 0..3_usize);
    prop_oneof![
        6 => (0..3_usize, 0..6_usize, 1..1_500_u64, named())
            .prop_map(|(key, uuid, lease_ms, name)| Next::Acquire(key, uuid, lease_ms, name)),
        1 => (0..3_usize, 0..6_usize, named())
            .prop_map(|(key, uuid, name)| Next::Extend(key, uuid, name)),
        4 => (0..3_usize, 0..6_usize).prop_map(|(key, uuid)| Next::Release(key, uuid)),
        4 => (0..400_u64).prop_map(Next::Wait),
        1 => (3_000..5_000_u64).prop_map(Next::Wait),
        2 => Just(Next::Tick),
        2 => (0..8_usize).prop_map(Next::Disconnect),
        3 => (0..3_usize).prop_map(Next::Read),
    ]
}

fn play(plan: &[Next]) -> Scenario {
    let mut scenario = Scenario::new();
    let mut asked = Vec::new();
    for next in plan {
        let key = |key: &usize| format!("k{key}");
        let uuid = |uuid: &usize| format!("u{uuid}");
        let name = |name: &Option<usize>| name.map(|name| format!("n{name}"));
        match next {
            Next::Acquire(k, u, lease_ms, n) => {
                let (k, u, n) = (key(k), uuid(u), name(n));
                let id = scenario.request_with_key(&k, &u, acquire(*lease_ms), n.as_deref());
                asked.push((id, k, u));
            }
            Next::Extend(k, u, n) => {
                scenario.request_with_key(&key(k), &uuid(u), EXTEND, name(n).as_deref());
            }
            Next::Release(k, u) => {
                scenario.request(&key(k), &uuid(u), Op::Release);
            }
            Next::Wait(ms) => scenario.wait(*ms),
            Next::Tick => scenario.tick(),
            Next::Read(k) => scenario.read_lock(&key(k)),
            Next::Disconnect(back) => {
                if let Some((id, k, u)) = asked.iter().rev().nth(*back) {
                    scenario.disconnect(*id, k, u);
                }
            }
        }
    }
    scenario.end();
    scenario
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// More cases: `PROPTEST_CASES=10000 cargo test --test log_checker`
    #[test]
    fn a_random_correct_history_passes_even_if_replies_are_lost(
        plan in vec(next(), 1..80),
        lost in vec(any::<bool>(), 80),
    ) {
        let mut scenario = play(&plan);
        for (record, lost) in scenario.history.records.iter_mut().zip(lost) {
            if lost {
                record.reply = Reply::Unknown;
                record.log_index = None;
            }
        }
        let verdict = scenario.check();
        prop_assert!(verdict.is_clean(), "{}", verdict);
        prop_assert_eq!(verdict.ambiguous, verdict.resolved);
    }

    /// A fencing token that differs by one in a single reply is always found.
    #[test]
    fn one_changed_token_is_caught(plan in vec(next(), 5..60), which in any::<Index>()) {
        let mut scenario = play(&plan);
        let changed = |reply: &Reply| matches!(reply, Reply::Granted { .. } | Reply::Extended { .. });
        let answers: Vec<_> = scenario
            .history
            .records
            .iter_mut()
            .filter(|record| changed(&record.reply))
            .collect();
        prop_assume!(!answers.is_empty());
        let at = which.index(answers.len());
        if let Some(record) = answers.into_iter().nth(at)
            && let Reply::Granted { token, .. } | Reply::Extended { token, .. } = &mut record.reply
        {
            *token += 1;
        }
        prop_assert!(!scenario.check().violations.is_empty());
    }
}
