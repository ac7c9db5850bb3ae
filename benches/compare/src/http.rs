//! The client for Evermind and for the limit: the same requests over HTTP/1.1.

use std::fmt::Write as _;
use std::io::Write as _;

use anyhow::{Context as _, Result, bail};

use crate::load::{Client, LEASE_MS, Turn, Waiter};
// The minimal HTTP client of `evermind bench`. A full client would take a large part of the
// measured time.
#[path = "../../../src/bench/http1.rs"]
mod http1;

/// A connection that reconnects after an error.
pub(crate) struct Connection {
    target: String,
    bearer: String,
    open: Option<http1::HttpConnection>,
}

impl Connection {
    /// Connects to `host:port`.
    pub(crate) async fn open(target: &str, bearer: &str) -> Result<Self> {
        let mut connection = Self {
            target: target.to_owned(),
            bearer: bearer.to_owned(),
            open: None,
        };
        connection.open = Some(connection.ready().await?);
        Ok(connection)
    }

    async fn ready(&mut self) -> Result<http1::HttpConnection> {
        if let Some(open) = self.open.take() {
            return Ok(open);
        }
        let open = http1::HttpConnection::open(&self.target, &self.bearer).await;
        open.with_context(|| format!("connecting to {}", self.target))
    }

    /// Sends a request. Any status other than 200 is an error, including a refusal of the lock.
    pub(crate) async fn post(&mut self, path: &str, headers: &str, body: &[u8]) -> Result<()> {
        let mut open = self.ready().await?;
        let answer = open.post(path, headers, body).await.context("HTTP")?;
        if answer.status != 200 {
            let body = String::from_utf8_lossy(answer.body);
            bail!("HTTP status {}: {body}", answer.status);
        }
        self.open = Some(open);
        Ok(())
    }
}

/// A client of Evermind or of the limit.
pub(crate) struct EvermindClient {
    connection: Connection,
    body: Vec<u8>,
    /// The headers of the next request.
    headers: String,
    operations: Option<Operations>,
}

impl EvermindClient {
    /// Opens a client that numbers its operations, so that each takes effect once. Evermind's own
    /// clients do so.
    pub(crate) async fn numbered(target: &str, api_key: &str) -> Result<Self> {
        let mut client = Self::raw(target, api_key).await?;
        client.operations = Some(Operations::new()?);
        Ok(client)
    }

    /// Opens a client that sends plain requests.
    pub(crate) async fn raw(target: &str, api_key: &str) -> Result<Self> {
        Ok(Self {
            connection: Connection::open(target, api_key).await?,
            body: Vec::with_capacity(256),
            headers: String::new(),
            operations: None,
        })
    }

    /// Sends `self.body` as a new operation.
    async fn send(&mut self, path: &str) -> Result<()> {
        if let Some(operations) = &mut self.operations {
            self.headers.clear();
            operations.next(&mut self.headers)?;
        }
        let sent = self.connection.post(path, &self.headers, &self.body);
        sent.await?;
        if let Some(operations) = &mut self.operations {
            operations.is_known = true;
        }
        Ok(())
    }
}

impl Client for EvermindClient {
    async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        self.body.clear();
        let Turn { key, owner } = turn;
        write!(
            self.body,
            r#"{{"key":"{key}","uuid":"{owner}","lease":{LEASE_MS},"retryAttempts":0}}"#
        )?;
        self.send("/lock/acquire").await
    }

    async fn release(&mut self, turn: &Turn) -> Result<()> {
        self.body.clear();
        let Turn { key, owner } = turn;
        write!(self.body, r#"{{"key":"{key}","uuid":"{owner}"}}"#)?;
        self.send("/lock/release").await
    }
}

impl Waiter for EvermindClient {
    async fn lock(&mut self, turn: &Turn) -> Result<()> {
        self.body.clear();
        let Turn { key, owner } = turn;
        // Without `retryAttempts` the request waits.
        write!(
            self.body,
            r#"{{"key":"{key}","uuid":"{owner}","lease":{LEASE_MS}}}"#
        )?;
        self.send("/lock/acquire").await
    }

    async fn unlock(&mut self, turn: &Turn) -> Result<()> {
        self.release(turn).await
    }
}

/// The operation numbers of a client: see docs/reference/clients.md.
struct Operations {
    client: String,
    sent: u64,
    /// True after the first response: the cluster then has a record of the client.
    is_known: bool,
}

impl Operations {
    fn new() -> Result<Self> {
        let random = || getrandom::u64().context("generating random bits");
        Ok(Self {
            client: format!("{:016x}{:016x}", random()?, random()?),
            sent: 0,
            is_known: false,
        })
    }

    /// Writes the headers of the next operation. One is in flight at a time: all before it are
    /// settled.
    fn next(&mut self, headers: &mut String) -> std::fmt::Result {
        self.sent += 1;
        let Self { client, sent, .. } = self;
        let open = if self.is_known { "" } else { ";open" };
        write!(
            headers,
            "evermind-client: {client}\r\nevermind-operation: {sent}/{sent}{open}\r\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_opened_until_it_is_known() {
        let mut operations = Operations::new().unwrap();
        assert_eq!(operations.client.len(), 32);
        let mut next = |is_known| {
            let mut headers = String::new();
            operations.is_known = is_known;
            operations.next(&mut headers).unwrap();
            let (client, operation) = headers.split_once("\r\n").unwrap();
            assert_eq!(client, format!("evermind-client: {}", operations.client));
            operation.to_owned()
        };
        assert_eq!(next(false), "evermind-operation: 1/1;open\r\n");
        assert_eq!(next(false), "evermind-operation: 2/2;open\r\n");
        assert_eq!(next(true), "evermind-operation: 3/3\r\n");
    }
}
