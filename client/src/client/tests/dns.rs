//! Calls to endpoints whose names resolve slowly, or not at all.

use std::io;

use super::*;
use crate::resolver::Resolver;
use crate::transport::Transport;

/// A client configured as in a command, for this node under a name.
fn client_of(node: &Node, resolver: Resolver) -> Client {
    let url = node.url.replace("127.0.0.1", "n1.test");
    let mut client = Client::new([url], "evk_test").unwrap().fail_fast();
    let tls = tls_config(Trust::NoAuthority).unwrap();
    client.nodes.transport = Arc::new(Transport::new(None, tls, resolver));
    client
}

#[tokio::test]
async fn a_slow_look_up_counts_neither_as_a_silent_node_nor_against_the_response_timeout() {
    let node = Node::new(vec![Step::Late(Duration::ZERO, GRANTED)]).await;
    let slow = Resolver::new(|_| {
        std::thread::sleep(Duration::from_secs(3));
        Ok(vec![([127, 0, 0, 1], 0).into()])
    });
    let client = client_of(&node, slow).with_response_timeout(Duration::from_secs(2));
    let (granted, ready) = tokio::join!(
        async { client.acquire(&request()).await },
        client.is_ready(&client.endpoints()[0])
    );
    assert_eq!(granted.unwrap().value.fencing_token, 42);
    assert!(ready.unwrap());
}

#[tokio::test]
async fn the_error_names_dns() {
    let node = Node::new(Vec::new()).await;
    let client = client_of(
        &node,
        Resolver::new(|_| Err(io::Error::other("no such name"))),
    );
    let error = client.is_ready(&client.endpoints()[0]).await.unwrap_err();
    assert_eq!(error.connect_error(), Some(crate::ConnectError::Dns));
    let text = error.to_string();
    assert!(
        text.contains("DNS look-up of n1.test failed: no such name"),
        "{text}"
    );
}
