//! Two clients use the same lock. The second one waits in the queue until the first one releases
//! it.
//!
//! Start a cluster with `evermind dev`, set the variables that it prints, and run
//! `cargo run --example wait`.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Wait};

const KEY: &str = "shared";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env()?;
    let request = AcquireRequest {
        fifo: true,

        // The wait ends as soon as the lock is free. It fails with `Code::LockHeld` after a minute.
        ..AcquireRequest::new(KEY, Duration::from_secs(10))
            .with_wait(Wait::lasting(Duration::from_mins(1)))
    };

    // Each request gets its own uuid, so each is another holder.
    let first = client.acquire(&request).await?;
    println!("first: acquired");
    let second = client.acquire(&request);
    let release = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        println!("first: releasing");
        client.release(KEY, &first.value.config.uuid).await
    };
    let (second, released) = tokio::join!(second, release);
    released?;
    let second = second?;
    println!("second: acquired after {} ms", second.value.waited_ms);
    client.release(KEY, &second.value.config.uuid).await?;
    Ok(())
}
