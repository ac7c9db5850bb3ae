//! A lock that stays held during an accident, to show that no node grants it a second time.

use serde_json::json;

use super::TestCluster;
use crate::http::Answer;

/// Longer than any test.
const LEASE_MS: u64 = 3_600_000;

/// A held lock. Its requests name no cluster, like the first request of a new client.
#[derive(Debug)]
pub struct HeldLock {
    key: String,
    /// The highest fencing token seen, of any lock.
    highest_token: u64,
}

impl HeldLock {
    /// Acquires a new lock through `machine`.
    #[track_caller]
    pub fn acquire(cluster: &TestCluster, machine: u64) -> Self {
        let key = new_key();
        let grant = cluster.client(machine).take(&key, "holder", LEASE_MS);
        let highest_token = grant.number("fencingToken");
        Self { key, highest_token }
    }

    /// Asserts that none of `machines` grants this lock, or another lock with a token that is not
    /// the highest so far. The machines need not respond.
    #[track_caller]
    pub fn assert_not_granted(&mut self, cluster: &TestCluster, machines: &[u64]) {
        for machine in machines {
            self.probe(cluster, *machine);
        }
    }

    /// Asserts that all `machines` refuse this lock as held, and grant others with higher tokens.
    #[track_caller]
    pub fn assert_held(&mut self, cluster: &TestCluster, machines: &[u64]) {
        for machine in machines {
            let statuses = self.probe(cluster, *machine);
            assert_eq!(statuses, [Some(423), Some(200)], "machine {machine}");
        }
    }

    /// Tries to acquire this lock through `machine`. Returns `None` if there is no response.
    pub fn contend(&self, cluster: &TestCluster, machine: u64) -> Option<Answer> {
        try_acquire(cluster, machine, &self.key)
    }

    /// The highest fencing token seen, of any lock.
    pub fn highest_token(&self) -> u64 {
        self.highest_token
    }

    /// Returns the HTTP statuses of an acquire of this lock, and of a new lock.
    #[track_caller]
    fn probe(&mut self, cluster: &TestCluster, machine: u64) -> [Option<u16>; 2] {
        let held = self.contend(cluster, machine).map(|answer| answer.status);
        assert_ne!(held, Some(200), "machine {machine} granted a held lock");
        let other = try_acquire(cluster, machine, &new_key());
        if let Some(grant) = other.as_ref().filter(|answer| answer.status == 200) {
            let token = grant.number("fencingToken");
            assert!(token > self.highest_token, "machine {machine}: {grant}");
            self.highest_token = token;
        }
        [held, other.map(|answer| answer.status)]
    }
}

fn new_key() -> String {
    uuid::Uuid::now_v7().to_string()
}

fn try_acquire(cluster: &TestCluster, machine: u64, key: &str) -> Option<Answer> {
    let client = cluster.client(machine);
    let body = json!({ "key": key, "lease": 1_000, "retryAttempts": 0 });
    client
        .try_send(&client.request("/lock/acquire", &body))
        .ok()
}
