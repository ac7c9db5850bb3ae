//! The demo's clients that hold locks with leases.

use evermind_client::{AcquireRequest, Mode};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Demo, hold, random, request};

pub(super) const DEPLOYMENT: &str = "deploy/production";
pub(super) const CACHE: &str = "cache/rebuild";
const ENCODERS: &str = "video/encoders";
const INDEX: &str = "search/index";
const ELECTION: &str = "leader/scheduler";
const EXPORT: &str = "reports/export";

pub(super) fn start(demo: &mut Demo) {
    deployments(demo);
    encoders(demo);
    readers_and_writer(demo);
    election(demo);
    orders(demo);
    crashing_export(demo);
    short_lease(demo);
}

fn deployments(demo: &mut Demo) {
    let services = [
        ("checkout", "maria"),
        ("billing", "kenji"),
        ("storefront", "amara"),
        ("search", "tom"),
    ];
    for (service, author) in services {
        demo.repeat(4.0..=16.0, move |client| async move {
            let metadata = json!({
                "service": service,
                "commit": format!("{:07x}", fastrand::u32(..1 << 28)),
                "author": author,
                "run": format!("https://ci.example.com/runs/{}", fastrand::u16(1000..)),
            });
            let request = request(DEPLOYMENT, &format!("ci-{service}"), &metadata);
            hold(client.lock(&request).await?, 5.0..=14.0).await
        });
    }
}

fn encoders(demo: &mut Demo) {
    for number in 1..=6 {
        demo.repeat(1.0..=6.0, move |client| async move {
            let is_large = fastrand::u8(..5) == 0;
            let metadata = json!({
                "video": format!("upload-{}.mp4", fastrand::u16(1000..10_000)),
                "resolution": if is_large { "2160p" } else { "1080p" },
            });
            let request = AcquireRequest {
                limit: Some(4),
                permits: Some(if is_large { 2 } else { 1 }),
                ..request(ENCODERS, &format!("transcoder-{number}"), &metadata)
            };
            hold(client.lock(&request).await?, 4.0..=12.0).await
        });
    }
}

fn readers_and_writer(demo: &mut Demo) {
    for number in 1..=3 {
        demo.repeat(0.5..=3.0, move |client| async move {
            let request = AcquireRequest {
                mode: Some(Mode::Shared),
                ..request(INDEX, &format!("search-api-{number}"), &Value::Null)
            };
            hold(client.lock(&request).await?, 3.0..=8.0).await
        });
    }
    demo.repeat(15.0..=25.0, |client| async move {
        let request = request(INDEX, "indexer", &json!({ "task": "merge segments" }));
        hold(client.lock(&request).await?, 3.0..=5.0).await
    });
}

fn election(demo: &mut Demo) {
    for zone in ["a", "b", "c"] {
        demo.repeat(2.0..=5.0, move |client| async move {
            let metadata = json!({ "election": true, "zone": format!("eu-west-1{zone}") });
            let request = request(ELECTION, &format!("scheduler-{zone}"), &metadata);
            hold(client.campaign(&request).await?, 45.0..=90.0).await
        });
    }
}

/// Short locks on a few keys, which give the charts a steady rate.
fn orders(demo: &mut Demo) {
    for number in 1..=3 {
        demo.repeat(0.3..=2.0, move |client| async move {
            let key = format!("orders/{}", fastrand::u16(48_210..48_222));
            let request = request(&key, &format!("checkout-{number}"), &Value::Null);
            hold(client.lock(&request).await?, 0.05..=0.6).await
        });
    }
}

/// A holder that neither extends nor releases its lock.
fn crashing_export(demo: &mut Demo) {
    demo.repeat(30.0..=50.0, |client| async move {
        let request = AcquireRequest {
            lease_ms: Some(8_000),
            ..request(EXPORT, "report-worker", &json!({ "report": "revenue" }))
        };
        client.acquire(&request).await.map(drop)
    });
}

/// A holder whose work outlasts its lease, which the cluster's advice points out.
fn short_lease(demo: &mut Demo) {
    demo.repeat(1.0..=3.0, |client| async move {
        let request = AcquireRequest {
            lease_ms: Some(1_000),
            ..request(CACHE, "cache-worker", &Value::Null)
        };
        let uuid = client.acquire(&request).await?.value.config.uuid;
        sleep(random(&(1.2..=2.0))).await;
        client.release(CACHE, &uuid).await.map(drop)
    });
}
