//! A blocking HTTP/1.1 client that can also send malformed requests.

use std::fmt::Write as _;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustls::{ClientConnection, Stream};
use serde_json::Value;
use socket2::{Domain, Socket, Type};

use crate::tls;

/// An HTTP response, with its timing.
#[derive(Debug, Clone)]
pub struct Answer {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// Time just before the first byte of the request was sent.
    pub invoked: Instant,
    /// Time just after the last byte of the response was read.
    pub returned: Instant,
}

impl Answer {
    /// A header by its case-insensitive name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(n, _)| n.eq_ignore_ascii_case(name))
            .map(|(_, v)| v.as_str())
    }

    /// The body as JSON, or `Null` if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    /// The index of the log entry that produced this response.
    pub fn log_index(&self) -> Option<u64> {
        self.header("evermind-log-index")
            .and_then(|v| v.parse().ok())
    }

    /// The integer `field` of the JSON body. Panics if it is missing.
    #[track_caller]
    pub fn number(&self, field: &str) -> u64 {
        self.json()[field]
            .as_u64()
            .unwrap_or_else(|| panic!("no number `{field}` in {self}"))
    }

    /// The string `field` of the JSON body. Panics if it is missing.
    #[track_caller]
    pub fn text(&self, field: &str) -> String {
        let body = self.json();
        let text = body[field].as_str();
        text.unwrap_or_else(|| panic!("no string `{field}` in {self}"))
            .to_owned()
    }

    /// The error code, or an empty string.
    pub fn code(&self) -> String {
        self.json()["code"].as_str().unwrap_or_default().to_owned()
    }

    pub fn token(&self) -> u64 {
        self.number("fencingToken")
    }
}

impl std::fmt::Display for Answer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} {:?} {}",
            self.status,
            self.headers,
            String::from_utf8_lossy(&self.body)
        )
    }
}

/// A request with correct framing.
#[derive(Debug, Clone)]
pub struct Request {
    method: &'static str,
    path: String,
    headers: Vec<(String, String)>,
    body: Option<Vec<u8>>,
}

impl Request {
    pub fn new(method: &'static str, path: impl Into<String>) -> Self {
        Self {
            method,
            path: path.into(),
            headers: Vec::new(),
            body: None,
        }
    }

    pub fn get(path: impl Into<String>) -> Self {
        Self::new("GET", path)
    }

    /// A POST without a `Content-Type`.
    pub fn post(path: impl Into<String>, body: impl Into<Vec<u8>>) -> Self {
        Self {
            body: Some(body.into()),
            ..Self::new("POST", path)
        }
    }

    /// A POST with a JSON body.
    pub fn json(path: impl Into<String>, body: &Value) -> Self {
        Self::post(path, body.to_string()).with("Content-Type", "application/json")
    }

    /// A request with a JSON body and the given method.
    pub fn json_by(method: &'static str, path: impl Into<String>, body: &Value) -> Self {
        Self {
            method,
            ..Self::json(path, body)
        }
    }

    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    #[must_use]
    pub fn bearer(self, api_key: &str) -> Self {
        self.with("Authorization", format!("Bearer {api_key}"))
    }

    pub fn bytes(&self) -> Vec<u8> {
        let mut head = format!(
            "{} {} HTTP/1.1\r\nHost: localhost\r\n",
            self.method, self.path
        );
        for (name, value) in &self.headers {
            let _ = write!(head, "{name}: {value}\r\n");
        }
        if let Some(body) = &self.body {
            let _ = write!(head, "Content-Length: {}\r\n", body.len());
        }
        head.push_str("\r\n");
        let mut bytes = head.into_bytes();
        bytes.extend_from_slice(self.body.as_deref().unwrap_or_default());
        bytes
    }
}

/// One TCP connection to a server. It uses TLS if the address was passed to [`tls::trust`].
#[derive(Debug)]
pub struct Connection {
    pub(crate) stream: TcpStream,
    tls: Option<Box<ClientConnection>>,
    /// Bytes that were read from the socket, but are not part of a response yet.
    unread: Vec<u8>,
    invoked: Instant,
}

/// Connecting over loopback is immediate, unless the listening process is suspended.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A process that reads nothing for this long is suspended.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

