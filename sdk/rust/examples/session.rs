//! Keeps many locks alive with one session, and stops work on a shard whose lock is lost.
//!
//! Start a cluster with `evermind dev`, set the variables that it prints, and run
//! `cargo run --example session`.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Error};
use tokio::task::JoinSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let session = client
        .session(Duration::from_secs(30), Some("worker-7"))
        .await?;
    let mut workers = JoinSet::new();
    for shard in 0..8 {
        let request = AcquireRequest::in_session(format!("shard-{shard}"), session.id());
        let lock = session.lock(&request).await?;
        workers.spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(Duration::from_secs(20)) => println!("shard {shard}: done"),
                loss = lock.lost() => println!("{loss}"),
            }
        });
    }
    workers.join_all().await;
    session.close().await
}
