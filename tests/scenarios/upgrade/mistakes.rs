//! The commands that an operator runs too early, or after a rollback that came too late.

use evermind_harness::command::{Ended, run};
use evermind_harness::process::{evermind, previous};
use evermind_harness::until::until;

use crate::{WITHIN, cluster_version, old_cluster, restart_as, stop};

pub(crate) fn mistakes() {
    let cluster = old_cluster(&[]);
    cluster.await_members_recorded();
    let operate_at = |urls: &str, line: &str| -> Ended {
        let mut command = evermind();
        command.args(line.split(' ')).args(["--url", urls]);
        command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        run(command, WITHIN * 4)
    };
    let operate = |line: &str| operate_at(&cluster.urls(), line);
    let before = cluster_version(&cluster);
    // Members have names from cluster version 2 on.
    let third = match before {
        1 => "node 3".to_owned(),
        _ => format!("{} (node 3)", cluster.name(3)),
    };

    restart_as(&cluster, 1, evermind());
    let old_node = format!("http://{}", cluster.node(2).http);
    operate_at(&old_node, "cluster upgrade").failed(69, &format!("{third} runs"));
    if before == 1 {
        operate_at(&old_node, "backup save -").failed(1, "cannot save backups");
    }

    for id in [2, 3] {
        restart_as(&cluster, id, evermind());
    }
    until("every member's release is recorded", WITHIN, || {
        let status = cluster.status(1)?;
        let mut members = status["members"].as_array()?.iter();
        (members.all(|member| member["level"].as_u64() > Some(before))).then_some(())
    });
    stop(&cluster, 3);
    operate("cluster upgrade").failed(69, &format!("{third} did not respond"));
    assert_eq!(cluster_version(&cluster), before);
    let forced = operate("cluster upgrade --force");
    assert!(forced.status.success(), "{forced:?}");

    // Node 3 has not seen the new cluster version, so it starts, and reports its last leader.
    cluster.node(3).start_as(previous());
    let own = until("node 3 responds", WITHIN, || cluster.status(3));
    let release = own["members"][2]["version"].as_str().expect("a version");
    let status = until("the status is degraded", WITHIN, || {
        let status = operate("cluster").stdout;
        assert!(!status.contains("\nhealthy: 2"), "{status}");
        status.contains("degraded: 2 of 3").then_some(status)
    });
    let row = status.lines().nth(3).expect("a row for node 3");
    assert!(!row.contains(" up ") && row.contains(release), "{status}");
    let doctor = operate("doctor");
    assert!(!doctor.status.success(), "{doctor:?}");
    operate("cluster wait --timeout 0s").failed(69, "node 3");
    println!("the commands reported stopped and refused members");
}
