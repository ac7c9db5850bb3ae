//! etcd's own recipe for waiting, which its servers offer as `v3lockpb`: a key per client under the
//! lock's name. The oldest key holds the lock. Each client watches the key before its own.

use anyhow::{Context as _, Result};

use super::Wire;
use super::messages::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use crate::load::{Turn, Waiter};

pub(crate) struct EtcdWaiter {
    wire: Wire,
    /// The recipe identifies a client by its lease.
    lease: i64,
    /// The key of the held lock.
    held: Option<Vec<u8>>,
}

impl EtcdWaiter {
    pub(super) async fn connect(address: &str) -> Result<Self> {
        let mut wire = Wire::connect(address).await?;
        Ok(Self {
            lease: wire.grant_lease().await?,
            wire,
            held: None,
        })
    }
}

impl Waiter for EtcdWaiter {
    async fn lock(&mut self, turn: &Turn) -> Result<()> {
        let request = LockRequest {
            name: turn.key.as_bytes().to_vec(),
            lease: self.lease,
        };
        let held: LockResponse = self.wire.call("/v3lockpb.Lock/Lock", request).await?;
        self.held = Some(held.key);
        Ok(())
    }

    async fn unlock(&mut self, _: &Turn) -> Result<()> {
        let key = self.held.take().context("no lock is held")?;
        let request = UnlockRequest { key };
        let _: UnlockResponse = self.wire.call("/v3lockpb.Lock/Unlock", request).await?;
        Ok(())
    }
}
