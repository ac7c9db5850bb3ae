//! Waiting in the queue: a release or an expiry and the next grant are one log entry, the usage
//! counts as if the client had polled, and a wait can end without the lock.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::waiter::Waiter;
use crate::harness::{TestCluster, until};

#[test]
fn a_release_grants_the_next_waiter_in_the_same_log_entry() {
    let cluster = TestCluster::start();
    let held = cluster.client(1).take("k", "holder", 60_000);
    let mut line = Vec::new();
    for place in 1..=6 {
        let client = cluster.client(place % 3 + 1);
        line.push(Waiter::join(&client, "k", &format!("w-{place}"), place).in_background());
    }

    let mut holder = "holder".to_owned();
    let mut token = held.token();
    for (place, waiter) in (1_u64..).zip(line) {
        let released = cluster.client(place % 3 + 1).release("k", &holder);
        assert_eq!(released.status, 200, "{released}");
        let granted = waiter.join().unwrap();
        assert_eq!(granted.status, 200, "{granted}");
        assert_eq!(granted.log_index(), released.log_index(), "{granted}");
        assert!(granted.log_index().is_some());
        assert!(granted.token() > token);
        token = granted.token();
        assert_eq!(
            granted.number("expiresIn"),
            60_000,
            "the lease starts at the grant"
        );

        // The number of attempts if the client had polled every 500 ms, 120 times at most.
        let waited = granted.number("waited");
        let attempts = 1 + 120.min((waited * 120).div_ceil(60_000));
        assert_eq!(
            granted.number("lockAcquisitionAttempts"),
            attempts,
            "{granted}"
        );
        holder = format!("w-{place}");
    }
    assert_eq!(cluster.client(1).release("k", &holder).status, 200);
    assert_eq!(cluster.client(1).get("/v1/locks/k").status, 404);
}

#[test]
fn an_expiry_grants_the_next_waiter() {
    let cluster = TestCluster::start();
    let held = cluster.client(1).take("k", "holder", 800);
    let body = json!({"key": "k", "uuid": "w", "lease": 60_000, "retryAttempts": 20});
    let granted = Waiter::send(&cluster.client(2), &body).answer();
    assert_eq!(granted.status, 200, "{granted}");
    assert!(granted.token() > held.token());
    let after = granted.returned.duration_since(held.invoked);
    assert!(
        after >= Duration::from_millis(799),
        "a lease ended early, after {after:?}"
    );
    assert!(
        after < Duration::from_millis(2800),
        "granted late, after {after:?}"
    );
    // `waited` includes the time by which the leader is late with the expiry.
    assert!(granted.number("waited") < 800 + 1_000, "{granted}");
    assert_eq!(cluster.client(3).extend("k", "holder", 1000).status, 409);
}

#[test]
fn a_wait_that_times_out_counts_every_attempt() {
    let cluster = TestCluster::start();
    let token = cluster.client(1).take("k", "holder", 60_000).token();
    for id in [1, 2, 3] {
        let body = json!({
            "key": "k", "uuid": format!("w-{id}"), "retryAttempts": 3, "retryDelay": 150,
        });
        let answer = cluster.client(id).acquire(&body);
        assert_eq!(
            (answer.status, answer.code().as_str()),
            (423, "lock_held"),
            "{answer}"
        );
        let took = answer.returned.duration_since(answer.invoked);
        assert!(
            took >= Duration::from_millis(449),
            "gave up early, after {took:?}"
        );
        assert!(
            took < Duration::from_secs(3),
            "gave up late, after {took:?}"
        );
        let body = answer.json();
        assert_eq!(body["lockAcquisitionAttempts"], 4);
        assert_eq!(body["holder"]["fencingToken"], token);
        assert!(answer.header("retry-after").is_some());
        assert_eq!(
            cluster.client(id).waiting("k"),
            Some(0),
            "it left the queue"
        );
    }
}

#[test]
fn jitter_lengthens_the_wait() {
    let cluster = TestCluster::start_alone();
    cluster.client(1).take("k", "holder", 60_000);
    let body = json!({"key": "k", "retryAttempts": 2, "retryDelay": 100, "retryJitter": 300});
    let answer = cluster.client(1).acquire(&body);
    assert_eq!(answer.status, 423, "{answer}");
    let took = answer.returned.duration_since(answer.invoked);
    assert!(
        took >= Duration::from_millis(199) && took < Duration::from_secs(3),
        "{took:?}"
    );
    assert_eq!(answer.number("lockAcquisitionAttempts"), 3);
}

