//! The demo's pool of staging environments, and its deploy freeze.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Error, FreezeRequest, FreezeTarget};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Demo, hold, request};

pub(super) const POOL: [&str; 3] = ["staging/a", "staging/b", "staging/c"];
pub(super) const FROZEN: &str = "deploy/payments";
const FREEZE: FreezeTarget<'static> = FreezeTarget::Key(FROZEN);
/// The start of the ids of the demo's freezes, which tells them from a user's freezes.
const ID_PREFIX: &str = "demo-";

pub(super) fn start(demo: &mut Demo) {
    pool(demo);
    freeze(demo);
}

fn pool(demo: &mut Demo) {
    for number in 4_811..=4_815 {
        demo.repeat(2.0..=6.0, move |client| async move {
            let metadata = json!({ "url": format!("https://git.example.com/shop/pull/{number}") });
            let request = AcquireRequest {
                key: None,
                any_of: Some(POOL.map(str::to_owned).into()),
                ..request("", &format!("pull-request-{number}"), &metadata)
            };
            hold(client.lock(&request).await?, 8.0..=20.0).await
        });
    }
}

/// A freeze, which returns some time after a user has ended it, and a pipeline that waits for it.
fn freeze(demo: &mut Demo) {
    demo.repeat(30.0..=30.0, |client| async move {
        let request = FreezeRequest {
            id: Some(format!("{ID_PREFIX}{:08x}", fastrand::u32(..))),
            owner: Some("maria".to_owned()),
            exclusive: true,
            ..FreezeRequest::new(FREEZE, "the audit is not complete")
        };
        // The request is refused if an earlier round or run has left its freeze.
        let _ = client.add_freeze(None, &request).await;
        while !client.freezes(None, FREEZE).await?.value.freezes.is_empty() {
            sleep(Duration::from_secs(5)).await;
        }
        Ok(())
    });
    demo.repeat(10.0..=20.0, |client| async move {
        let request = request(FROZEN, "ci-payments", &Value::Null);
        hold(client.lock(&request).await?, 1.0..=2.0).await
    });
}

/// Removes the demo's freeze, even if an earlier run has added it.
pub(super) async fn unfreeze(client: &Client) -> Result<(), Error> {
    for freeze in client.freezes(None, FREEZE).await?.value.freezes {
        if freeze.id.starts_with(ID_PREFIX) {
            client.remove_freeze(None, &freeze.id).await?;
        }
    }
    Ok(())
}
