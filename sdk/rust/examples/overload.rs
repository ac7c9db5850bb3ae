//! The worker of the overload test. `tests/interop/overload/README.md` has the protocol.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use evermind_client::{AcquireRequest, Client, Error, LockGuard, Wait};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::task::JoinSet;

const LEASE: Duration = Duration::from_secs(10);
const ACQUIRES_AT_ONCE: usize = 64;

type Failure = Box<dyn std::error::Error>;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    succeeded: u64,
    failed: BTreeMap<String, u64>,
    longest_acquire_ms: u128,
    longest_release_ms: u128,
    lost: usize,
    caller_threads: usize,
}

struct Load {
    client: Client,
    is_stopped: AtomicBool,
    report: Mutex<Report>,
}

// The main thread blocks on stdin, while the runtime's workers run the callers and the client.
#[tokio::main]
async fn main() -> Result<(), Failure> {
    let load = Arc::new(Load {
        client: Client::from_env()?,
        is_stopped: AtomicBool::new(false),
        report: Mutex::default(),
    });
    let caller_count: usize = std::env::var("CALLERS")?.parse()?;
    let locks = hold(&load.client, std::env::var("LOCKS")?.parse()?).await?;
    println!("ready");
    let mut callers = JoinSet::new();
    for line in std::io::stdin().lines() {
        match line?.as_str() {
            "go" => {
                callers = (0..caller_count)
                    .map(|caller| Arc::clone(&load).call(caller))
                    .collect();
            }
            "stop" => {
                load.is_stopped.store(true, Ordering::Relaxed);
                std::mem::take(&mut callers).join_all().await;
                let mut report = load.report.lock();
                report.lost = locks.iter().filter_map(|lock| lock.lease().loss()).count();
                println!("{}", serde_json::to_string(&*report)?);
            }
            other => return Err(format!("unknown command {other:?}").into()),
        }
    }
    drop(locks);
    load.client.close().await;
    Ok(())
}

async fn hold(client: &Client, count: usize) -> Result<Vec<LockGuard>, Error> {
    let mut locks = Vec::new();
    while locks.len() < count {
        let acquire = |number| {
            let (client, request) = (client.clone(), request(&format!("held-{number}")));
            async move { client.lock(&request).await }
        };
        let numbers = (locks.len()..count).take(ACQUIRES_AT_ONCE);
        for lock in numbers
            .map(acquire)
            .collect::<JoinSet<_>>()
            .join_all()
            .await
        {
            locks.push(lock?);
        }
    }
    Ok(locks)
}

impl Load {
    async fn call(self: Arc<Self>, caller: usize) {
        let mut round = 0_u64;
        while !self.is_stopped.load(Ordering::Relaxed) {
            round += 1;
            self.cycle(&format!("call-{caller}-{round}")).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    async fn cycle(&self, key: &str) {
        let began = Instant::now();
        let mut granted = None;
        let routine = |_| {
            granted = Some(Instant::now());
            async { Ok(()) }
        };
        let outcome = self.client.with_lock(&request(key), routine).await;
        let ended = Instant::now();
        let granted = granted.unwrap_or(ended);
        let mut report = self.report.lock();
        report.longest_acquire_ms = report.longest_acquire_ms.max((granted - began).as_millis());
        report.longest_release_ms = report.longest_release_ms.max((ended - granted).as_millis());
        let class = match outcome {
            Ok(()) => return report.succeeded += 1,
            Err(Error::Refused(problem)) => problem.code_text,
            Err(error) if error.is_temporary() => "unavailable".to_owned(),
            Err(_) => "other".to_owned(),
        };
        *report.failed.entry(class).or_default() += 1;
    }
}

fn request(key: &str) -> AcquireRequest {
    AcquireRequest::new(key, LEASE).with_wait(Wait::lasting(Duration::ZERO))
}
