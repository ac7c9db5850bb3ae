//! The console logins that were ended at this node before their expiry.

use std::collections::HashMap;

use super::seal::LogInId;

/// The maximum number of stored logouts. At the limit, the identity that has the most loses the
/// logout that expires first, so that one tenant cannot push out the logouts of the others.
pub(super) const LOG_OUTS_MAX: usize = 1_024;

/// A console login, stored as an extension in the browser's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Browser {
    pub(super) id: LogInId,
    /// The expiry, as Unix time in ms.
    pub(super) expires_ms: u64,
    /// A hash of the API key's identity; zeros for every admin token.
    pub(super) team: [u8; 8],
}

#[derive(Default)]
pub(super) struct LogOuts(HashMap<LogInId, Browser>);

impl LogOuts {
    pub(super) fn contains(&self, browser: Browser) -> bool {
        self.0.contains_key(&browser.id)
    }

    pub(super) fn insert(&mut self, browser: Browser, now_ms: u64) {
        self.0.retain(|_, ended| now_ms < ended.expires_ms);
        self.0.insert(browser.id, browser);
        if self.0.len() <= LOG_OUTS_MAX {
            return;
        }
        let mut counts = HashMap::<_, usize>::new();
        for ended in self.0.values() {
            *counts.entry(ended.team).or_default() += 1;
        }
        let rank = |ended: &&Browser| (counts[&ended.team], u64::MAX - ended.expires_ms);
        if let Some(&Browser { id, .. }) = self.0.values().max_by_key(rank) {
            self.0.remove(&id);
        }
    }
}
