//! A server on a free loopback port, and a client that writes raw bytes.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use evermind_api::{Access, AdminTokens, App, AuditFile, Gateway, Limits, MetricsAccess, serve};
use evermind_lock::outcome::{Outcome, Refusal};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::fake::{Answer, Fake};
use super::script::{API_KEY, LICENCE_KEY};
use crate::documented;

/// The smallest acquire, 11 bytes.
pub(crate) const BODY: &str = r#"{"key":"k"}"#;

/// The valid admin token.
pub(crate) const ADMIN_TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// The timeout for every wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(10);

fn admin_tokens() -> Option<AdminTokens> {
    AdminTokens::parse(ADMIN_TOKEN).ok()
}

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) fake: Fake,
    pub(crate) gateway: Gateway<Fake>,
    app: App,
    shutdown: Option<oneshot::Sender<()>>,
    serving: JoinHandle<()>,
}

impl Server {
    pub(crate) async fn start(answer: Answer) -> Self {
        Self::with(answer, Limits::default()).await
    }

    /// Creates an API key of the tenant `acme` that may also force. Returns its secret.
    pub(crate) async fn acme_key(&self, prefix: Option<&str>) -> String {
        let permissions = ["acquire", "read", "force"];
        self.key_with(json!({ "prefix": prefix, "permissions": permissions }))
            .await
    }

    /// Creates an API key of the tenant `acme` with these terms. Returns its secret.
    pub(crate) async fn key_with(&self, mut terms: Value) -> String {
        terms["licenceKey"] = json!(LICENCE_KEY);
        let reply = self.post("/api-key", terms.to_string()).await;
        reply.json()["apiKey"]
            .as_str()
            .expect(&reply.body)
            .to_owned()
    }

    /// Sends an acquire, an extend or a release with the API key `bearer`.
    pub(crate) async fn lock(&self, operation: &str, bearer: &str, body: Value) -> Reply {
        self.call(
            "POST",
            &format!("/lock/{operation}"),
            bearer,
            Some(&body.to_string()),
        )
        .await
    }

    pub(crate) async fn with(answer: Answer, limits: Limits) -> Self {
        Self::open_to(&[], answer, limits).await
    }

    pub(crate) async fn with_slots(answer: Answer, connections_max: usize) -> Self {
        let limits = Limits {
            connections_max,
            ..Limits::default()
        };
        Self::with(answer, limits).await
    }

    /// Starts a server that allows these origins.
    pub(crate) async fn open_to(origins: &[&str], answer: Answer, limits: Limits) -> Self {
        let origins = origins.iter().map(|text| text.parse().unwrap()).collect();
        let access = Access {
            origins,
            ..Access::default()
        };
        Self::accessed_by(access, answer, limits).await
    }

    pub(crate) async fn audited_by(file: Arc<dyn AuditFile>, answer: Answer) -> Self {
        let access = Access {
            audit_file: Some(file),
            ..Access::default()
        };
        Self::accessed_by(access, answer, Limits::default()).await
    }

    pub(crate) async fn accessed_by(access: Access, answer: Answer, limits: Limits) -> Self {
        let fake = Fake::new(answer);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // Small, so that a client that does not read blocks the server soon.
        rustix::net::sockopt::set_socket_send_buffer_size(&listener, 4 * 1024).unwrap();
        let address = listener.local_addr().unwrap();
        let (shutdown, shutdown_signal) = oneshot::channel();
        let (app, gateway) = App::with_gateway(fake.clone(), limits, access);
        app.reload(admin_tokens(), MetricsAccess::Off, None);
        let serving = tokio::spawn(serve(listener, app.clone(), async move {
            let _ = shutdown_signal.await;
        }));
        Self {
            address,
            fake,
            gateway,
            app,
            shutdown: Some(shutdown),
            serving,
        }
    }

    pub(crate) fn with_metrics(self, metrics: MetricsAccess) -> Self {
        self.app.reload(admin_tokens(), metrics, None);
        self
    }

    pub(crate) fn monitor_jobs(&self, prefix: &str) {
        let prefixes = vec![prefix.parse().unwrap()];
        self.fake.history.monitor(&prefixes);
        self.app.monitor_jobs(prefixes);
    }

    /// Limits each licence to `per_second` requests. 0 means no limit.
    pub(crate) fn with_rate_limit(self, per_second: u32) -> Self {
        let rate = NonZeroU32::new(per_second);
        self.app.reload(admin_tokens(), MetricsAccess::Off, rate);
        self
    }

    pub(crate) fn begin_shutdown(&mut self) {
        let _ = self.shutdown.take().unwrap().send(());
    }

