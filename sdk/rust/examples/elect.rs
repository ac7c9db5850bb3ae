//! Becomes the leader for 10 s. Run it twice: the second process takes over from the first.
//!
//! Start a cluster with `evermind dev`, set the variables that it prints, and run
//! `cargo run --example elect`.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Error};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let candidate = AcquireRequest {
        owner: Some(format!("process {}", std::process::id())),
        ..AcquireRequest::new("scheduler", Duration::from_secs(30))
    };
    let term = client.campaign(&candidate).await?;
    println!("elected, with fencing token {}", term.fencing_token());
    tokio::select! {
        () = tokio::time::sleep(Duration::from_secs(10)) => println!("resigning"),
        loss = term.lost() => return Err(loss.into()),
    }
    term.release().await
}
