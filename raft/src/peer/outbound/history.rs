//! Requests for a peer's history of locks.

use std::time::Duration;

use evermind_advice::history::Coverage;
use evermind_lock::command::NodeId;
use evermind_storage::history_file::IMAGE_BYTES_MAX;

use super::client::PeerClient;
use crate::peer::codec::messages::{Call, HistoryCall, Reply};
use crate::peer::limits::HISTORY_CHUNK_BYTES_MAX;

/// Timeout of each call, which includes the encoding of an image. The connection detects a silent
/// peer sooner.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

impl PeerClient {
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
}
