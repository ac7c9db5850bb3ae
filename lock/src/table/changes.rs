//! Change tracking for checkpoints.

use std::mem::take;

use super::LockTable;
use crate::changes::Changes;

impl LockTable {
    /// Returns and clears the keys of the records that changed since the last call, or since the
    /// table was created or restored. Runs in constant time.
    pub fn take_changes(&mut self) -> Changes {
        let state = &mut self.state;
        Changes {
            meta: take(&mut self.is_meta_changed),
            roster: take(&mut state.cluster.is_roster_changed),
            locks: take(&mut state.locks.changed),
            node_records: take(&mut state.node_records.changed),
            idempotency: take(&mut state.requests.keys.changed),
            clients: take(&mut state.requests.clients.changed),
            api_keys: take(&mut state.accounts.changed_api_keys),
            key_terms: take(&mut state.accounts.changed_key_terms),
            trust_rules: take(&mut state.accounts.changed_trust_rules),
            audit: take(&mut state.audit_log.changed),
            descriptions: take(&mut state.descriptions.changed),
            forced_releases: take(&mut state.forced_releases.changed),
            members: take(&mut state.cluster.changed),
            sessions: take(&mut state.sessions.changed),
            pinned_limits: take(&mut state.pinned_limits.changed),
            logouts: take(&mut state.logouts.changed),
            freezes: take(&mut state.freezes.changed),
            receipts: take(&mut state.receipts.changed),
            sweeps: take(&mut state.freezes.changed_sweeps),
            licences: take(&mut state.accounts.changed_licences),
        }
    }

    /// Estimates the number of records that [`Self::take_changes`] would return.
    pub fn changed_records(&self) -> usize {
        let state = &self.state;
        state.locks.changed.len()
            + state.sessions.changed.len()
            + state.descriptions.changed.len()
            + state.receipts.changed.len()
            + state.requests.keys.changed.len()
            + state.requests.clients.changed.len()
    }
}
