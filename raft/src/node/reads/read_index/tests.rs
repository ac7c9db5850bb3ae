use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_lock::command::{Action, Command, NodeId, Stamp};
use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::disk::RealDisk;
use evermind_storage::log::{LogOptions, LogStore};
use evermind_storage::state_machine::SnapshotFile;
use evermind_storage::types::{Proposal, TypeConfig, Vote};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RaftMetrics};
use tokio::sync::{mpsc, oneshot};

use super::confirmed;
use crate::node::consensus::{Raft, config, initialize};
use crate::node::testing;
use crate::node::timing::Timing;

type Rpc<T> = Result<T, RPCError<TypeConfig>>;
type Append = AppendEntriesRequest<TypeConfig>;

/// Followers that accept everything. Once the network is slow, the test delivers each reply.
#[derive(Clone)]
struct Followers {
    target: NodeId,
    is_slow: Arc<AtomicBool>,
    replies: mpsc::UnboundedSender<(NodeId, Append, oneshot::Sender<()>)>,
}

impl RaftNetworkFactory<TypeConfig> for Followers {
    type Network = Self;

    async fn new_client(&mut self, target: NodeId, _: &EmptyNode) -> Self {
        Self {
            target,
            ..self.clone()
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Followers {
    type SnapshotData = SnapshotFile;

    fn stream_append<I>(
        &mut self,
        input: I,
        _: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<AppendResult<TypeConfig>>>>>
    where
        I: Stream<Item = Append> + OptionalSend + Unpin + 'static,
    {
        let replies = input.map(|request| {
            let last = request.entries.last().map(|entry| entry.log_id);
            let matching = last.or(request.prev_log_id);
            let (deliver, delivered) = oneshot::channel();
            if self.is_slow.load(Ordering::SeqCst) {
                self.replies.send((self.target, request, deliver)).unwrap();
            }
            delivered.map(move |_| Ok(Ok(matching)))
        });
        Box::pin(async { Ok(replies.buffered(64).boxed()) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        Ok(VoteResponse::new(request.vote, None, true))
    }

    async fn append_entries(&mut self, _: Append, _: RPCOption) -> Rpc<AppendResult<TypeConfig>> {
        pending().await
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: SnapshotOf<TypeConfig, SnapshotFile>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        pending().await
    }
}

/// The followers may have elected another leader since they replied, and committed what the read
/// must see.
#[tokio::test]
async fn replies_that_were_sent_before_a_read_do_not_confirm_it() {
    const LONG: Duration = Duration::from_mins(1);
    let dir = tempfile::tempdir().unwrap();
    let (disk, executor) = (Arc::new(RealDisk), Arc::new(ThreadExecutor));
    let log = LogStore::open(
        &dir.path().join("wal"),
        disk,
        executor,
        LogOptions::default(),
    )
    .unwrap();
    let (replies, mut underway) = mpsc::unbounded_channel();
    let is_slow = Arc::<AtomicBool>::default();
    let followers = Followers {
        target: 0,
        is_slow: Arc::clone(&is_slow),
        replies,
    };
    let timing = Timing {
        election_timeout: 2 * LONG,
        ..Timing::DEFAULT
    };
    let config = Arc::new(config(timing, 100).unwrap());
    let raft = Raft::build(
        1,
        config,
        followers,
        log.clone(),
        testing::state_machine(dir.path()),
    )
    .await
    .unwrap();
    raft.run();
    initialize(&raft, [1, 2, 3].into()).await.unwrap();
    raft.wait(Some(LONG))
        .applied_index(Some(1), "it leads")
        .await
        .unwrap();

    // 1. Both followers accept an entry. Their replies are on the way.
    is_slow.store(true, Ordering::SeqCst);
    let proposal = Proposal {
        stamp: Stamp {
            cluster_ms: 1,
            term: 1,
            wall_ms: 1,
        },
        command: Arc::new(Command {
            operation: None,
            action: Action::Expire,
        }),
    };
    raft.client_write_ff(proposal, None).await.unwrap();
    let mut old = Vec::new();
    while old.len() < 2 {
        let (follower, request, deliver) = underway.recv().await.unwrap();
        old.extend((!request.entries.is_empty()).then_some((follower, deliver)));
    }

    // 2. The read begins. From here on no request reaches a follower.
    let mut read = pin!(confirmed(&raft, LONG));
    assert!((&mut read).now_or_never().is_none());
    raft.with_raft_state(|_| ()).await.unwrap();

    // 3. One old reply commits the entry. The other one arrives after the commit notice was sent.
    drop(old.pop());
    let mut lost = Vec::new();
    loop {
        let (follower, request, deliver) = underway.recv().await.unwrap();
        lost.push(deliver);
        if follower == old[0].0 && request.leader_commit.is_some_and(|id| id.index == 2) {
            break;
        }
    }
    let (late, _) = old.remove(0);
    let has_replied = |now: &RaftMetrics<TypeConfig>| {
        let matching = now.replication.as_ref().and_then(|all| all[&late]);
        matching.is_some_and(|id| id.index == 2)
    };
    let wait = raft.wait(Some(LONG));
    wait.metrics(has_replied, "it arrived").await.unwrap();
    raft.with_raft_state(|_| ()).await.unwrap();
    assert!((&mut read).now_or_never().is_none(), "a stale read");

    // 4. Replies to requests that were sent after the read began confirm it.
    is_slow.store(false, Ordering::SeqCst);
    drop((lost, underway));
    assert_eq!(read.await.map(|entry| entry.index), Some(1));
}

/// Here because it needs the same stand-in for the network.
#[tokio::test(start_paused = true)]
async fn a_cluster_is_initialized_only_once_its_first_entry_is_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let held = Arc::new(testing::HeldExecutor::default());
    let (disk, options) = (Arc::new(RealDisk), LogOptions::default());
    let log = LogStore::open(&dir.path().join("wal"), disk, held.clone(), options).unwrap();
    let followers = Followers {
        target: 0,
        is_slow: Arc::default(),
        replies: mpsc::unbounded_channel().0,
    };
    let config = Arc::new(config(Timing::DEFAULT, 100).unwrap());
    let state_machine = testing::state_machine(dir.path());
    let raft = Raft::build(1, config, followers, log.clone(), state_machine);
    let raft = raft.await.unwrap();
    raft.run();

    let mut initialized = pin!(initialize(&raft, [1, 2, 3].into()));
    let early = tokio::time::timeout(Duration::from_secs(1), &mut initialized).await;
    assert!(early.is_err(), "it returned while the disk was stalled");
    held.run();
    initialized.await.unwrap();
    assert!(log.last_synced().is_some());
}
