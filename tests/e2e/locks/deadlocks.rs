//! A deadlock of two sessions, as `lock show` and the metrics report it.

use std::time::Duration;

use crate::harness::cluster::NODES;
use crate::harness::command::{Running, run};
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(20);

#[test]
fn a_deadlock_is_named_as_soon_as_it_exists_and_the_suggested_command_breaks_it() {
    let cluster = TestCluster::start();
    let command = |line: &str| {
        let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        command
    };
    let evermind = |line: &str| {
        let ended = run(command(line), SOON);
        assert!(ended.status.success(), "{ended:?}");
        ended.stdout.trim_end().to_owned()
    };
    let await_metric = |count: u32| {
        let line = format!("\nevermind_deadlocks {count}\n");
        for id in NODES {
            until(line.trim(), SOON, || {
                let page = cluster.client(id).get("/metrics");
                (String::from_utf8_lossy(&page.body).contains(&line)).then_some(())
            });
        }
    };
    let wait = |key: &str, session: &str| {
        let line = format!("lock acquire {key} --session {session} --wait 5m");
        let waiting = Running::start(command(&line));
        until("the acquire waits", SOON, || {
            let lock = cluster.client(1).get(&format!("/v1/locks/{key}"));
            (lock.json()["waiting"] == 1).then_some(())
        });
        waiting
    };
    let open = |owner| evermind(&format!("session open --ttl 10m --owner {owner}"));
    let (ann, bob) = (open("ann"), open("bob"));
    run(command("lock show a"), SOON).failed(3, "the lock \"a\" is free");
    evermind(&format!(
        "lock acquire a --session {ann} --metadata {{\"job\":7}}"
    ));
    evermind(&format!("lock acquire b --session {bob}"));

    // 1. A chain of waits is not a deadlock.
    let ann_waits = wait("b", &ann);
    let shown = evermind("lock show a");
    for part in [
        "Metadata: {\"job\":7}",
        "Blocked by:",
        "for b, held by bob (ses_",
    ] {
        assert!(shown.contains(part), "{shown}");
    }
    assert!(!shown.contains("DEADLOCK"), "{shown}");
    await_metric(0);

    // 2. The first read after the last wait names the deadlock.
    let bob_waits = wait("a", &bob);
    let shown = evermind("lock show a --tenant default");
    for part in [
        "Queue:",
        "DEADLOCK: ",
        "for a, held by ann",
        "for b, held by bob",
    ] {
        assert!(shown.contains(part), "{shown}");
    }
    await_metric(1);

    // 3. The newest wait fails, and its client's release ends the other wait.
    let (_, suggested) = shown.rsplit_once("  evermind ").expect(&shown);
    evermind(suggested);
    assert!(!bob_waits.end(SOON).status.success());
    await_metric(0);
    evermind(&format!("session close {bob}"));
    assert!(ann_waits.end(SOON).status.success());
}
