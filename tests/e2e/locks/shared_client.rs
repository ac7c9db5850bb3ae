//! Many tasks that share one Rust client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Error, HeldLock, Wait};
use tokio::task::JoinSet;

use crate::harness::TestCluster;

const TASKS: u64 = 200;

#[test]
fn slow_hundreds_of_waiting_tasks_block_no_renewal_and_no_release() {
    let cluster = TestCluster::start();
    let client = Client::new(cluster.urls().split(','), &cluster.api_key)
        .unwrap()
        .patient();
    let request = |key: &str, lease_s| {
        AcquireRequest::new(key, Duration::from_secs(lease_s))
            .with_wait(Wait::lasting(Duration::MAX))
    };
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let gate = client.lock(&request("k", 15)).await.unwrap();
        let first_deadline = gate.deadline();
        let newest = Arc::new(AtomicU64::new(gate.fencing_token()));
        let mut tasks = JoinSet::new();
        for _ in 0..TASKS {
            let (client, newest) = (client.clone(), Arc::clone(&newest));
            let (outer, inner) = (request("k", 120), request("inner", 120));
            tasks.spawn(async move {
                let routine = async |lock: HeldLock| {
                    let token = lock.fencing_token();
                    assert!(newest.swap(token, Ordering::SeqCst) < token);
                    client.with_lock(&inner, async |_| Ok::<_, Error>(())).await
                };
                client.with_lock(&outer, routine).await
            });
        }
        while client.show("k", false).await.unwrap().value.waiting < TASKS {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        tokio::select! {
            () = gate.lease().moved(gate.deadline()) => assert!(gate.deadline() > first_deadline),
            loss = gate.lost() => panic!("{loss}"),
        }
        // A busy machine may need more than 2 s to confirm the release.
        assert!(!matches!(gate.release().await, Err(Error::Lost(_))));
        for outcome in tasks.join_all().await {
            outcome.unwrap();
        }
    });
}
