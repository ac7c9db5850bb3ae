//! This node's requests to its peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_advice::history::Coverage;
use evermind_advice::retry_costs::CostReport;
use evermind_lock::command::{Command, LicenceId, NodeId};
use evermind_lock::names::TenantId;
use evermind_storage::entry::LogIdRecord;
use evermind_storage::history_file::IMAGE_BYTES_MAX;
use evermind_storage::types::LogId;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::append::Appends;
use super::control::Control;
use super::forward::{ForwardError, Forwards};
use super::reconnect::{LinkState, Reconnecting};
use crate::peer::codec::messages::{Call, HistoryCall, Reply};
use crate::peer::endpoint::PeerEndpoint;
use crate::peer::handler::HealthReport;
use crate::peer::limits::HISTORY_CHUNK_BYTES_MAX;
use crate::peer::script::Script;

/// An error of a read index request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadIndexError {
    /// The node cannot be reached, or did not reply in time.
    #[error("no read index from the leader: {0}")]
    Unreachable(String),
    /// The node is not the leader.
    #[error("that node is not the leader")]
    NotLeader {
        /// The leader that the node reported, if any.
        leader: Option<NodeId>,
    },
}

/// The client side of the peer transport, with one connection per peer and purpose (except
/// snapshots). Cheap to clone; the connections close when the last clone is dropped.
#[derive(Clone)]
pub struct PeerClient(Arc<Inner>);

struct Inner {
    endpoint: Arc<PeerEndpoint>,
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
}

pub(in crate::peer) struct Peer {
    pub(in crate::peer) append: Reconnecting<Appends>,
    pub(in crate::peer) control: Reconnecting<Control>,
    forward: Reconnecting<Forwards>,
}

