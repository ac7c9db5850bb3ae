//! A position in the queue belongs to the uuid, not to the connection. A client that reconnects
//! within 3 s keeps its position, so a wait can use any number of connections.

use std::time::{Duration, Instant};

use crate::harness::http::is_timeout;
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};

#[test]
fn a_client_that_reconnects_elsewhere_keeps_its_position() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let first = Waiter::join(&cluster.client(2), "k", "first", 1);
    let second = Waiter::join(&cluster.client(1), "k", "second", 2);

    first.disconnect();
    let waiting = |waiting| {
        until(&format!("{waiting} wait"), Duration::from_secs(5), || {
            (cluster.client(1).waiting("k") == Some(waiting)).then_some(())
        });
    };
    waiting(1);
    let back = Waiter::send(&cluster.client(3), &minute_long("k", "first"));
    // The client did not get a second position.
    waiting(2);

    assert_eq!(cluster.client(1).release("k", "holder").status, 200);
    let first = back.answer();
    assert_eq!(first.status, 200, "{first}");
    assert_eq!(cluster.client(1).release("k", "first").status, 200);
    let second = second.answer();
    assert_eq!(second.status, 200, "{second}");
    assert!(first.token() < second.token(), "the position was lost");
}

#[test]
fn a_wait_continues_when_one_of_two_requests_disconnects() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let first = Waiter::join(&cluster.client(1), "k", "w", 1);
    let second = Waiter::send(&cluster.client(2), &minute_long("k", "w"));
    cluster.client(2).settle();
    // This detaches only the first request.
    first.disconnect();
    cluster.client(1).settle();
    let released = cluster.client(3).release("k", "holder");
    let granted = second.answer();
    assert_eq!(granted.status, 200, "{granted}");
    assert_eq!(granted.log_index(), released.log_index());
    // The disconnect of the first request must not release the grant of the second.
    cluster.client(1).settle();
    assert_eq!(
        cluster.client(1).get("/v1/locks/k").token(),
        granted.token()
    );
}

#[test]
fn two_requests_with_one_uuid_get_the_same_grant() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let first = Waiter::join(&cluster.client(1), "k", "w", 1).in_background();
    let second = Waiter::send(&cluster.client(2), &minute_long("k", "w"));
    cluster.client(2).settle();
    assert_eq!(cluster.client(3).waiting("k"), Some(1));
    assert_eq!(cluster.client(3).release("k", "holder").status, 200);
    let (first, second) = (first.join().unwrap(), second.answer());
    assert_eq!(
        (first.status, second.status),
        (200, 200),
        "{first} {second}"
    );
    assert_eq!(first.token(), second.token());
    assert!(
        first.number("waited") >= second.number("waited"),
        "each response has the wait of its own request"
    );
}

/// The SDK splits a wait into several requests, because proxies cut idle connections. These are
/// shorter.
#[test]
fn a_wait_can_span_several_connections() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let began = Instant::now();
    let mut patient = Waiter::join(&cluster.client(1), "k", "patient", 1);
    let rival = Waiter::join(&cluster.client(2), "k", "rival", 2);
    // Five requests of 1 s each last longer than the 3 s for which an abandoned position is kept.
    for slice in 1..=5 {
        let unanswered = patient
            .try_answer(Duration::from_secs(1))
            .expect_err("still held");
        assert!(is_timeout(&unanswered), "slice {slice}: {unanswered}");
        patient.disconnect();
        patient = Waiter::send(&cluster.client(slice % 3 + 1), &minute_long("k", "patient"));
    }
    cluster.client(3).settle();
    assert!(began.elapsed() > Duration::from_secs(4));
    assert_eq!(cluster.client(1).waiting("k"), Some(2));

    assert_eq!(cluster.client(1).release("k", "holder").status, 200);
    let granted = patient.answer();
    assert_eq!(granted.status, 200, "{granted}");
    // The attempts count from the first request, but the deadline from the last one.
    let attempts = granted.number("lockAcquisitionAttempts");
    assert!(
        attempts >= 9,
        "the first attempt, and eight more in 4 s: {granted}"
    );
    assert!(granted.number("waited") < 4000, "{granted}");
    assert_eq!(cluster.client(2).release("k", "patient").status, 200);
    assert!(rival.answer().token() > granted.token());
}
