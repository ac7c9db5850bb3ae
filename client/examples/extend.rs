//! Holds a lock for longer than its lease, by extending it while a job runs.
//!
//! Start a cluster with `evermind dev`, set `EVERMIND_API_KEY` to the key that it prints, and run
//! `cargo run -p evermind-client --example extend`.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client};

const KEY: &str = "long-job";
const LEASE: Duration = Duration::from_secs(3);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let nodes = ["http://127.0.0.1:7601", "http://127.0.0.1:7602"];
    let client = Client::new(nodes, &std::env::var("EVERMIND_API_KEY")?)?;
    let grant = client.acquire(&AcquireRequest::new(KEY, LEASE)).await?;
    let uuid = &grant.value.config.uuid;

    let mut job = std::pin::pin!(job());
    let mut deadline = grant.deadline();
    loop {
        // Extend after a third of the lease. That leaves time for retries.
        let pause = deadline.left().saturating_sub(LEASE * 2 / 3);
        tokio::select! {
            () = &mut job => break,
            () = tokio::time::sleep(pause) => {}
        }
        // Stop the job if there is no response before the deadline: another client may hold the
        // lock then.
        let extension = client.extend(KEY, uuid, 1_000);
        let extension = tokio::time::timeout(deadline.left(), extension).await??;
        deadline = extension.deadline();
        println!("extended, {} ms left", extension.value.expires_in_ms);
    }

    client.release(KEY, uuid).await?;
    println!("released");
    Ok(())
}

async fn job() {
    tokio::time::sleep(Duration::from_secs(10)).await;
}
