//! A read that arrives at a distant follower while an earlier read waits for its read index.

use http::Method;
use serde_json::{Value, json};

use super::{Caller, sleep_ms};
use crate::clients::Clients;
use crate::net::HostId;

/// The delay from the leader to the follower. A write at the leader fits into it.
const DELAY_US: u64 = 100_000;

/// Reads at `follower`, acquires a lock at `leader`, and reads again. Returns `true` if the second
/// read shows the grant.
///
/// # Errors
/// If the second read misses the grant.
pub async fn check(clients: Clients, leader: HostId, follower: HostId) -> Result<bool, String> {
    let Some((caller, _)) = Caller::enrol(&clients, "late-read").await else {
        return Ok(false);
    };
    let read = async || {
        caller
            .send(follower, Method::GET, "/v1/locks/late", &Value::Null)
            .await
    };
    // The follower must know the API key.
    read().await;
    let mut latency_us = (DELAY_US, DELAY_US);
    let mut swap = || {
        clients.net.change(leader, follower, |link| {
            std::mem::swap(&mut link.latency_us, &mut latency_us);
        });
    };
    swap();
    let acquire = json!({"key": "late", "lease": 2_000});
    caller.leave_unrecorded(&acquire);
    let second = async {
        sleep_ms(20).await;
        let (granted, _) = caller
            .send(leader, Method::POST, "/lock/acquire", &acquire)
            .await;
        (granted, read().await)
    };
    let (_, (granted, (status, _))) = tokio::join!(read(), second);
    swap();
    if granted == 200 && status == 404 {
        return Err(format!(
            "stale read: node {follower} misses a grant that came before the read"
        ));
    }
    Ok(granted == 200 && status == 200)
}
