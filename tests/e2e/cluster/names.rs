//! The commands that show and change the members by name.

#![allow(clippy::many_single_char_names, reason = "the machines are a to e")]

use std::fs;

use super::bootstrap::{operate, succeeds};
use crate::cli::one_address::balancer;
use crate::harness::TestCluster;

const NO_SUCH: i32 = 3;
const UNAVAILABLE: i32 = 69;

/// Returns the role and the state of a node in the table of `evermind cluster`.
#[track_caller]
fn row(table: &str, name: &str) -> Option<String> {
    let mut rows = table.lines().map(|line| line.split_whitespace());
    let cells = rows.find(|cells| cells.clone().next() == Some(name))?;
    let cells = cells.skip(2).take(2).collect::<Vec<_>>().join(" ");
    // A busy machine can cause an election at any time.
    Some(cells.replace("leader", "follower"))
}

#[test]
fn slow_nodes_are_added_changed_and_removed_by_name() {
    let cluster = TestCluster::start_named();
    let [a, b, c, d, e] = [1, 2, 3, 4, 5].map(|machine| cluster.name(machine));
    let ok = |words: String| succeeds(&cluster, &format!("cluster {words}")).stdout;
    let contexts = || fs::read_to_string(cluster.dir().join("contexts.toml")).unwrap();
    assert!(ok(format!("transfer-leader {b}")).starts_with(&b));
    ok("wait".into());
    let table = ok(String::new());
    assert!(
        table.contains("healthy: 3 of 3 voters up, 1 may fail"),
        "{table}"
    );
    assert_eq!(row(&table, &b).unwrap(), "follower up");
    assert_eq!(table.matches(" leader ").count(), 1, "{table}");

    // Admitted, but not started.
    ok(format!("add {e} --no-wait"));
    assert!(contexts().contains(&format!("https://{e}:7600")));
    assert!(contexts().contains(&format!("\"{e}:7610\"")));
    operate(&cluster, "cluster wait --timeout 0s").failed(UNAVAILABLE, "has not joined");
    assert_eq!(row(&ok(String::new()), &e).unwrap(), "admitted not");
    assert!(ok(format!("remove {e}")).contains("no longer admitted"));
    assert!(!contexts().contains(&format!("https://{e}:7600")));
    operate(&cluster, &format!("cluster remove {e}")).failed(NO_SUCH, "no node");

    cluster.node(4).start();
    ok(format!("add {d} --learner"));
    cluster.await_ready();
    assert_eq!(row(&ok(String::new()), &d).unwrap(), "learner up");
    operate(&cluster, &format!("cluster replace {d} {c}")).failed(2, "old node first");
    // The context follows even if the command does not wait for the end.
    operate(&cluster, &format!("cluster replace {c} {d} --timeout 0s"));
    ok("wait".into());
    let table = ok(String::new());
    assert_eq!(row(&table, &c), None);
    assert_eq!(row(&table, &d).unwrap(), "follower up");
    // The members of a bootstrap after the loss of all disks.
    let nodes = format!(r#"nodes = ["{a}", "{b}", "{d}:7610"]"#);
    assert!(contexts().contains(&nodes) && !contexts().contains(&c));

    ok(format!("demote {a}"));
    operate(&cluster, "cluster ok-to-stop").failed(UNAVAILABLE, "1 of 2 voters");
    ok(format!("ok-to-stop {a} --wait 1m"));
    ok("remove 1".into());
    assert!(!contexts().contains(&format!("{a}:7600")));
    assert_eq!(row(&ok(String::new()), &a), None);
    let audit = succeeds(&cluster, "audit").stdout;
    assert!(audit.contains(&format!("name={e} role=leaving")), "{audit}");
}

#[test]
fn slow_set_and_ok_to_stop_keep_the_majority() {
    let cluster = TestCluster::start_named();
    let [a, b, c, d, e] = [1, 2, 3, 4, 5].map(|machine| cluster.name(machine));
    let ok = |words: String| succeeds(&cluster, &format!("cluster {words}")).stdout;
    let fails = |words: String, code, why: &str| {
        operate(&cluster, &format!("cluster {words}")).failed(code, why);
    };
    ok("ok-to-stop --wait 1m".into());
    fails(format!("set {a} {b} typo.invalid"), 2, "and admit typo");
    // It does not wait for the new nodes.
    assert!(ok(format!("set {a} {b} {c} {d} {e}")).contains("admitted"));
    cluster.node(4).start();
    cluster.node(5).start();

    ok(format!("add {d} {e}"));
    assert!(ok(format!("set {a} {b} {c} {d} {e}")).contains("already"));
    cluster.kill(5);
    ok("ok-to-stop --wait 1m".into());
    ok(format!("transfer-leader {a}"));
    // At once: the leader does not count the node as failed yet.
    cluster.kill(4);
    fails("ok-to-stop".into(), UNAVAILABLE, &d);
    ok(format!("ok-to-stop {d} --wait 1m"));
    fails("ok-to-stop 99".into(), NO_SUCH, "no node 99");
    let table = ok(String::new());
    assert_eq!(row(&table, &d).unwrap(), "follower down");
    assert!(table.contains("degraded: 3 of 5"), "{table}");
    fails(format!("set {a} {d} {e}"), UNAVAILABLE, "lose the majority");
    ok("add elsewhere.invalid --no-wait".into());
    fails("set elsewhere.invalid".into(), 1, "none of these names");
    fails(format!("remove {b}"), 1, "no majority");
    assert_eq!(cluster.members(1).len(), 5);

    let ca = cluster.dir().join("ca.crt");
    fs::write(&ca, succeeds(&cluster, "context ca").stdout).unwrap();
    // Through one address, as the hooks of the Helm chart do.
    let service = balancer([1, 2, 3].map(|machine| cluster.node(machine).http).into());
    let url = format!("--url https://{service} --ca-file {}", ca.display());
    let url = format!("{url} --admin-token {}", cluster.admin_token);
    assert!(ok(format!("set {a} {b} {c} {url}")).contains("removed"));
    cluster.await_voters(1, 3);
    ok(format!("ok-to-stop --wait 1m {url}"));
}
