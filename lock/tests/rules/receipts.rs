//! The bounds of receipts, and of the steps of a conditional action.

use std::ops::Range;

use evermind_lock::conditional::{InvalidSteps, Steps, TargetState};
use evermind_lock::limits::{RECEIPT_BYTES_MAX, RECEIPTS_MAX, RECEIPTS_PER_TENANT_MAX, STEPS_MAX};
use evermind_lock::names::TenantId;
use evermind_lock::outcome::Outcome;

use crate::support::log::Log;
use crate::support::values::step;

/// Writes receipts for the API key and the tenant with this number. Higher ids expire earlier.
fn write(log: &mut Log, tenant: usize, ids: Range<usize>) {
    let steps: Vec<_> = ids
        .map(|id| format!("k#{id}:free:create,1,{}", 500_000 - id))
        .collect();
    for steps in steps.chunks(STEPS_MAX - 1) {
        let outcome = log.run(&format!(
            "if k:any:create,v,1000 {} caller={tenant}",
            steps.join(" ")
        ));
        assert!(matches!(outcome, Outcome::Compared(found) if found.is_applied));
    }
}

fn has(log: &Log, tenant: usize, id: usize) -> bool {
    let target = step(&format!("k#{id}:any:read"), None).unwrap().target;
    let tenant = TenantId::new(&format!("t{tenant}")).unwrap();
    log.table.target_state(&tenant, &target) != TargetState::Free
}

#[test]
fn a_new_receipt_evicts_the_one_that_expires_first() {
    const EACH: usize = RECEIPTS_PER_TENANT_MAX;
    let mut log = Log::new();
    // Debug builds check a small table after each entry.
    for number in 0..1_000 {
        log.acquire(&format!("other{number}"), "u", 1, 0);
    }
    for tenant in 2..=6 {
        log.own(&format!("add-key {tenant} t{tenant}"));
    }
    write(&mut log, 2, 0..EACH + 1);
    assert_eq!(
        [0, EACH - 2, EACH - 1, EACH].map(|id| has(&log, 2, id)),
        [true, true, false, true]
    );

    // In a full table, the tenant that has the most loses a receipt.
    for tenant in 3..=5 {
        write(&mut log, tenant, 0..EACH - 1);
    }
    let room = RECEIPTS_MAX - EACH - 3 * (EACH - 1);
    write(&mut log, 6, 0..room);
    assert!(has(&log, 2, EACH));
    write(&mut log, 6, room..room + 1);
    assert!(!has(&log, 2, EACH) && has(&log, 6, room) && has(&log, 5, EACH - 2));
    log.table.check_invariants();
}

#[test]
fn the_steps_of_an_action_are_bounded() {
    let error = |words: &[String]| {
        let steps = words.iter().map(|word| step(word, None).unwrap());
        Steps::try_from(steps.collect::<Vec<_>>()).err()
    };
    let reads = |count: usize, key_bytes: usize| -> Vec<_> {
        (0..count)
            .map(|n| format!("{n:0key_bytes$}:any:read"))
            .collect()
    };
    let mut largest = reads(STEPS_MAX, 512);
    assert_eq!(error(&largest), None);
    largest[0] = largest[0].replace("any", "is,v");
    let repeated = vec!["k:any:read".to_owned(); 2];
    for steps in [largest, reads(STEPS_MAX + 1, 3), reads(0, 3), repeated] {
        assert_eq!(error(&steps), Some(InvalidSteps::Size));
    }

    let with_receipt = |effect: &str, bytes: usize| {
        error(&[
            format!("k:any:{effect}"),
            format!("k#1:any:create,{},1", "v".repeat(bytes)),
        ])
    };
    assert_eq!(with_receipt("release", RECEIPT_BYTES_MAX), None);
    assert_eq!(
        with_receipt("release", RECEIPT_BYTES_MAX + 1),
        Some(InvalidSteps::Receipt)
    );
    assert_eq!(with_receipt("read", 1), Some(InvalidSteps::Receipt));
}
