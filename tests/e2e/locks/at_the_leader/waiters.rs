//! FIFO waiters keep their positions when the leader fails, although all began their waits there.

use std::time::{Duration, Instant};

use evermind_client::{AcquireRequest, Client, Error, HeldLock, LockOf, Wait};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::application::Application;
use crate::harness::{TestCluster, until};
use crate::load::masses::sized;

const KEY: &str = "line";

#[test]
fn slow_they_keep_their_positions_at_a_killed_leader() {
    keep_their_positions(Signal::SIGKILL);
}

#[test]
fn slow_they_keep_their_positions_at_a_frozen_leader() {
    keep_their_positions(Signal::SIGSTOP);
}

#[test]
fn slow_they_keep_their_positions_at_a_leader_that_shuts_down() {
    keep_their_positions(Signal::SIGTERM);
}

fn keep_their_positions(signal: Signal) {
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let cluster = TestCluster::start();
    let runtime = Runtime::new().unwrap();
    let (client_count, waiters_each) = sized((2, 15), (10, 500));
    let clients: Vec<_> = (0..client_count)
        .map(|_| {
            runtime
                .block_on(Application::at_the_leader(&cluster))
                .client
        })
        .collect();
    let leader = cluster.leader();
    let holder = cluster.client(leader);
    holder.take(KEY, "holder", 600_000);

    // 1. Fill the queue. The last waiters have no hedge yet when the leader fails.
    let mut waiters = JoinSet::new();
    for client in &clients {
        for _ in 0..waiters_each {
            let owner = waiters.len().to_string();
            waiters.spawn_on(wait(client.clone(), owner), runtime.handle());
        }
        until("they wait", Duration::from_secs(30), || {
            (holder.waiting(KEY) == Some(waiters.len() as u64)).then_some(())
        });
    }
    let before = runtime.block_on(queue(&clients[0]));
    assert_eq!(before.len(), waiters.len());

    // 2. The positions of a silent node expire after 4.6 s. Within 25 s, clients replace every request.
    cluster.node(leader).signal(signal);
    cluster.leader_among(&[leader % 3 + 1, (leader + 1) % 3 + 1]);
    std::thread::sleep(Duration::from_secs(sized(5, 30)));
    let after = runtime.block_on(queue(&clients[0]));
    let is_lost = |position: &usize| after.binary_search(&before[*position]).is_err();
    let lost: Vec<_> = (0..before.len()).filter(is_lost).collect();
    assert!(lost.is_empty(), "lost positions: {lost:?}");
    println!("{signal}: all {} kept their positions", before.len());

    // 3. The grants follow that order.
    let began = Instant::now();
    runtime.block_on(clients[0].release(KEY, "holder")).unwrap();
    let mut grants = runtime.block_on(waiters.join_all());
    grants.sort();
    for (position, ((_, granted), (_, queued))) in grants.iter().zip(&before).enumerate() {
        assert_eq!(granted, queued, "at position {position}");
    }
    println!(
        "{signal}: all were granted in order, in {:?}",
        began.elapsed()
    );
}

/// Returns the fencing token of the grant, and `owner`.
async fn wait(client: Client, owner: String) -> (u64, String) {
    let request = AcquireRequest {
        fifo: true,
        owner: Some(owner.clone()),
        ..AcquireRequest::new(KEY, Duration::from_secs(30))
            .with_wait(Wait::lasting(Duration::from_mins(sized(2, 5))))
    };
    let routine = async |lock: HeldLock| Ok::<_, Error>(lock.fencing_token());
    (client.with_lock(&request, routine).await.unwrap(), owner)
}

/// Returns the ticket and the owner of each waiter, in the order of the queue.
async fn queue(client: &Client) -> Vec<(u64, String)> {
    let lock = LockOf {
        identity: None,
        key: KEY,
    };
    let (mut queue, mut cursor) = (Vec::new(), None::<String>);
    loop {
        let page = client.waiters(lock, cursor.as_deref(), Some(1_000)).await;
        let page = page.unwrap().value;
        let waiters = page.waiters.into_iter();
        queue.extend(waiters.map(|waiter| (waiter.ticket, waiter.owner.unwrap())));
        cursor = page.cursor;
        if cursor.is_none() {
            return queue;
        }
    }
}
