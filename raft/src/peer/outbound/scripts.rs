//! Sends the Lua scripts of Redis clients to the peers, and asks the peers for scripts.
//!
//! Both are best effort: a client that gets `NOSCRIPT` sends its script again.

use std::time::Duration;

use evermind_lock::command::LicenceId;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::client::PeerClient;
use crate::peer::codec::messages::{Call, Reply};
use crate::peer::script::Script;

impl PeerClient {
    /// Sends a loaded script to the connected peers. Returns when they have it, or after a quarter
    /// of [`PeerConfig::round_trip`](super::super::PeerConfig::round_trip).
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
            calls.push(connection.call_in_turn(licence, call));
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
            calls.push(connection.call_in_turn(licence, call));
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

    /// Returns a time for several round trips. A frozen peer costs this much only until its
    /// connection has stalled.
    fn script_wait_max(&self) -> Duration {
        self.endpoint().config.round_trip / 4
    }
}
