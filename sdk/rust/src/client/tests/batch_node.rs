//! A node that accepts batches, and whose replies a test computes.

use serde_json::json;

use super::*;

const EXTENDED: &str = r#"{"extended":true,"expiresIn":7000,"message":null,"fencingToken":42}"#;

impl Seen {
    pub(super) fn is_batch(&self) -> bool {
        self.line.starts_with("POST /v1/batch ")
    }

    /// Returns the operations of a batch, or a single request in the same form.
    pub(super) fn operations(&self) -> Vec<Value> {
        if let Some(operations) = self.body.as_array() {
            return operations.clone();
        }
        let op = self.line.split([' ', '/']).nth_back(2).unwrap();
        vec![json!({
            "op": op.replace("keepalive", "keepAlive"),
            "body": self.body,
            "client": self.header("evermind-client"),
            "operation": self.header("evermind-operation"),
        })]
    }

    /// Returns the response in which each operation has the status and body from `decide`.
    pub(super) fn answer(&self, decide: impl Fn(&Value) -> (u16, String)) -> (u16, String) {
        let mut results: Vec<_> = self.operations().iter().map(decide).collect();
        if !self.is_batch() {
            return results.remove(0);
        }
        let json = |(status, body): &_| format!(r#"{{"status":{status},"body":{body}}}"#);
        let results: Vec<_> = results.iter().map(json).collect();
        (200, format!("[{}]", results.join(",")))
    }
}

/// Lets an operation succeed. The fencing token of a grant is its key, if the key is a number.
pub(super) fn succeed(operation: &Value) -> (u16, String) {
    let key = operation["body"]["key"].as_str();
    let token = key.and_then(|key| key.parse().ok()).unwrap_or(42_u64);
    let body = match operation["op"].as_str().unwrap() {
        "acquire" => GRANTED.replace(":42,", &format!(":{token},")),
        "extend" => EXTENDED.to_owned(),
        "release" => RELEASED.to_owned(),
        _ => r#"{"id":"evs_1","expiresIn":1000}"#.to_owned(),
    };
    (200, body)
}

/// Returns the client id and the sequence number of an operation.
pub(super) fn number(operation: &Value) -> (String, u64) {
    let header = operation["operation"].as_str().unwrap();
    let sequence = header.split('/').next().unwrap().parse().unwrap();
    (operation["client"].as_str().unwrap().to_owned(), sequence)
}

impl Node {
    /// Starts a node that answers each request with the status and body from `respond`.
    pub(super) async fn computing<F>(respond: impl Fn(Seen) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = (u16, String)> + Send,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            seen: Arc::default(),
            connections: Arc::default(),
        };
        let (log, respond) = (Arc::clone(&node.seen), Arc::new(respond));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (log, respond) = (Arc::clone(&log), Arc::clone(&respond));
                tokio::spawn(async move {
                    let mut stream = BufReader::new(stream);
                    while let Some(seen) = read(&mut stream).await {
                        log.lock().unwrap().push(seen.clone());
                        let (status, body) = respond(seen).await;
                        let length = body.len();
                        let response = format!(
                            "HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}"
                        );
                        let _ = stream.write_all(response.as_bytes()).await;
                    }
                });
            }
        });
        node
    }

    pub(super) fn operations(&self) -> Vec<Value> {
        self.seen().iter().flat_map(Seen::operations).collect()
    }
}

/// Waits for a condition, for up to a minute.
pub(super) async fn until(is_met: impl Fn() -> bool) {
    let met = async {
        while !is_met() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), met)
        .await
        .unwrap();
}
