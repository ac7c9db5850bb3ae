use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use evermind_raft::peer::PeerStream;
use futures_util::future::BoxFuture;

use super::*;

/// A DNS in which `here*` is this machine, `there*` is another, and `all` is both.
struct Dns {
    is_up: AtomicBool,
}

impl Connect for Dns {
    fn resolve<'a>(&'a self, name: &'a str, _: Duration) -> BoxFuture<'a, io::Result<Vec<String>>> {
        let (host, port) = name.rsplit_once(':').unwrap();
        // 203.0.113.0/24 and 2001:db8::/32 are reserved for documentation.
        let ips: &[&str] = match host {
            _ if !self.is_up.load(Ordering::Relaxed) => &[],
            "all" => &["127.0.0.1", "203.0.113.7"],
            "here2" => &["127.0.0.1", "[2001:db8::1]"],
            _ if host.starts_with("here") => &["127.0.0.1"],
            _ if host.starts_with("there") => &["203.0.113.7"],
            _ => &[],
        };
        let found = ips.iter().map(|ip| format!("{ip}:{port}")).collect();
        Box::pin(std::future::ready(Ok(found)))
    }

    fn connect(&self, _: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        unreachable!("the search only resolves names")
    }
}

fn list<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> Vec<T> {
    text.split_whitespace()
        .map(|word| word.parse().unwrap())
        .collect()
}

#[tokio::test]
async fn the_address_is_a_seed_or_the_name_or_an_admitted_name() {
    for (seeds, name, listen, admitted, expected) in [
        ("there here:1 unknown", "", "", "here3", "here:1"),
        ("there here2", "", "", "", "here2:7610"),
        ("there here", "10.0.0.1", "", "", "here:7610"),
        ("here:1 here:2", "n2", "0.0.0.0:2", "", "here:2"),
        ("there", "d.example", "", "here", "d.example:9"),
        ("there", "there2", "", "", "there2:9"),
        ("all", "", "", "there here3", "here3:9"),
        ("all", "", "", "there", "`evermind cluster add NAME`"),
        ("unknown", "label", "", "", "DNS has no address for unknown"),
        ("here here2", "", "", "", "several nodes"),
        ("there", "", "", "here here2", "several nodes"),
    ] {
        let is_up = AtomicBool::new(true);
        let names = list(name);
        let search = Search {
            is_same_machine: false,
            seeds: &list(seeds),
            name: names.first(),
            is_name_stored: false,
            port: 9,
            listen: &list(listen),
            connector: &Dns { is_up },
        };
        let outcome = match search.attempt(&async || list(admitted)).await {
            Ok(Ok(address)) => address.to_string(),
            Ok(Err(reason)) => reason,
            Err(failure) => failure.message,
        };
        assert!(outcome.contains(expected), "{seeds}, {name}: {outcome}");
    }
}

#[tokio::test]
async fn a_node_waits_for_dns() {
    let is_up = AtomicBool::new(false);
    let dns = Dns { is_up };
    let search = Search {
        is_same_machine: false,
        seeds: &list("here there"),
        name: None,
        is_name_stored: false,
        port: 9,
        listen: &[],
        connector: &dns,
    };
    let found = search.run(
        async || Vec::new(),
        |_| dns.is_up.store(true, Ordering::Relaxed),
    );
    assert_eq!(found.await.unwrap().to_string(), "here:7610");
}

#[tokio::test]
async fn a_stored_name_of_another_machine_is_never_advertised() {
    for (seeds, name, expected) in [
        ("here:1 here2 there", "here", "here:1"),
        ("there", "here", "here:9"),
        ("unknown:1 there", "unknown", "unknown:1"),
        // The seeds have exchanged their addresses, or the host was renamed.
        ("there here", "there", "here:7610"),
        ("there here", "unknown", "here:7610"),
        // Clones, with their own seeds and with the seeds of the original.
        ("here", "there", "--name there"),
        ("there there2", "there", "--name there"),
    ] {
        let is_up = AtomicBool::new(true);
        let names = list(name);
        let search = Search {
            is_same_machine: false,
            seeds: &list(seeds),
            name: names.first(),
            is_name_stored: true,
            port: 9,
            listen: &[],
            connector: &Dns { is_up },
        };
        let outcome = search.attempt(&async || Vec::new()).await.unwrap();
        let outcome = outcome.map_or_else(|reason| reason, |address| address.to_string());
        assert!(outcome.contains(expected), "{seeds}, {name}: {outcome}");
    }
}

#[test]
fn an_address_that_can_be_bound_need_not_be_assigned() {
    assert!(is_assigned([127, 9, 8, 7].into()));
    // Linux lets every process bind to a multicast address.
    assert!(!is_assigned([224, 0, 0, 1].into()));
    assert!(!is_assigned([203, 0, 113, 7].into()));
}
