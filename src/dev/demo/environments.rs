//! The demo's pool of staging environments, and its deploy freeze.

use std::time::Duration;

use evermind_client::{AcquireRequest, Wait};
use serde_json::{Value, json};

use super::{Demo, hold, request};

pub(super) const POOL: [&str; 3] = ["staging/a", "staging/b", "staging/c"];
pub(super) const FROZEN: &str = "deploy/payments";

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

/// A hold, which returns some time after a user has ended it, and a pipeline that it refuses.
fn freeze(demo: &mut Demo) {
    demo.repeat(30.0..=30.0, |client| async move {
        let metadata = json!({ "reason": "frozen until the audit is complete" });
        let request = AcquireRequest {
            hold: true,
            no_expiry: true,
            ..request(FROZEN, "maria", &metadata)
        };
        Err(client.lock(&request).await?.lost().await.into())
    });
    demo.repeat(10.0..=20.0, |client| async move {
        let request = request(FROZEN, "ci-payments", &Value::Null);
        let request = request.with_wait(Wait::lasting(Duration::ZERO));
        hold(client.lock(&request).await?, 1.0..=2.0).await
    });
}
