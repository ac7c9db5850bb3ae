//! A client of one node, for tests that choose the node.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use super::http::{Answer, Connection, Request};

/// Longer than any response takes: a server must answer within the waiting window plus 10 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A client of one node. Opens a new connection for every request.
#[derive(Debug, Clone)]
pub struct Client {
    pub address: SocketAddr,
    pub api_key: String,
}

impl Client {
    /// Sends a request unchanged.
    pub fn try_send(&self, request: &Request) -> io::Result<Answer> {
        Connection::open(self.address)?.call(request, RESPONSE_TIMEOUT)
    }

    /// Sends a request unchanged. Panics if there is no response.
    #[track_caller]
    pub fn send(&self, request: &Request) -> Answer {
        match self.try_send(request) {
            Ok(answer) => answer,
            Err(e) => panic!("no answer from {} to {request:?}: {e}", self.address),
        }
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: &Value) -> Answer {
        self.send(&self.request(path, body))
    }

    /// Builds the authenticated JSON request that [`Client::post`] sends.
    pub fn request(&self, path: &str, body: &Value) -> Request {
        Request::json(path, body).bearer(&self.api_key)
    }

    #[track_caller]
    pub fn post_once(&self, path: &str, idempotency_key: &str, body: &Value) -> Answer {
        self.send(
            &self
                .request(path, body)
                .with("Idempotency-Key", idempotency_key),
        )
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Answer {
        self.send(&Request::get(path).bearer(&self.api_key))
    }

    #[track_caller]
    pub fn acquire(&self, body: &Value) -> Answer {
        self.post("/lock/acquire", body)
    }

    /// Acquires a free lock, or panics.
    #[track_caller]
    pub fn take(&self, key: &str, uuid: &str, lease_ms: u64) -> Answer {
        let body = json!({"key": key, "uuid": uuid, "lease": lease_ms, "retryAttempts": 0});
        let answer = self.acquire(&body);
        assert_eq!(answer.status, 200, "taking {key}: {answer}");
        assert_eq!(answer.json()["acquired"], true, "taking {key}: {answer}");
        answer
    }

    #[track_caller]
    pub fn extend(&self, key: &str, uuid: &str, extend_by_ms: u64) -> Answer {
        self.post(
            "/lock/extend",
            &json!({"key": key, "uuid": uuid, "extendBy": extend_by_ms}),
        )
    }

    #[track_caller]
    pub fn release(&self, key: &str, uuid: &str) -> Answer {
        self.post("/lock/release", &json!({"key": key, "uuid": uuid}))
    }

    /// Makes the log grow by about 50 kB with one request, whose locks expire at once. Returns
    /// `false` unless the first lock is granted.
    pub fn grow_log(&self) -> bool {
        self.take_many(500)
    }

    /// Works like [`Self::grow_log`], with locks that have this lease.
    pub fn take_many(&self, lease_ms: u64) -> bool {
        let acquire = |_| {
            let key = uuid::Uuid::now_v7().to_string();
            let metadata = json!({ "filler": "x".repeat(950) });
            json!({ "op": "acquire", "body": { "key": key, "lease": lease_ms, "metadata": metadata } })
        };
        let batch = self.request("/v1/batch", &(0..50).map(acquire).collect());
        let is_granted = |answer: Answer| answer.status == 200 && answer.json()[0]["status"] == 200;
        self.try_send(&batch).is_ok_and(is_granted)
    }

    /// The number of waiters for a held lock, or `None` if the lock is free.
    #[track_caller]
    pub fn waiting(&self, key: &str) -> Option<u64> {
        let answer = self.get(&format!("/v1/locks/{key}"));
        (answer.status == 200).then(|| answer.number("waiting"))
    }

    /// Waits until everything that this node has received is proposed and applied, by acquiring and
    /// releasing new locks through it.
    #[track_caller]
    pub fn settle(&self) {
        for round in 0..5 {
            let name = uuid::Uuid::now_v7().to_string();
            let key = format!("settle-{name}-{round}");
            self.take(&key, &name, 10_000);
            let answer = self.release(&key, &name);
            assert_eq!(answer.status, 200, "settling: {answer}");
        }
    }
}
