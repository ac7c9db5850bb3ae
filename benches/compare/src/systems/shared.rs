//! Callers that share one instance of Evermind's Rust client, as the tasks of one process do.

use std::time::Duration;

use anyhow::Result;
use evermind_client::{AcquireRequest, Wait};

use crate::http::EvermindClient;
use crate::load::{Client, LEASE_MS, Turn};

/// A caller of Evermind.
pub(crate) enum Caller {
    /// A minimal HTTP client with its own connection.
    Connection(Box<EvermindClient>),
    Shared {
        client: evermind_client::Client,
        /// The uuid of the latest grant. The client generates it, as it does by default.
        uuid: String,
    },
}

impl From<EvermindClient> for Caller {
    fn from(client: EvermindClient) -> Self {
        Self::Connection(Box::new(client))
    }
}

impl Client for Caller {
    async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        match self {
            Self::Connection(client) => client.acquire(turn).await?,
            Self::Shared { client, uuid } => {
                let request = AcquireRequest::new(&turn.key, Duration::from_millis(LEASE_MS))
                    .with_wait(Wait::lasting(Duration::ZERO));
                *uuid = client.acquire(&request).await?.value.config.uuid;
            }
        }
        Ok(())
    }

    async fn release(&mut self, turn: &Turn) -> Result<()> {
        match self {
            Self::Connection(client) => client.release(turn).await?,
            Self::Shared { client, uuid } => drop(client.release(&turn.key, uuid).await?),
        }
        Ok(())
    }
}