    /// Waits until `serve` returns.
    pub(crate) async fn ended(self) {
        within(self.serving).await.unwrap();
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Connects, and writes the bytes.
    pub(crate) async fn send(&self, bytes: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = self.connect().await;
        stream.write_all(bytes.as_ref()).await.unwrap();
        stream
    }

    /// Sends an acquire, and returns when the node has received it.
    pub(crate) async fn begin_acquire(&self) -> TcpStream {
        let before = self.fake.ends().begun;
        let acquire = post("/lock/acquire", &right_headers(), BODY);
        let stream = self.send(acquire).await;
        self.fake.until(|ends| ends.begun == before + 1).await;
        stream
    }

    /// Opens a connection without credentials that is idle after one response.
    pub(crate) async fn idle(&self) -> TcpStream {
        let mut stream = self.send("GET /livez HTTP/1.1\r\nhost: t\r\n\r\n").await;
        assert_eq!(read_one(&mut stream).await.status, 200);
        stream
    }

    /// Connects with a small receive buffer.
    pub(crate) async fn connect_with_small_buffer(&self) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4 * 1024).unwrap();
        socket.connect(self.address).await.unwrap()
    }

    /// Writes the bytes, and reads until the server closes.
    pub(crate) async fn raw(&self, bytes: impl AsRef<[u8]>) -> Vec<u8> {
        let mut stream = self.connect().await;
        // The server may close before it has read everything.
        let _ = stream.write_all(bytes.as_ref()).await;
        read_to_close(&mut stream).await
    }

    pub(crate) async fn post(&self, path: &str, body: impl AsRef<[u8]>) -> Reply {
        self.post_with(path, &right_headers(), body).await
    }

    pub(crate) async fn post_with(
        &self,
        path: &str,
        headers: &[String],
        body: impl AsRef<[u8]>,
    ) -> Reply {
        let reply = Reply::parse(&self.raw(post(path, headers, body)).await);
        documented::check("POST", path, &reply);
        reply
    }

    /// Sends a request with `Connection: close`.
    pub(crate) async fn call(
        &self,
        method: &str,
        path: &str,
        bearer: &str,
        body: Option<&str>,
    ) -> Reply {
        let (media, body) = match body {
            Some(body) => ("content-type: application/json\r\n", body),
            None => ("", ""),
        };
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\nauthorization: Bearer {bearer}\r\n{media}content-length: {length}\r\n\r\n{body}"
        );
        let reply = Reply::parse(&self.raw(request).await);
        documented::check(method, path, &reply);
        reply
    }

    pub(crate) async fn admin(&self, method: &str, path: &str, body: Option<&str>) -> Reply {
        self.call(method, path, ADMIN_TOKEN, body).await
    }

    /// Sends a request without credentials.
    pub(crate) async fn anonymous(&self, method: &str, path: &str) -> Reply {
        let head = format!("{method} {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n");
        Reply::parse(&self.raw(head).await)
    }

    pub(crate) async fn get(&self, path: &str) -> Reply {
        let head = format!(
            "GET {path} HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {API_KEY}\r\nconnection: close\r\n\r\n"
        );
        let reply = Reply::parse(&self.raw(head).await);
        documented::check("GET", path, &reply);
        reply
    }
}

pub(crate) fn refuse(refusal: Refusal) -> Answer {
    Answer::Outcome(Outcome::Refused(refusal))
}

/// Returns limits with timeouts short enough for a test.
pub(crate) fn short() -> Limits {
    Limits {
        head_timeout: Duration::from_millis(500),
        body_timeout: Duration::from_millis(500),
        idle_timeout: Duration::from_secs(1),
        write_timeout: Duration::from_millis(500),
        ..Limits::default()
    }
}

/// The head of an acquire, with additional lines.
pub(crate) fn head(lines: &str) -> String {
    format!(
        "POST /lock/acquire HTTP/1.1\r\nauthorization: Bearer {API_KEY}\r\ncontent-type: application/json\r\n{lines}\r\n\r\n"
    )
}

/// An acquire that keeps its connection open.
pub(crate) fn acquire() -> String {
    head("host: t\r\ncontent-length: 11") + BODY
}

pub(crate) fn right_headers() -> Vec<String> {
    vec![
        format!("authorization: Bearer {API_KEY}"),
        "content-type: application/json".into(),
    ]
}

/// A request with `Connection: close`.
pub(crate) fn post(path: &str, headers: &[String], body: impl AsRef<[u8]>) -> Vec<u8> {
    let body = body.as_ref();
    let lines = headers
        .iter()
        .map(|line| format!("{line}\r\n"))
        .collect::<Vec<_>>()
        .concat();
    let mut bytes = format!(
        "POST {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\n{lines}content-length: {}\r\n\r\n",
        body.len()
    )
    .into_bytes();
    bytes.extend_from_slice(body);
    bytes
}

/// Reads until the connection is closed or reset.
pub(crate) async fn read_to_close(stream: &mut TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = within(stream.read_to_end(&mut bytes)).await;
    bytes
}

/// Reads one response from a connection that stays open.
pub(crate) async fn read_one(stream: &mut TcpStream) -> Reply {
    let mut bytes = Vec::new();
    loop {
        if let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            let reply = Reply::parse(&bytes);
            let length: usize = reply.header("content-length").unwrap().parse().unwrap();
            if bytes.len() >= end + 4 + length {
                return reply;
            }
        }
        assert_ne!(
            within(stream.read_buf(&mut bytes)).await.unwrap(),
            0,
            "closed before the answer"
        );
    }
}

pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future)
        .await
        .expect("nothing happened for 10 s")
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
    /// The error code in the body; empty if there is none.
    pub(crate) code: String,
}

impl Reply {
    pub(crate) fn parse(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let (head, body) = text
            .split_once("\r\n\r\n")
            .unwrap_or_else(|| panic!("no answer: {text:?}"));
        let mut lines = head.split("\r\n");
        let status = lines
            .next()
            .unwrap()
            .split(' ')
            .nth(1)
            .unwrap()
            .parse()
            .unwrap();
        let headers = lines.map(|line| {
            let (name, value) = line.split_once(": ").unwrap();
            (name.to_ascii_lowercase(), value.to_owned())
        });
        let json = serde_json::from_str::<Value>(body).unwrap_or_default();
        let reply = Self {
            status,
            headers: headers.collect(),
            body: body.to_owned(),
            code: json["code"].as_str().unwrap_or_default().to_owned(),
        };
        assert!(reply.header("content-encoding").is_some() || str::from_utf8(bytes).is_ok());
        reply
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }

    /// Returns the status and the error code.
    pub(crate) fn error(&self) -> (u16, &str) {
        (self.status, self.code.as_str())
    }

    pub(crate) fn message(&self) -> String {
        self.json()["message"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }
}
