//! The demo's cron jobs. Two machines start each run, and one of them skips it.

use std::time::Duration;

use evermind_client::{Client, Error, ReleaseOptions, Wait};
use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::sleep;

use super::{Demo, random, request};

pub(super) const FAILING: &str = "cron/send-invoices";
/// The time for which a finished job keeps its lock closed.
const CLOSED: Duration = Duration::from_secs(4);

pub(super) fn start(demo: &mut Demo) {
    for (key, pause_s) in [
        (FAILING, 8.0),
        ("cron/purge-carts", 35.0),
        ("cron/refresh-rates", 15.0),
    ] {
        demo.repeat(pause_s..=pause_s, move |client| async move {
            join_all(["cron-1", "cron-2"].map(|owner| run(&client, key, owner))).await;
            Ok(())
        });
    }
}

async fn run(client: &Client, key: &str, owner: &str) -> Result<(), Error> {
    sleep(random(&(0.0..=0.5))).await;
    let request = request(key, owner, &Value::Null).with_wait(Wait::lasting(Duration::ZERO));
    let lock = client.lock(&request).await?;
    sleep(random(&(1.0..=4.0))).await;
    let options = if key == FAILING {
        ReleaseOptions::failure("exit code 1")
    } else {
        ReleaseOptions::success()
    };
    lock.release_with(options.with_after(CLOSED)).await
}
