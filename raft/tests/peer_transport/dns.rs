//! Peers with host names, while DNS is stale or down.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use evermind_raft::peer::{AddressBook, Connect, PeerStream, Tcp};
use openraft::base::BoxFuture;
use tokio::net::TcpListener;

use crate::support::{TestNode, identity, until};

struct Dns {
    /// The answer for every name. Without one, DNS is down.
    answer: Mutex<Option<Vec<String>>>,
    tried: Mutex<Vec<String>>,
}

impl Connect for Dns {
    fn resolve<'a>(&'a self, _: &'a str, _: Duration) -> BoxFuture<'a, io::Result<Vec<String>>> {
        let answer = self.answer.lock().unwrap().clone();
        Box::pin(async { answer.ok_or(io::Error::other("DNS is down")) })
    }

    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        self.tried.lock().unwrap().push(address.clone());
        Tcp.connect(address)
    }
}

/// Node 1, which knows node 2 by a name, and node 2, which advertises it and does not dial yet.
async fn named_pair(
    answer: impl FnOnce(&str) -> Option<Vec<String>>,
) -> (TestNode, TestNode, Arc<Dns>) {
    let name = |address: &str| address.replace("127.0.0.1", "two.test");
    let two = TestNode::start_with(identity(2), &AddressBook::default(), |endpoint| {
        endpoint.identity.info.peer = name(&endpoint.addresses.get(2).unwrap());
    })
    .await;
    let dns = Arc::new(Dns {
        answer: Mutex::new(answer(&two.address)),
        tried: Mutex::default(),
    });
    let book = AddressBook::new([(2, name(&two.address))]);
    let one = TestNode::start_with(identity(1), &book, |endpoint| {
        endpoint.connector = dns.clone();
        endpoint.config.dial = Duration::from_millis(300);
    })
    .await;
    two.endpoint.addresses.set(1, one.address.clone());
    (one, two, dns)
}

fn dialed(node: &TestNode) -> u64 {
    node.endpoint.stats().snapshot().dialed
}

#[tokio::test]
async fn each_ip_address_has_its_own_time_limit_and_the_last_good_one_stays() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = silent.local_addr().unwrap().to_string();
    let (one, mut two, dns) = named_pair(|real| Some(vec![silent, real.to_owned()])).await;
    until("node 1 connects", || dialed(&one) >= 3).await;

    *dns.answer.lock().unwrap() = None;
    two.server = None;
    let before = dialed(&one);
    two.serve_again().await;
    until("node 1 connects again", || dialed(&one) >= before + 3).await;
}

#[tokio::test]
async fn without_dns_a_peer_is_found_at_the_ip_address_that_it_connects_from() {
    let stale = Some(vec!["127.0.0.1:1".to_owned()]);
    for answer in [None, stale] {
        let (one, mut two, dns) = named_pair(|_| answer).await;
        two.server = None;
        let error = one.client.read_index(2).await.unwrap_err().to_string();
        assert!(error.contains("DNS"), "{error}");
        // The first request opens the connections.
        let _ = two.client.read_index(1).await;
        until("node 1 keeps trying that address", || {
            let tried = dns.tried.lock().unwrap();
            tried.iter().filter(|tried| **tried == two.address).count() > 6
        })
        .await;
        two.serve_again().await;
        until("node 1 connects", || dialed(&one) >= 3).await;
    }
}
