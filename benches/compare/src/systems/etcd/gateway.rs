//! The acquire and release requests through etcd's JSON gateway, with one connection per client.

use anyhow::{Result, ensure};
use bytes::Bytes;
use data_encoding::BASE64;
use http::Method;

use crate::load::Turn;
use crate::systems::hyper_client::HyperClient;

pub(crate) struct GatewayClient {
    http: HyperClient,
    lease: i64,
}

impl GatewayClient {
    pub(super) async fn connect(address: &str, lease: i64) -> Result<Self> {
        let http = HyperClient::connect(address).await?;
        Ok(Self { http, lease })
    }

    pub(super) async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        let key = BASE64.encode(turn.key.as_bytes());
        let owner = BASE64.encode(turn.owner.as_bytes());
        let lease = self.lease;
        let body = format!(
            r#"{{"compare":[{{"result":"EQUAL","target":"CREATE","key":"{key}","createRevision":"0"}}],"success":[{{"requestPut":{{"key":"{key}","value":"{owner}","lease":"{lease}"}}}}]}}"#
        );
        let answer = self.post("/v3/kv/txn", body).await?;
        ensure!(
            contains(&answer, br#""succeeded":true"#),
            "the key already exists"
        );
        Ok(())
    }

    pub(super) async fn release(&mut self, turn: &Turn) -> Result<()> {
        let key = BASE64.encode(turn.key.as_bytes());
        let body = format!(r#"{{"key":"{key}"}}"#);
        let answer = self.post("/v3/kv/deleterange", body).await?;
        ensure!(
            contains(&answer, br#""deleted":"1""#),
            "the key is already deleted"
        );
        Ok(())
    }

    async fn post(&mut self, path: &str, body: String) -> Result<Bytes> {
        Ok(self.http.send(Method::POST, path, body).await?.into_body())
    }
}

/// Searches the text instead of parsing it, which would take longer. The gateway writes no
/// whitespace.
fn contains(body: &[u8], needle: &[u8]) -> bool {
    body.windows(needle.len()).any(|part| part == needle)
}
