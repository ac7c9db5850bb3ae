//! `evermind top` at a terminal.

use std::time::Duration;

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::process::evermind;
use crate::harness::screen::Screen;
use crate::harness::waiter::Waiter;

/// The screen is redrawn every second, and a dead node is noticed at once.
const SOON: Duration = Duration::from_secs(10);

fn shows_the_loss_of_nodes(width: u16, height: u16) {
    let cluster = TestCluster::start();
    cluster.client(1).take("nightly-report", "ann", 60_000);
    let command = cluster.command(&["top"]);
    let top = Screen::start(&command, width, height);
    top.see("3 of 3 voting nodes agree on a leader", SOON);
    top.see("nightly-report", SOON);
    cluster.kill(cluster.leader());
    top.see("no reply", SOON);
    top.see("2 of 3 voting nodes agree on a leader", SOON);
    let running = cluster.running()[0];
    cluster.client(running).take("taken-later", "ben", 60_000);
    top.see("taken-later", SOON);
    cluster.kill(cluster.leader());
    top.see("No locks can be granted", SOON);
    let status = top.end("q", SOON).expect("q quits");
    assert!(status.success(), "{status}");
}

#[test]
fn the_admin_token_is_enough_for_the_nodes() {
    let cluster = TestCluster::start_named();
    let mut command = evermind();
    command.args(["top", "--url", &cluster.urls()]);
    command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
    let top = Screen::start(&command, 80, 24);
    top.see("3 of 3 voting nodes agree on a leader", SOON);
    // The address is followed by a colon.
    top.see(&format!("{} ", cluster.name(2)), SOON);
    top.see("locks are not shown: no API key given", SOON);
    top.end("q", SOON).expect("q quits");
}

#[test]
fn a_lock_beyond_the_first_page_is_found_and_shows_its_queue() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    for group in 0..32 {
        let keys: Vec<_> = (0..32).map(|n| format!("a/{group}/{n}")).collect();
        let body = json!({ "keys": keys, "lease": 600_000 });
        assert_eq!(client.post("/lock/acquire", &body).status, 200);
    }
    client.take("z-network", "ann", 600_000);
    let _waiter = Waiter::join(&client, "z-network", "bob", 1);
    let top = Screen::start(&cluster.command(&["top"]), 80, 24);
    top.see("locks held: 1025;", SOON);
    top.press("/netw\r");
    top.see("locks 1-1 of 1", SOON);
    top.see("waits #1", SOON);
    top.end("q", SOON).expect("q quits");
}

#[test]
fn a_small_terminal_shows_the_loss_of_nodes() {
    shows_the_loss_of_nodes(80, 24);
}

#[test]
fn a_large_terminal_shows_the_loss_of_nodes() {
    shows_the_loss_of_nodes(200, 50);
}
