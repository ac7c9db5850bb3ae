use std::iter::from_fn;

use futures_util::FutureExt as _;
use tokio::task::unconstrained;

use super::*;

fn tries(licence: u64, key: u64) -> Demand {
    Demand {
        payer: (LicenceId(licence), KeyId(key)),
        holder_count: 0,
        try_count: 16,
        has_share: true,
        is_distant: false,
    }
}

fn renewals() -> Demand {
    Demand {
        holder_count: 16,
        try_count: 0,
        ..tries(1, 1)
    }
}

/// Admits quanta until one would have to wait.
fn fill(lanes: &Lanes, demand: Demand) -> Vec<Admission> {
    from_fn(|| unconstrained(lanes.admit(demand)).now_or_never())
        .take(1_000)
        .collect()
}

#[tokio::test]
async fn a_flood_leaves_room_for_holders_and_for_other_keys_and_licences() {
    let lanes = Lanes::new();
    let surplus = Demand {
        has_share: false,
        ..tries(1, 1)
    };
    let distant = Demand {
        is_distant: true,
        ..tries(3, 5)
    };
    let demands = [
        surplus,
        tries(1, 1),
        renewals(),
        tries(1, 2),
        tries(1, 3),
        tries(2, 4),
        distant,
    ];
    let admitted = demands.map(|demand| fill(&lanes, demand));
    assert_eq!(
        admitted.map(|quanta| 16 * quanta.len()),
        [16, 512, 512, 512, 0, 512, 4_096]
    );
}

#[tokio::test(start_paused = true)]
async fn a_try_waits_for_the_next_free_place() {
    let lanes = Lanes::new();
    let mut running = fill(&lanes, tries(1, 1));
    let [mut first, mut second] =
        [(); 2].map(|()| Box::pin(unconstrained(lanes.admit(tries(1, 1)))));
    assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
    running.pop();
    assert!(second.as_mut().now_or_never().is_none());
    assert!(!first.now_or_never().unwrap().refuses_tries);
}

#[tokio::test(start_paused = true)]
async fn tries_that_have_waited_too_long_are_refused_one_quantum_at_a_time() {
    let lanes = Lanes::new();
    let _running = fill(&lanes, tries(1, 1));
    let first = lanes.admit(tries(1, 1)).await;
    assert!(first.refuses_tries);
    assert_eq!(first.waited, REDIS_COMMANDS.wait_max);
    let mut second = Box::pin(lanes.admit(tries(1, 1)));
    assert!(timeout(Duration::from_mins(1), &mut second).await.is_err());
    // A holder that shares its connection with pollers does not wait for the other refusals.
    let shared = Demand {
        holder_count: 1,
        ..tries(1, 1)
    };
    assert!(
        timeout(Duration::from_mins(1), lanes.admit(shared))
            .await
            .unwrap()
            .refuses_tries
    );
    drop(first);
    assert!(second.await.refuses_tries);
}

#[tokio::test(start_paused = true)]
async fn a_holder_is_never_refused() {
    let lanes = Lanes::new();
    let running = fill(&lanes, renewals());
    let mut waiting = Box::pin(lanes.admit(renewals()));
    assert!(timeout(Duration::from_mins(1), &mut waiting).await.is_err());
    drop(running);
    assert!(!waiting.await.refuses_tries);
}