#[test]
fn a_release_by_a_waiting_uuid_ends_its_wait() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let waiter = Waiter::join(&cluster.client(2), "k", "w", 1);
    let released = cluster.client(3).release("k", "w");
    assert_eq!(released.status, 200, "{released}");
    assert_eq!(released.json()["released"], true);
    let ended = waiter.answer();
    assert_eq!(
        (ended.status, ended.code().as_str()),
        (423, "lock_held"),
        "{ended}"
    );
    assert!(
        ended.text("message").contains("release"),
        "the message has the reason: {ended}"
    );
    assert_eq!(ended.log_index(), released.log_index(), "in the same entry");
    assert_eq!(cluster.client(1).waiting("k"), Some(0));
    assert_eq!(cluster.client(1).release("k", "holder").status, 200);
    assert_eq!(
        cluster.client(1).get("/v1/locks/k").status,
        404,
        "the ended wait was not granted the lock"
    );
}

#[test]
fn a_disconnected_waiter_is_skipped() {
    let cluster = TestCluster::start();
    let holder = cluster.client(1);
    holder.take("k", "holder", 60_000);
    let gone = Waiter::join(&cluster.client(2), "k", "gone", 1);
    let stays = Waiter::join(&cluster.client(3), "k", "stays", 2);

    gone.disconnect();
    let disconnected = Instant::now();
    // The disconnect or the release may reach the log first. In both cases the lock has to go to
    // the connected waiter immediately.
    let released = holder.release("k", "holder");
    assert_eq!(released.status, 200);
    let granted = stays.answer();
    assert_eq!(granted.status, 200, "{granted}");
    let took = granted.returned.duration_since(released.invoked);
    assert!(
        took < Duration::from_secs(3),
        "blocked by the disconnected waiter: {took:?}"
    );

    until("the queue is empty", Duration::from_millis(4500), || {
        (cluster.client(1).waiting("k") == Some(0)).then_some(())
    });
    assert!(disconnected.elapsed() < Duration::from_secs(6));
    assert_eq!(cluster.client(3).release("k", "stays").status, 200);
    assert_eq!(
        cluster.client(1).get("/v1/locks/k").status,
        404,
        "the disconnected waiter holds nothing"
    );
}

#[test]
fn an_abandoned_position_is_dropped_after_three_seconds() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let gone = Waiter::join(&cluster.client(2), "k", "gone", 1);
    let stays = Waiter::join(&cluster.client(3), "k", "stays", 2);
    gone.disconnect();
    let waiting = |waiting| {
        until(&format!("{waiting} wait"), Duration::from_secs(5), || {
            (cluster.client(1).waiting("k") == Some(waiting)).then_some(())
        });
    };
    waiting(1);
    let seen_gone = Instant::now();
    // Cluster time is never faster than real time, and at most a second behind while a lease is
    // active.
    until("the position is dropped", Duration::from_secs(6), || {
        (seen_gone.elapsed() > Duration::from_millis(4500)).then_some(())
    });
    let back = Waiter::join(&cluster.client(2), "k", "gone", 2);
    assert_eq!(cluster.client(1).release("k", "holder").status, 200);
    let stays = stays.answer();
    assert_eq!(stays.status, 200, "{stays}");
    assert_eq!(cluster.client(1).release("k", "stays").status, 200);
    assert!(
        back.answer().token() > stays.token(),
        "a late client joins at the end"
    );
}

#[test]
fn waiters_with_and_without_fifo_share_one_queue() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let mut line = Vec::new();
    for place in 1..=8_u64 {
        let body = json!({
            "key": "k", "uuid": format!("w-{place}"), "lease": 300, "fifo": place % 2 == 0,
            "retryAttempts": 60, "retryDelay": 500,
        });
        line.push(Waiter::send(&cluster.client(place % 3 + 1), &body).in_background());
    }
    until("all are waiting", Duration::from_secs(10), || {
        (cluster.client(1).waiting("k") == Some(8)).then_some(())
    });
    assert_eq!(cluster.client(1).release("k", "holder").status, 200);
    // No waiter releases the lock. Each lease expires, and the next waiter is granted the lock.
    let mut tokens: Vec<u64> = line
        .into_iter()
        .map(|w| w.join().unwrap().token())
        .collect();
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), 8, "each was granted once");
}
