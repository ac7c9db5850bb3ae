//! Calls on the control connection.

use std::time::Duration;

use evermind_raft::peer::{AddressBook, ReadIndexError};
use evermind_storage::types::Vote;
use openraft::error::RPCError;
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use tokio::time::Instant;

use crate::support::{TestNode, append, identity, log_id, pair, until};

fn option() -> RPCOption {
    RPCOption::new(Duration::from_secs(2))
}

#[tokio::test]
async fn a_vote_is_returned_as_it_was_granted() {
    let (one, _two) = pair().await;
    let mut network = one.network(2).await;
    let request = VoteRequest::new(Vote::new(4, 1), Some(log_id(3, 9)));
    let granted = network.vote(request.clone(), option()).await.unwrap();
    assert_eq!(granted.vote, Vote::new(4, 1));
    assert!(granted.vote_granted);
    assert_eq!(granted.last_log_id, Some(log_id(3, 9)));
    let denied = network.pre_vote(request, option()).await.unwrap();
    assert!(!denied.vote_granted);
}

#[tokio::test]
async fn a_single_append_and_a_leader_transfer() {
    let (one, _two) = pair().await;
    let mut network = one.network(2).await;
    let appended = network.append_entries(append(1), option()).await.unwrap();
    assert_eq!(appended, Ok(Some(log_id(3, 1))));
    let vote = Vote::new_committed(3, 1);
    let request = TransferLeaderRequest::new(vote, 2, Some(log_id(3, 1)));
    assert_eq!(
        network.transfer_leader(request, option()).await.unwrap(),
        Ok(())
    );
    let request = TransferLeaderRequest::new(vote, 9, None);
    let stopping = network.transfer_leader(request, option()).await;
    assert!(
        matches!(stopping, Err(RPCError::Unreachable(_))),
        "{stopping:?}"
    );
}

#[tokio::test]
async fn a_read_index_or_the_leader_is_returned() {
    let (one, two) = pair().await;
    assert_eq!(one.client.read_index(2).await, Ok(log_id(3, 77)));
    *two.node.leader.lock().unwrap() = Some(3);
    assert_eq!(
        one.client.read_index(2).await,
        Err(ReadIndexError::NotLeader { leader: Some(3) })
    );
}

#[tokio::test]
async fn a_call_to_an_unreachable_peer_fails_at_once() {
    let book = AddressBook::default();
    let one = TestNode::start(identity(1), &book).await;
    book.set(2, "127.0.0.1:1");
    let mut network = one.network(2).await;
    let request = VoteRequest::new(Vote::new(4, 1), None);
    let first = network.vote(request.clone(), option()).await;
    assert!(matches!(first, Err(RPCError::Unreachable(_))), "{first:?}");
    let started = Instant::now();
    for _ in 0..500 {
        assert!(network.vote(request.clone(), option()).await.is_err());
    }
    assert!(started.elapsed() < Duration::from_secs(1));
    assert!(one.client.last_contact(2).is_none());
}

#[tokio::test]
async fn a_peer_with_a_new_address_is_found() {
    let book = AddressBook::default();
    let one = TestNode::start(identity(1), &book).await;
    book.set(2, "127.0.0.1:1");
    assert!(one.client.read_index(2).await.is_err());
    let _two = TestNode::start(identity(2), &book).await;
    until("a contact", || one.client.last_contact(2).is_some()).await;
}

#[tokio::test]
async fn leader_priority_is_sent_to_a_peer() {
    let book = AddressBook::default();
    let two = TestNode::start(identity(2), &book).await;
    let _one = TestNode::start(identity(1), &book).await;
    let told = || *two.node.preferences.lock().unwrap() == [(1, 50)];
    until("the peer is told", told).await;
}
