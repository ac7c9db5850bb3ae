//! Acquires a lock, uses it, and releases it.
//!
//! Start a cluster with `evermind dev`, set the variables that it prints, and run
//! `cargo run --example acquire`.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Code};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env()?;

    let request = AcquireRequest::new("nightly-report", Duration::from_secs(10));
    let grant = match client.acquire(&request).await {
        Ok(grant) => grant,
        Err(error) if error.code() == Some(&Code::LockHeld) => {
            println!("another client holds the lock");
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };

    // Send the token with every write. The resource must reject a token lower than the highest one
    // that it has seen, because a paused client cannot know that its lease has expired.
    println!("acquired with fencing token {}", grant.value.fencing_token);

    client
        .release("nightly-report", &grant.value.config.uuid)
        .await?;
    Ok(())
}
