//! `cluster ok-to-stop` with a node that hangs, or is in a crash loop. The latter is healthy for a
//! moment after each start.

use std::time::{Duration, Instant};

use crate::harness::command::Running;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);

/// Each query waits for that node, long after the leader has responded.
#[test]
fn slow_a_node_that_hangs_may_stop() {
    let cluster = TestCluster::start();
    let hung = cluster.followers()[0];
    let ok_to_stop = format!("cluster ok-to-stop {}", cluster.name(hung));
    cluster.pause(hung);
    // Only the first run asks the leader repeatedly, until it reports the node as unreachable.
    for _ in 0..3 {
        cluster.succeeds(&ok_to_stop);
    }
}

#[test]
fn slow_no_node_may_stop_while_another_keeps_crashing() {
    let cluster = TestCluster::start();
    let leader = cluster.leader();
    let [crashing, other] = cluster.followers()[..] else {
        unreachable!()
    };
    let ok_to_stop = ["cluster", "ok-to-stop", &cluster.name(other)];
    // Right after an election, and without a flag.
    cluster.succeeds(&ok_to_stop.join(" "));

    let crash = || {
        cluster.kill(crashing);
        cluster.restart(crashing);
        until("the leader has seen the node return", SOON, || {
            let members = cluster.status(leader)?["members"].take();
            let member = members
                .as_array()?
                .iter()
                .find(|member| member["id"] == crashing)?;
            (member["stableInMs"].as_u64()? > 0).then_some(())
        });
    };
    crash();
    let mut command = Running::start(cluster.operator(&ok_to_stop));
    while command.exit(Duration::from_secs(3)).is_none() {
        crash();
    }
    command
        .end(SOON)
        .failed(69, &format!("n{crashing} (node {crashing})"));
    let named = format!("n{crashing} (node {crashing}) is flapping");
    let table = cluster.succeeds("cluster");
    assert!(
        table.stderr.contains(&named) && table.stdout.contains("degraded"),
        "{table:?}"
    );
    assert!(cluster.operate("doctor").stdout.contains(&named));

    let began = Instant::now();
    crash();
    cluster.succeeds(&ok_to_stop.join(" "));
    assert!(began.elapsed() >= Duration::from_secs(10));
}
