//! HTTP/1.1 messages, as far as the proxy needs them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Result, ensure};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

use super::rule::Reply;

/// The `op` of each operation that a batch may contain, with the path of its single request.
const BATCH_OPS: [(&str, &str); 4] = [
    ("acquire", "/lock/acquire"),
    ("extend", "/lock/extend"),
    ("release", "/lock/release"),
    ("keepAlive", "/v1/sessions/keepalive"),
];

const CLUSTER: &str = "evermind-cluster";
const ANCESTORS: &str = "evermind-ancestors";
const TRANSFER_ENCODING: &str = "transfer-encoding";
pub(super) const PREFER: &str = "prefer";
pub(super) const EVERMIND_PREFER: &str = "evermind-prefer";

/// A request or a response.
#[derive(Clone)]
pub(super) struct Message {
    /// The request line or the status line.
    line: String,
    /// Names are in lower case.
    headers: Vec<(String, String)>,
    /// Empty for a stream, whose chunks are still to be read.
    body: Vec<u8>,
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

    /// Reads one chunk of the body, and returns it. After the last chunk, which is empty, the message
    /// is no longer a stream.
    pub(super) async fn read_chunk(
        &mut self,
        from: &mut (impl AsyncBufRead + Unpin),
    ) -> Result<Vec<u8>> {
        let mut chunk = vec![0; usize::from_str_radix(&read_line(from).await?, 16)?];
        from.read_exact(&mut chunk).await?;
        while !read_line(from).await?.is_empty() {} // Trailers.
        if chunk.is_empty() {
            self.set_header(TRANSFER_ENCODING, None);
        }
        self.body.extend(&chunk);
        Ok(chunk)
    }

    /// Returns the head of a 202. `headers` replace its `Preference-Applied`.
    pub(super) fn accepted(headers: Option<BTreeMap<String, String>>) -> Self {
        let mut head = Self {
            line: "HTTP/1.1 202 Injected".to_owned(),
            headers: Vec::new(),
            body: Vec::new(),
        };
        head.set_header("content-type", Some("application/json"));
        head.set_header(TRANSFER_ENCODING, Some("chunked"));
        match headers {
            Some(headers) => head.headers.extend(headers),
            None => head.set_header("preference-applied", Some("respond-async")),
        }
        head
    }

    pub(super) fn of_reply(reply: &Reply) -> Self {
        let (status, body) = (reply.status, reply.text());
        let kind = if body.starts_with(['{', '[']) {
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

    /// Returns a response with the status 200.
    pub(super) fn ok(body: &Value) -> Self {
        Self {
            line: "HTTP/1.1 200 Injected".to_owned(),
            headers: vec![("content-type".to_owned(), "application/json".to_owned())],
            body: body.to_string().into_bytes(),
        }
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|header| header.0 == name);
        found.map(|header| header.1.as_str())
    }

    /// Replaces a header. `None` removes it.
    pub(super) fn set_header(&mut self, name: &str, value: Option<&str>) {
        self.headers.retain(|header| header.0 != name);
        if let Some(value) = value {
            self.headers.push((name.to_owned(), value.to_owned()));
        }
    }

    /// Returns the id of the cluster that a request names.
    pub(super) fn cluster(&self) -> Option<&str> {
        self.header(CLUSTER)?.split('/').next()
    }

    /// Replaces the `Evermind-Cluster` header. `-` removes it.
    pub(super) fn set_cluster(&mut self, value: &str) {
        self.set_header(CLUSTER, (value != "-").then_some(value));
    }

    /// Adds the `Evermind-Ancestors` header, unless `ids` is empty.
    pub(super) fn add_ancestors(&mut self, ids: &[String]) {
        if !ids.is_empty() {
            self.headers.push((ANCESTORS.to_owned(), ids.join(",")));
        }
    }

    /// The target of a request, or the status of a response.
    fn second_word(&self) -> &str {
        self.line.split(' ').nth(1).unwrap_or_default()
    }

    pub(super) fn status(&self) -> Option<u16> {
        self.second_word().parse().ok()
    }

    pub(super) fn is_acquire(&self) -> bool {
        self.second_word() == "/lock/acquire"
    }

    pub(super) fn is_stream(&self) -> bool {
        self.header(TRANSFER_ENCODING).is_some()
    }

    /// Returns the body, or null if it is not JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(super) fn set_json(&mut self, body: &Value) {
        self.body = body.to_string().into_bytes();
    }

    /// Returns the elements of the body, or `None` if it is not a JSON array.
    pub(super) fn elements(&self) -> Option<Vec<Value>> {
        serde_json::from_slice(&self.body).ok()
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

    /// Serializes only the body, in the chunked encoding. Like any proxy, it may split the body.
    pub(super) fn chunks(&self) -> Vec<u8> {
        let (first, second) = self.body.split_at(self.body.len() / 2);
        let mut bytes = Vec::new();
        for chunk in [first, second].into_iter().filter(|half| !half.is_empty()) {
            bytes.extend(format!("{:x}\r\n", chunk.len()).bytes());
            bytes.extend(chunk);
            bytes.extend(b"\r\n");
        }
        bytes.extend(b"0\r\n\r\n");
        bytes
    }

    /// Returns the journal entries of a request: one, or one for each operation of a batch. An
    /// operation has the `path` of its single request. A malformed batch keeps its own path.
    pub(super) fn entries(&self, endpoint: usize) -> Vec<Value> {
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
        let prefer = self.header(PREFER);
        let entry = |path: &str, body: &Value, batched: bool, number: Option<(&str, &str)>| {
            let entry = json!({
                "endpoint": endpoint, "target": target, "path": path, "query": query,
                "body": body, "batched": batched, "cluster": self.cluster(),
                "authorization": self.header("authorization"), "prefer": prefer.filter(|_| !self.is_acquire()),
                "traceparent": self.header("traceparent"), "userAgent": self.header("user-agent"),
                "acceptEncoding": self.header("accept-encoding"),
                "heartbeats": self.is_acquire() && prefer == Some("respond-async"),
            });
            with_number(entry, number)
        };
        let of_element = |element: &Value| {
            let (op, path) = BATCH_OPS.iter().find(|(op, _)| element["op"] == *op)?;
            let number = (element["client"].as_str()).zip(element["operation"].as_str());
            let mut entry = entry(path, &element["body"], true, number);
            entry["op"] = json!(op);
            Some(entry)
        };
        let elements = (self.elements()).filter(|all| path == "/v1/batch" && !all.is_empty());
        let batch = elements.and_then(|all| all.iter().map(of_element).collect());
        batch.unwrap_or_else(|| {
            let number = (self.header("evermind-client")).zip(self.header("evermind-operation"));
            vec![entry(path, &self.json(), false, number)]
        })
    }
}

/// Adds the fields that come from the values of `Evermind-Client` and `Evermind-Operation`.
fn with_number(mut entry: Value, number: Option<(&str, &str)>) -> Value {
    if let Some((client, header)) = number {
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

async fn read_line(from: &mut (impl AsyncBufRead + Unpin)) -> Result<String> {
    let mut line = String::new();
    ensure!(from.read_line(&mut line).await? > 0, "closed");
    Ok(line.trim_end().to_owned())
}
