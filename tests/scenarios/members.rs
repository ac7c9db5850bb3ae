//! Long sequences of membership changes. The measurement of stalls needs an optimised server:
//!
//! `EVERMIND_BIN=target/release/evermind cargo test --test scenarios members::grow -- --nocapture`

use std::time::{Duration, Instant};

use evermind_harness::cluster::{NODES, SPARES};
use evermind_harness::history::History;
use evermind_harness::holders::Holders;
use evermind_harness::load::{Load, under_load};
use evermind_harness::{TestCluster, measured, until};

use crate::operator::STEP_TIMEOUT;

const CLIENTS: u64 = 64;
const TRANSFERS: usize = 20;
/// The time after a change during which stalls are measured.
const WATCHED: Duration = Duration::from_secs(1);

#[test]
fn twenty_replacements_leak_no_member_and_no_socket() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    cluster.hand_over(cluster.leader(), 1);
    cluster.client(1).take("k", "u", 3_600_000);
    let sockets = || {
        let files = std::fs::read_dir(format!("/proc/{}/fd", cluster.node(1).pid()));
        let targets = files
            .expect("node 1 runs")
            .filter_map(|file| file.ok()?.path().read_link().ok());
        targets
            .filter(|target| target.to_string_lossy().starts_with("socket:"))
            .count()
    };
    let mut sockets_max = None;
    for (process, expected) in [2, 3].into_iter().cycle().zip(4..24) {
        cluster.kill(process);
        assert_eq!(join(&cluster, process, 1, 3), expected, "each id is new");
        assert_eq!(cluster.client(process).waiting("k"), Some(0));
        let open = sockets();
        println!("node {expected} votes; node 1 has 3 members and {open} sockets");
        // A peer opens its connections when it first needs them.
        assert!(open <= *sockets_max.get_or_insert(open + 4));
    }
}

/// 1 → 3 → 5 → 3 nodes, each node replaced by a node with a new disk, and 20 leadership transfers.
#[test]
fn grow_shrink_replace_and_transfer_under_load() {
    let cluster = TestCluster::start_alone();
    let holders = Holders::start(|| cluster.operator(&[]));
    let history = History::default();
    let (median_pause, report) = under_load(&cluster, CLIENTS, &history, |load| {
        // The node id of each process.
        let mut ids = std::collections::BTreeMap::from([(1, 1)]);
        for (count, process) in NODES.into_iter().chain(SPARES).enumerate().skip(1) {
            let id = join(&cluster, process, 1, count + 1);
            ids.insert(process, id);
            load.spread();
            println!("{} nodes vote", count + 1);
        }
        for process in SPARES {
            let id = ids[&process];
            let pause = longest_pause(load, || cluster.change_member(1, id, "leaving"));
            cluster.await_removed(1, id);
            println!("node {id} has left; longest stall {pause:?}");
        }
        for process in [2, 3, 1] {
            let through = if process == 1 { 2 } else { 1 };
            cluster.kill(process);
            let id = join(&cluster, process, through, 3);
            load.spread();
            println!("node {} was replaced by node {id}", ids[&process]);
            ids.insert(process, id);
        }
        let mut pauses = Vec::new();
        for round in 0..TRANSFERS {
            let to = ids[&NODES[round % NODES.len()]];
            let through = NODES[(round + 1) % NODES.len()];
            pauses.push(longest_pause(load, || cluster.ask_to_lead(through, to)));
        }
        pauses.sort();
        println!(
            "{TRANSFERS} transfers: median stall {:?}, longest {:?}",
            pauses[TRANSFERS / 2],
            pauses[TRANSFERS - 1]
        );
        pauses[TRANSFERS / 2]
    });
    println!(
        "{} cycles at {:.0}/s, {} failures",
        report.cycles,
        report.cycles_per_second(),
        report.failures.len()
    );
    holders.assert_kept();
    report.assert_seamless();
    history.assert_safe();
    measured("median stall of a leadership transfer", median_pause);
}

/// Starts a process with an empty disk. Returns its id once `count` nodes vote.
fn join(cluster: &TestCluster, process: u64, through: u64, count: usize) -> u64 {
    let before: Vec<u64> = cluster.members(through).iter().map(|(id, _)| *id).collect();
    cluster.join(process, through);
    let is_new = |id: &u64| !before.contains(id);
    until("the new node votes", STEP_TIMEOUT, || {
        cluster
            .await_voters(through, count)
            .into_iter()
            .find(is_new)
    })
}

/// The longest time in which no client completed a cycle, during and after a change.
fn longest_pause(load: &Load, change: impl FnOnce() + Send) -> Duration {
    std::thread::scope(|scope| {
        let changing = scope.spawn(change);
        let mut cycles = load.cycles();
        let mut since = Instant::now();
        let mut longest = Duration::ZERO;
        let mut end = Instant::now() + WATCHED;
        while Instant::now() < end {
            std::thread::sleep(Duration::from_micros(500));
            if !changing.is_finished() {
                end = Instant::now() + WATCHED;
            }
            let now = load.cycles();
            if now != cycles {
                longest = longest.max(since.elapsed());
                (cycles, since) = (now, Instant::now());
            }
        }
        longest.max(since.elapsed())
    })
}
