//! Sends the history of locks to a peer.

use bytes::Bytes;
use tokio::sync::Mutex;

use crate::peer::codec::messages::{HistoryCall, Reply};
use crate::peer::handler::{HandlerError, PeerHandler};
use crate::peer::limits::HISTORY_CHUNK_BYTES_MAX;

/// The unsent part of an image. A connection encodes and keeps one image at a time.
#[derive(Default)]
pub(super) struct HistoryUpload(Mutex<Bytes>);

impl HistoryUpload {
    pub(super) async fn handle(
        &self,
        handler: &dyn PeerHandler,
        call: HistoryCall,
    ) -> Result<Reply, HandlerError> {
        let Ok(mut unsent) = self.0.try_lock() else {
            return Err(HandlerError("an earlier request is in progress".into()));
        };
        let rest = std::mem::take(&mut *unsent);
        let mut image = match call {
            HistoryCall::Compare {
                log_index,
                coverage,
            } => {
                let own = handler.compare_history(log_index, coverage).await?;
                return Ok(Reply::HistoryCoverage(own));
            }
            HistoryCall::Begin { log_index } => handler.history_image(log_index).await?.into(),
            HistoryCall::Next => rest,
        };
        let is_last = image.len() <= HISTORY_CHUNK_BYTES_MAX;
        if !is_last {
            *unsent = image.split_off(HISTORY_CHUNK_BYTES_MAX);
        }
        let bytes = image.to_vec();
        Ok(Reply::HistoryChunk { bytes, is_last })
    }
}
