//! The demo's clients that hold locks in sessions.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Error, LockGuard, Session, Wait};
use futures_util::future::select_all;
use tokio::time::timeout;

use super::{Demo, LEASE, hold, random};

pub(super) const ACCOUNTS: [&str; 2] = ["accounts/alice", "accounts/bob"];
/// The duration of the deadlock: the time after which one of its sessions stops waiting.
const DEADLOCK: Duration = Duration::from_mins(1);

pub(super) fn start(demo: &mut Demo) {
    for number in 0..3 {
        demo.repeat(2.0..=4.0, move |client| consume(client, number));
    }
    demo.repeat(10.0..=15.0, deadlock);
}

async fn lock(session: &Session, key: &str, wait: Duration) -> Result<LockGuard, Error> {
    let request = AcquireRequest::in_session(key, session.id()).with_wait(Wait::lasting(wait));
    session.lock(&request).await
}

/// Holds three partitions of a queue for some minutes, or until one of them is lost.
async fn consume(client: Client, number: u8) -> Result<(), Error> {
    let owner = format!("consumer-{}", number + 1);
    let session = client.session(LEASE, Some(&owner)).await?;
    let mut locks = Vec::new();
    for partition in number * 3..number * 3 + 3 {
        locks.push(lock(&session, &format!("queue/partition-{partition}"), LEASE).await?);
    }
    let lost = select_all(locks.iter().map(|lock| Box::pin(lock.lost())));
    let _ = timeout(random(&(180.0..=420.0)), lost).await;
    session.close().await
}

/// Two transfers lock the same two accounts in opposite order.
async fn deadlock(client: Client) -> Result<(), Error> {
    let [alice, bob] = ACCOUNTS;
    let payment = client.session(LEASE, Some("payment-worker")).await?;
    let refund = client.session(LEASE, Some("refund-worker")).await?;
    let from_alice = lock(&payment, alice, LEASE).await?;
    let from_bob = lock(&refund, bob, LEASE).await?;
    let (paid, refunded) = tokio::join!(
        transfer(&payment, from_alice, bob, DEADLOCK * 2),
        transfer(&refund, from_bob, alice, DEADLOCK),
    );
    paid.and(refunded)
}

/// Locks the second account of a transfer. The first account is released in any case.
async fn transfer(
    session: &Session,
    from: LockGuard,
    to: &str,
    wait: Duration,
) -> Result<(), Error> {
    hold(lock(session, to, wait).await?, 2.0..=4.0).await?;
    from.release().await
}
