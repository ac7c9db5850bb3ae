//! Holds a lock for longer than its lease. The guard extends the lease while the job runs.
//!
//! Start a cluster with `evermind dev`, set the variables that it prints, and run
//! `cargo run --example lock`.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Error};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let request = AcquireRequest::new("long-job", Duration::from_secs(3));
    let lock = client.lock(&request).await?;
    tokio::select! {
        () = job(lock.fencing_token()) => {}
        // Another client may hold the lock now, so the job is cancelled.
        loss = lock.lost() => return Err(loss.into()),
    }
    lock.release().await
}

async fn job(fencing_token: u64) {
    println!("working with fencing token {fencing_token}");
    tokio::time::sleep(Duration::from_secs(10)).await;
}
