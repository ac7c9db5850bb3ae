//! The commands that an operator runs too early, or after a rollback that came too late.

use evermind_harness::process::{evermind, previous};
use evermind_harness::until::until;

use super::{STEP_TIMEOUT, can_be_raised, cluster_version, old_cluster, restart_as, stop};

#[test]
fn the_commands_report_stopped_and_refused_members() {
    let cluster = old_cluster(&[]);
    if !can_be_raised(&cluster) {
        return;
    }
    cluster.await_members_recorded();
    let before = cluster_version(&cluster);
    let third = format!("{} (node 3)", cluster.name(3));

    restart_as(&cluster, 1, evermind());
    let at_old_node = format!("cluster upgrade --url http://{}", cluster.node(2).http);
    cluster
        .operate(&at_old_node)
        .failed(69, &format!("{third} runs"));

    for id in [2, 3] {
        restart_as(&cluster, id, evermind());
    }
    until("every member's release is recorded", STEP_TIMEOUT, || {
        let status = cluster.status(1)?;
        let mut members = status["members"].as_array()?.iter();
        members
            .all(|member| member["maxClusterVersion"].as_u64() > Some(before))
            .then_some(())
    });
    stop(&cluster, 3);
    cluster
        .operate("cluster upgrade")
        .failed(69, &format!("{third} did not respond"));
    assert_eq!(cluster_version(&cluster), before);
    cluster.succeeds("cluster upgrade --force");

    // Node 3 has not seen the new cluster version, so it starts, and reports its last leader.
    cluster.node(3).start_as(previous());
    let own = until("node 3 responds", STEP_TIMEOUT, || cluster.status(3));
    let release = own["members"][2]["version"].as_str().expect("a version");
    let status = until("the status is degraded", STEP_TIMEOUT, || {
        let status = cluster.operate("cluster").stdout;
        assert!(!status.contains("\nhealthy: 2"), "{status}");
        status.contains("degraded: 2 of 3").then_some(status)
    });
    let row = status.lines().nth(3).expect("a row for node 3");
    assert!(!row.contains(" up ") && row.contains(release), "{status}");
    let doctor = cluster.operate("doctor");
    assert!(!doctor.status.success(), "{doctor:?}");
    cluster
        .operate("cluster wait --timeout 0s")
        .failed(69, "node 3");
}