impl PeerClient {
    /// Starts to connect to every other node of the endpoint's address book. Nodes that are added
    /// later are connected when they are first needed.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn new(endpoint: Arc<PeerEndpoint>) -> Self {
        let client = Self(Arc::new(Inner {
            endpoint,
            peers: Mutex::default(),
        }));
        for node in client.endpoint().addresses.nodes() {
            if node != client.endpoint().identity.node {
                client.peer(node);
            }
        }
        client
    }

    /// Sends a command to the leader `node`, and waits until the leader has queued it. The caller
    /// learns the outcome by applying the log. Fails with a [`ForwardError`] if the command was not
    /// sent, was rejected, or the connection was lost.
    ///
    /// While the connection is up, commands are sent in the order in which these futures are first
    /// polled.
    pub async fn forward(&self, node: NodeId, command: &Command) -> Result<(), ForwardError> {
        let peer = self.peer(node);
        let connection = peer.forward.ready(self.endpoint().config.dial).await;
        connection.map_err(|reason| ForwardError::Unreachable(reason.to_string()))?;
        let (failed, failure) = oneshot::channel();
        self.forward_now(node, command, move |error| drop(failed.send(error)))?;
        // The callback is dropped without a call if the command was accepted.
        failure.await.map_or(Ok(()), Err)
    }

    /// Sends a command to the leader `node` without waiting. Calls `on_failure` later if the leader
    /// rejects the command or the connection is lost.
    ///
    /// # Errors
    /// If there is no connection or too many commands are in flight. The command is then not sent.
    pub fn forward_now(
        &self,
        node: NodeId,
        command: &Command,
        on_failure: impl FnOnce(ForwardError) + Send + 'static,
    ) -> Result<(), ForwardError> {
        let Some(connection) = self.peer(node).forward.current() else {
            return Err(ForwardError::Unreachable("not connected".into()));
        };
        connection.forward(command, Box::new(on_failure))
    }

    /// Requests the read index (the log entry that a linearizable read must wait for) from `node`.
    /// Fails if `node` is not the leader, is unreachable, or does not reply within
    /// [`PeerConfig::read_index`](super::super::PeerConfig::read_index).
    pub async fn read_index(&self, node: NodeId) -> Result<LogId, ReadIndexError> {
        let within = self.endpoint().config.read_index;
        let deadline = Instant::now() + within;
        let peer = self.peer(node);
        let connection = peer.control.ready(within).await;
        let connection =
            connection.map_err(|reason| ReadIndexError::Unreachable(reason.to_string()))?;
        let left = deadline.saturating_duration_since(Instant::now());
        match connection.call(Call::ReadIndex, left).await {
            Ok(Reply::ReadIndex(Ok(id))) => Ok(id.into()),
            Ok(Reply::ReadIndex(Err(leader))) => Err(ReadIndexError::NotLeader { leader }),
            Ok(Reply::Failed(reason)) => Err(ReadIndexError::Unreachable(reason)),
            Ok(_) => Err(ReadIndexError::Unreachable("unexpected reply".into())),
            Err(error) => Err(ReadIndexError::Unreachable(error.to_string())),
        }
    }

    /// Requests a leadership transfer to `to`, or to any suitable voter.
    pub(crate) async fn hand_over(
        &self,
        leader: NodeId,
        to: Option<NodeId>,
        within: Duration,
    ) -> Result<(), String> {
        let peer = self.peer(leader);
        let connection = peer.control.ready(within).await;
        let connection = connection.map_err(|reason| reason.to_string())?;
        match connection.call(Call::TransferLeadership(to), within).await {
            Ok(Reply::TransferLeadership(Ok(()))) => Ok(()),
            Ok(Reply::TransferLeadership(Err(_))) => Err(format!(
                "the target is no voter or does not respond, or node {leader} no longer leads; its log has the reason"
            )),
            Ok(Reply::Failed(reason)) => Err(reason),
            Ok(_) => Err("unexpected reply".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Sends this node's report to `node`, and returns the peer's; `None` if it does not respond.
    pub(crate) async fn exchange_health(
        &self,
        node: NodeId,
        own: HealthReport,
    ) -> Option<HealthReport> {
        let within = self.endpoint().config.round_trip;
        let connection = self.known_peer(node)?.control.ready(within).await.ok()?;
        match connection.call(Call::Health(own), within).await {
            Ok(Reply::Health(theirs)) => Some(theirs),
            _ => None,
        }
    }

    /// Notifies the connected peers, without waiting, that a committed entry is synced to disk.
    pub(crate) fn tell_synced(&self, entry: LogIdRecord) {
        for connection in self.control_connections() {
            connection.tell(Call::Synced(entry));
        }
    }

    /// Fails the append stream to `node`, if one is waiting. openraft can then purge the entries that
    /// the node lacks, and sends it a snapshot instead.
    ///
    /// The caller must have requested that purge: otherwise openraft would only reopen the stream.
    pub fn abort_append_stream(&self, node: NodeId) {
        let connection = self.known_peer(node).and_then(|peer| peer.append.current());
        if connection.is_some_and(|connection| connection.abort_streams())
            && self.endpoint().log_throttle.allow(node, "behind")
        {
            tracing::warn!(
                node,
                "a follower is too far behind the log, and is sent a snapshot; hint: check its disk and its link"
            );
        }
    }

    /// Returns the control connections that are up, in the order of the peers' ids.
    fn control_connections(&self) -> Vec<Arc<Control>> {
        let peers = self.0.peers.lock();
        let connections = peers.values().filter_map(|peer| peer.control.current());
        connections.collect()
    }

    /// Returns the state of the connections on which reads and writes are sent to `node`.
    pub(crate) fn link_state(&self, node: NodeId) -> LinkState {
        let peer = self.known_peer(node);
        peer.map_or(LinkState::Down, |peer| {
            peer.control.link_state().max(peer.forward.link_state())
        })
    }

    pub(crate) fn connect(&self, node: NodeId) {
        self.peer(node);
    }

    /// Closes all connections to and from a removed node, and deletes its addresses.
    pub(crate) fn forget(&self, node: NodeId) {
        self.endpoint().addresses.remove(node);
        self.0.peers.lock().remove(&node);
        self.endpoint().forget(node);
    }

    pub(crate) fn connected(&self) -> usize {
        self.0.peers.lock().len()
    }

    /// Returns when the last frame of `node` arrived, on any connection in either direction.
    pub fn last_contact(&self, node: NodeId) -> Option<Instant> {
        self.endpoint().last_contact(node)
    }

    /// Waits until an append connection to any peer is established. Supports one caller at a time.
    pub async fn append_connected(&self) {
        self.endpoint().append_connected.notified().await;
    }

    /// Returns the shared endpoint state.
    pub fn endpoint(&self) -> &Arc<PeerEndpoint> {
        &self.0.endpoint
    }

    /// Works like [`Self::peer`], but never connects again to a node that was removed.
    fn known_peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.0.peers.lock().get(&node).cloned()
    }

    pub(in crate::peer) fn peer(&self, node: NodeId) -> Arc<Peer> {
        let mut peers = self.0.peers.lock();
        let peer = peers.entry(node).or_insert_with(|| {
            let endpoint = self.endpoint();
            Arc::new(Peer {
                append: Reconnecting::start(endpoint.clone(), node),
                control: Reconnecting::start(endpoint.clone(), node),
                forward: Reconnecting::start(endpoint.clone(), node),
            })
        });
        Arc::clone(peer)
    }

    /// Reports this node's `coverage` to `node`, and returns the peer's at `log_index` or later.
    pub(crate) async fn compare_history(
        &self,
        node: NodeId,
        log_index: u64,
        coverage: Coverage,
    ) -> Result<Coverage, String> {
        let call = HistoryCall::Compare {
            log_index,
            coverage,
        };
        match self.call_history(node, call).await? {
            Reply::HistoryCoverage(coverage) => Ok(coverage),
            _ => Err("unexpected reply".to_owned()),
        }
    }

    /// Returns an image of the history of `node`, at `log_index` or later. If the connection is
    /// replaced meanwhile, the image is truncated, and cannot be decoded.
    pub(crate) async fn fetch_history(
        &self,
        node: NodeId,
        log_index: u64,
    ) -> Result<Vec<u8>, String> {
        let mut image = Vec::new();
        let mut call = HistoryCall::Begin { log_index };
        for _ in 0..IMAGE_BYTES_MAX / HISTORY_CHUNK_BYTES_MAX {
            match self.call_history(node, call).await? {
                Reply::HistoryChunk { bytes, is_last }
                    if bytes.len() <= HISTORY_CHUNK_BYTES_MAX =>
                {
                    image.extend(bytes);
                    if is_last {
                        return Ok(image);
                    }
                }
                _ => return Err("unexpected reply".to_owned()),
            }
            call = HistoryCall::Next;
        }
        Err("the history is larger than allowed".to_owned())
    }

    async fn call_history(&self, node: NodeId, call: HistoryCall) -> Result<Reply, String> {
        let peer = self.known_peer(node).ok_or("not connected")?;
        let connection = peer.control.ready(self.endpoint().config.dial).await;
        let connection = connection.map_err(|reason| reason.to_string())?;
        match connection.call(Call::History(call), CALL_TIMEOUT).await {
            Ok(Reply::Failed(reason)) => Err(reason),
            reply => reply.map_err(|error| error.to_string()),
        }
    }

    /// Sends a loaded script to the connected peers. Returns when they have it, or after a quarter
    /// of [`PeerConfig::round_trip`](super::super::PeerConfig::round_trip). This is best effort: a
    /// client that gets `NOSCRIPT` sends its script again.
    pub async fn share_script(&self, licence: LicenceId, source: &[u8]) {
        let call = || {
            let script = Script {
                source: source.to_vec(),
                is_loaded: true,
            };
            Some(Call::KeepScript(licence, script))
        };
        let connections = self.control_connections();
        let mut calls = Vec::new();
        for connection in &connections {
            calls.push(connection.call_in_turn(Some(licence), call));
        }
        let _ = timeout(self.script_wait_max(), join_all(calls)).await;
    }

    /// Asks the connected peers for a script, and returns the first answer that has this SHA-1.
    /// Gives up after a quarter of [`PeerConfig::round_trip`](super::super::PeerConfig::round_trip). A peer
    /// is asked only if `is_missing` still returns `true` when the licence's turn has come.
    pub async fn find_script(
        &self,
        licence: LicenceId,
        sha1: [u8; 20],
        is_missing: impl Fn() -> bool + Send + Sync,
    ) -> Option<Script> {
        let call = || is_missing().then_some(Call::FindScript(licence, sha1));
        let connections = self.control_connections();
        let mut calls = FuturesUnordered::new();
        for connection in &connections {
            calls.push(connection.call_in_turn(Some(licence), call));
        }
        let first = async {
            while let Some(reply) = calls.next().await {
                if let Some(Reply::Script(Some(script))) = reply
                    && script.sha1() == Some(sha1)
                {
                    return Some(script);
                }
            }
            None
        };
        let found = timeout(self.script_wait_max(), first).await;
        found.ok().flatten()
    }

    /// Returns the cost of the waits that `node` has served; `None` unless it answers within
    /// [`PeerConfig::round_trip`](super::super::PeerConfig::round_trip). `payer` is `None` for the
    /// operator.
    pub(crate) async fn retry_costs(
        &self,
        node: NodeId,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        prefix: &str,
    ) -> Option<CostReport> {
        let connection = self.known_peer(node)?.control.current()?;
        let call = || Some(Call::RetryCosts(tenant.clone(), prefix.to_owned()));
        let replied = connection.call_in_turn(payer, call);
        match timeout(self.endpoint().config.round_trip, replied).await {
            Ok(Some(Reply::RetryCosts(report))) => Some(report),
            _ => None,
        }
    }

    /// Returns a time for several round trips. A frozen peer costs this much only until its
    /// connection has stalled.
    fn script_wait_max(&self) -> Duration {
        self.endpoint().config.round_trip / 4
    }
}

/// Timeout of each call, which includes the encoding of an image. The connection detects a silent
/// peer sooner.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
