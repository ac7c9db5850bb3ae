//! HTTP/1.1 messages, as far as the proxy needs them.

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

use super::rule::Reply;
use crate::expression::plain;

/// A request or a response.
pub(super) struct Message {
    /// The request line or the status line.
    line: String,
    /// Names are in lower case.
    headers: Vec<(String, String)>,
    /// Empty for a stream, whose chunks are still to be read.
    pub(super) body: Vec<u8>,
}

impl Message {
    pub(super) async fn read(from: &mut (impl AsyncBufRead + Unpin)) -> Result<Self> {
        let mut message = Self {
            line: read_line(from).await?,
            headers: Vec::new(),
            body: Vec::new(),
        };
        while let Some((name, value)) = read_line(from).await?.split_once(':') {
            (message.headers).push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        message.body = vec![0; message.header("content-length").unwrap_or("0").parse()?];
        from.read_exact(&mut message.body).await?;
        Ok(message)
    }

    pub(super) fn of_reply(reply: &Reply) -> Self {
        let status = reply.status;
        let problem = |code| json!({"code": code, "status": status, "message": "injected"});
        let body = (reply.code.as_ref()).map_or_else(|| reply.body.clone(), problem);
        let body = plain(&body);
        let kind = if body.starts_with('{') {
            "application/json"
        } else {
            "text/html"
        };
        let mut headers = reply.headers.clone();
        headers.insert("content-type".to_owned(), kind.to_owned());
        Self {
            line: format!("HTTP/1.1 {status} Injected"),
            headers: headers.into_iter().collect(),
            body: body.into_bytes(),
        }
    }

    fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|header| header.0 == name);
        found.map(|header| header.1.as_str())
    }

    /// The target of a request, or the status of a response.
    fn second_word(&self) -> &str {
        self.line.split(' ').nth(1).unwrap_or_default()
    }

    pub(super) fn status(&self) -> Option<u16> {
        self.second_word().parse().ok()
    }

    pub(super) fn is_stream(&self) -> bool {
        self.header("transfer-encoding").is_some()
    }

    /// Returns the body, or null if it is not JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Serializes the message, with `connection` as the value of that header.
    pub(super) fn bytes(&self, connection: &str) -> Vec<u8> {
        let mut head = format!("{}\r\nconnection: {connection}\r\n", self.line);
        for (name, value) in &self.headers {
            if name != "connection" && name != "content-length" {
                let _ = write!(head, "{name}: {value}\r\n");
            }
        }
        if !self.is_stream() && self.status() != Some(204) {
            let _ = write!(head, "content-length: {}\r\n", self.body.len());
        }
        [head.as_bytes(), b"\r\n", &self.body].concat()
    }

    /// Returns the journal entry of a request.
    pub(super) fn entry(&self, endpoint: usize) -> Value {
        let target = self.second_word();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decode = |text: &str| {
            let text = text.replace('+', " ");
            json!(percent_decode_str(&text).decode_utf8_lossy())
        };
        let query: Map<_, _> = (query.split('&'))
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.to_owned(), decode(value)))
            .collect();
        let mut entry = json!({
            "endpoint": endpoint, "target": target, "path": path, "query": query,
            "body": self.json(),
        });
        let client = self.header("evermind-client");
        if let Some((client, header)) = client.zip(self.header("evermind-operation")) {
            let mut numbers = header.split(['/', ';']).map(|n| n.parse::<u64>().ok());
            entry["sequence"] = json!(numbers.next());
            entry["mark"] = json!(numbers.next());
            entry["operation"] = json!(format!("{client}/{}", entry["sequence"]));
            entry["client"] = json!(client);
            entry["header"] = json!(header);
            entry["opens"] = json!(header.contains(";open"));
        }
        entry
    }
}

async fn read_line(from: &mut (impl AsyncBufRead + Unpin)) -> Result<String> {
    let mut line = String::new();
    ensure!(from.read_line(&mut line).await? > 0, "closed");
    Ok(line.trim_end().to_owned())
}