impl Connection {
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        Self::over(
            TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?,
            address,
        )
    }

    /// Connects from the local address `source`.
    pub fn open_from(source: IpAddr, address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.bind(&SocketAddr::new(source, 0).into())?;
        socket.connect_timeout(&address.into(), CONNECT_TIMEOUT)?;
        Self::over(socket.into(), address)
    }

    fn over(mut stream: TcpStream, address: SocketAddr) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
        Ok(Self {
            tls: tls::handshake(address, &mut stream)?,
            stream,
            unread: Vec::new(),
            invoked: Instant::now(),
        })
    }

    /// Sends raw bytes.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.invoked = Instant::now();
        let Some(tls) = self.tls.as_deref_mut() else {
            return self.stream.write_all(bytes);
        };
        let mut stream = Stream::new(tls, &mut self.stream);
        stream.write_all(bytes)?;
        stream.flush()
    }

    /// Receives the next final response. Interim ones, such as 100 Continue, are skipped.
    pub fn receive(&mut self, deadline: Instant) -> io::Result<Answer> {
        let head = self.receive_head(deadline)?;
        self.receive_rest(head, deadline)
    }

    /// Receives the body that follows `head`, and returns the whole response.
    pub fn receive_rest(&mut self, head: Answer, deadline: Instant) -> io::Result<Answer> {
        Ok(Answer {
            body: self.receive_body(&head, deadline)?,
            returned: Instant::now(),
            ..head
        })
    }

    /// Receives the next final response without its body.
    pub fn receive_head(&mut self, deadline: Instant) -> io::Result<Answer> {
        loop {
            let answer = self.receive_any_head(deadline)?;
            if answer.status >= 200 {
                return Ok(answer);
            }
        }
    }

    /// Sends a request and waits for its response.
    pub fn call(&mut self, request: &Request, within: Duration) -> io::Result<Answer> {
        let deadline = Instant::now() + within;
        self.send(&request.bytes())?;
        self.receive(deadline)
    }

    /// Returns `true` if the server closes the connection by the deadline. Ignores any data.
    pub fn closes_by(&mut self, deadline: Instant) -> bool {
        loop {
            match self.fill(deadline) {
                Ok(0) => return true,
                Ok(_) => {}
                Err(e) if is_timeout(&e) => return false,
                Err(_) => return true,
            }
        }
    }

    /// Returns `true` if the server closes the connection by the deadline without sending more.
    pub fn is_over_by(&mut self, deadline: Instant) -> bool {
        self.closes_by(deadline) && self.unread.is_empty()
    }

    fn receive_any_head(&mut self, deadline: Instant) -> io::Result<Answer> {
        let head_bytes = loop {
            if let Some(end) = find(&self.unread, b"\r\n\r\n") {
                break self.take(end + 4);
            }
            self.fill_some(deadline)?;
        };
        let head = String::from_utf8_lossy(&head_bytes).into_owned();
        let mut lines = head.split("\r\n");
        let status_line = lines.next().unwrap_or_default();
        let status = status_line
            .strip_prefix("HTTP/1.")
            .and_then(|rest| rest.get(2..5)?.parse().ok())
            .ok_or_else(|| invalid(format!("not a status line: {status_line:?}")))?;
        let headers: Vec<(String, String)> = lines
            .filter_map(|line| line.split_once(':'))
            .map(|(name, value)| (name.to_owned(), value.trim().to_owned()))
            .collect();
        Ok(Answer {
            status,
            headers,
            body: Vec::new(),
            invoked: self.invoked,
            returned: Instant::now(),
        })
    }

    fn receive_body(&mut self, answer: &Answer, deadline: Instant) -> io::Result<Vec<u8>> {
        if answer.status == 204 || answer.status == 304 {
            return Ok(Vec::new());
        }
        if let Some(length) = answer.header("content-length") {
            let length = length
                .parse()
                .map_err(|_| invalid(format!("length {length:?}")))?;
            return self.receive_bytes(length, deadline);
        }
        if answer
            .header("transfer-encoding")
            .is_some_and(|v| v.eq_ignore_ascii_case("chunked"))
        {
            return self.receive_chunks(deadline);
        }
        while self.fill(deadline)? > 0 {}
        Ok(std::mem::take(&mut self.unread))
    }

    fn receive_chunks(&mut self, deadline: Instant) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let line = self.receive_line(deadline)?;
            let length = usize::from_str_radix(line.trim(), 16)
                .map_err(|_| invalid(format!("chunk length {line:?}")))?;
            body.extend(self.receive_bytes(length, deadline)?);
            self.receive_bytes(2, deadline)?;
            if length == 0 {
                return Ok(body);
            }
        }
    }

    /// Receives a line, and returns it without its CRLF.
    pub(crate) fn receive_line(&mut self, deadline: Instant) -> io::Result<String> {
        loop {
            if let Some(end) = find(&self.unread, b"\r\n") {
                return Ok(String::from_utf8_lossy(&self.take(end + 2)[..end]).into_owned());
            }
            self.fill_some(deadline)?;
        }
    }

    pub(crate) fn receive_bytes(
        &mut self,
        length: usize,
        deadline: Instant,
    ) -> io::Result<Vec<u8>> {
        while self.unread.len() < length {
            self.fill_some(deadline)?;
        }
        Ok(self.take(length))
    }

    fn take(&mut self, length: usize) -> Vec<u8> {
        let rest = self.unread.split_off(length);
        std::mem::replace(&mut self.unread, rest)
    }

    fn fill_some(&mut self, deadline: Instant) -> io::Result<()> {
        match self.fill(deadline)? {
            0 => Err(io::Error::new(
                ErrorKind::UnexpectedEof,
                "closed before the end of the response",
            )),
            _ => Ok(()),
        }
    }

    fn fill(&mut self, deadline: Instant) -> io::Result<usize> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        self.stream.set_read_timeout(Some(left))?;
        let mut chunk = [0; 8192];
        let read = match self.tls.as_deref_mut() {
            Some(tls) => Stream::new(tls, &mut self.stream).read(&mut chunk),
            None => self.stream.read(&mut chunk),
        };
        let length = match read {
            // A killed server sends no TLS `close_notify`.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => 0,
            // A read with a timeout fails when its process is stopped and continued: see signal(7).
            Err(error) if error.kind() == ErrorKind::Interrupted => return self.fill(deadline),
            length => length?,
        };
        self.unread.extend_from_slice(&chunk[..length]);
        Ok(length)
    }
}

/// Returns `true` if the error is a timeout rather than a broken connection.
pub fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock)
}

fn find(bytes: &[u8], needle: &[u8]) -> Option<usize> {
    bytes
        .windows(needle.len())
        .position(|window| window == needle)
}

pub(crate) fn invalid(message: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}
