//! The Lua scripts of Redis clients. Behind a load balancer, a client loads a script at one node,
//! and calls it at another.

use std::sync::Arc;

use evermind_lock::command::LicenceId;

use super::Node;
use crate::node::shared::ScriptCache;

impl Node {
    /// Returns the scripts that this node has.
    pub fn scripts(&self) -> &ScriptCache {
        &self.inner.state.scripts
    }

    /// Keeps a loaded script, and sends it to the connected peers, unless this node did so in the
    /// last 10 s. Waits for them for at most 250 ms by default.
    pub async fn share_script(&self, licence: LicenceId, sha1: [u8; 20], source: Arc<[u8]>) {
        let scripts = self.scripts();
        scripts.keep(licence, sha1, Arc::clone(&source), true);
        if scripts.begin_sharing(licence, sha1) {
            self.inner.peers.share_script(licence, &source).await;
        }
    }

    /// Returns the source of a script that this node or a connected peer has, and keeps it. Waits
    /// for the peers for at most 250 ms by default.
    pub async fn find_script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Arc<[u8]>> {
        let scripts = self.scripts();
        let local = || scripts.get(licence, sha1);
        if let Some(source) = local() {
            return Some(source);
        }
        // The connections of a pool miss the same script together, and one answer serves them all.
        let is_missing = || local().is_none();
        let Some(script) = self
            .inner
            .peers
            .find_script(licence, sha1, is_missing)
            .await
        else {
            return local();
        };
        let source: Arc<[u8]> = script.source.into();
        scripts.keep(licence, sha1, Arc::clone(&source), script.is_loaded);
        Some(source)
    }
}
