//! The demo's clients that hold locks with leases.

use std::time::Duration;

use evermind_client::{AcquireRequest, Mode, Wait};
use serde_json::{Value, json};

use super::{Demo, LEASE, hold};

pub(super) const DEPLOYMENT: &str = "deploy/production";
pub(super) const ENCODERS: &str = "video/encoders";
pub(super) const INDEX: &str = "search/index";
pub(super) const ELECTION: &str = "leader/scheduler";
pub(super) const EXPORT: &str = "reports/export";

pub(super) fn start(demo: &mut Demo) {
    deployments(demo);
    cron_jobs(demo);
    encoders(demo);
    readers_and_writer(demo);
    election(demo);
    orders(demo);
    crashing_export(demo);
}

/// Returns a request that waits for up to 2 minutes.
fn request(key: &str, owner: &str, metadata: &Value) -> AcquireRequest {
    AcquireRequest {
        owner: Some(owner.to_owned()),
        metadata: metadata.as_object().cloned(),
        fifo: true,
        ..AcquireRequest::new(key, LEASE).with_wait(Wait::lasting(Duration::from_mins(2)))
    }
}

fn deployments(demo: &mut Demo) {
    let services = [
        ("checkout", "maria"),
        ("billing", "kenji"),
        ("storefront", "amara"),
        ("search", "tom"),
    ];
    for (key, pause_s) in [(DEPLOYMENT, 4.0..=16.0), ("deploy/staging", 30.0..=90.0)] {
        for (service, author) in services {
            demo.repeat(pause_s.clone(), move |client| async move {
                let commit = format!("{:07x}", fastrand::u32(..1 << 28));
                let metadata = json!({ "service": service, "commit": commit, "author": author });
                let request = request(key, &format!("ci-{service}"), &metadata);
                hold(client.lock(&request).await?, 5.0..=14.0).await
            });
        }
    }
}

fn cron_jobs(demo: &mut Demo) {
    for (key, owner, pause_s) in [
        ("cron/send-invoices", "cron-1", 20.0),
        ("cron/purge-carts", "cron-2", 35.0),
        ("cron/refresh-rates", "cron-1", 10.0),
    ] {
        demo.repeat(pause_s..=pause_s, move |client| async move {
            let request = request(key, owner, &Value::Null);
            hold(client.lock(&request).await?, 3.0..=9.0).await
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
            let metadata = json!({ "zone": format!("eu-west-1{zone}") });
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
