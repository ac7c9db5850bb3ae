//! A client that follows the contract: it fails over to another node when its node fails.

use std::fmt;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::cluster::TestCluster;
use super::history::{Details, History, Op, Record, Reply, acquire, reply};
use super::http::{Answer, Connection, Request};

/// Like the SDK, it retries network errors, 429, 503 and 504 for this long.
const GIVES_UP_AFTER: Duration = Duration::from_secs(30);
/// The pause between two attempts. It is short, because a dead node refuses connections
/// immediately.
const PAUSE: Duration = Duration::from_millis(20);

/// An operation that failed in spite of retries, with the reason.
#[derive(Debug, Clone)]
pub struct Failed(pub String);

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A client of the whole cluster, with one persistent connection.
#[derive(Debug)]
pub struct Caller<'a> {
    addresses: Vec<SocketAddr>,
    at: usize,
    connection: Option<Connection>,
    api_key: String,
    history: &'a History,
    number: u64,
    /// The timeout of one HTTP request. A server must answer within the waiting window plus 10 s.
    pub response_timeout: Duration,
    /// Number of failovers to another node.
    pub moves: u64,
    /// Number of operations that needed more than one retry.
    pub retried_twice: u64,
}

impl<'a> Caller<'a> {
    /// Creates a client that first connects to `node`.
    pub fn new(cluster: &TestCluster, node: u64, history: &'a History) -> Self {
        let at = usize::try_from(node - 1).expect("small");
        Self {
            addresses: cluster.addresses(),
            at,
            connection: None,
            api_key: cluster.api_key.clone(),
            history,
            number: history.new_client(),
            response_timeout: Duration::from_secs(30),
            moves: 0,
            retried_twice: 0,
        }
    }

    /// Switches to `node` for the next request.
    pub fn go_to(&mut self, node: u64) {
        self.connection = None;
        self.at = usize::try_from(node - 1).expect("small");
    }

    /// Acquires a lock. The status of the response is 200 or 423.
    pub fn acquire(&mut self, key: &str, uuid: &str, more: &Value) -> Result<Answer, Failed> {
        let mut body = json!({"key": key, "uuid": uuid});
        for (name, value) in more.as_object().into_iter().flatten() {
            body[name] = value.clone();
        }
        let (answer, _) = self.call("/lock/acquire", &acquire(&body), key, uuid, &body)?;
        match answer.status {
            200 | 423 => Ok(answer),
            _ => Err(Failed(format!("acquire {key} {uuid}: {answer}"))),
        }
    }

    /// Releases a lock. After a retry, 404 and 409 are successes too: the first attempt may have
    /// released it.
    pub fn release(&mut self, key: &str, uuid: &str) -> Result<Answer, Failed> {
        let body = json!({"key": key, "uuid": uuid});
        let (answer, tries) = self.call("/lock/release", &Op::Release, key, uuid, &body)?;
        match answer.status {
            200 => Ok(answer),
            404 | 409 if tries > 1 => Ok(answer),
            _ => Err(Failed(format!(
                "release {key} {uuid} (try {tries}): {answer}"
            ))),
        }
    }

    /// Sends a request until the response is final. Also returns the number of attempts.
    fn call(
        &mut self,
        path: &str,
        op: &Op,
        key: &str,
        uuid: &str,
        body: &Value,
    ) -> Result<(Answer, u32), Failed> {
        let give_up = Instant::now() + GIVES_UP_AFTER;
        let request = Request::json(path, body).bearer(&self.api_key);
        let mut tries = 0;
        loop {
            tries += 1;
            self.retried_twice += u64::from(tries == 3);
            let invoked = Instant::now();
            let node = self.at as u64 + 1;
            let answered = self.once(&request);
            let (reply, log_index) = match &answered {
                Ok(answer) => (reply(op, answer), answer.log_index()),
                Err(_) => (Reply::Unknown, None),
            };
            self.history.record(Record {
                client: self.number,
                node,
                key: key.to_owned(),
                uuid: uuid.to_owned(),
                idempotency: None,
                op: op.clone(),
                invoked: self.history.moment(invoked),
                returned: self.history.moment(Instant::now()),
                reply,
                log_index,
                details: Details::default(),
            });
            let trouble = match answered {
                Ok(answer) if !matches!(answer.status, 429 | 503 | 504) => {
                    return Ok((answer, tries));
                }
                Ok(answer) => answer.to_string(),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= give_up {
                return Err(Failed(format!(
                    "{op:?} {key} {uuid} after {tries} tries: {trouble}"
                )));
            }
            self.move_on();
            thread::sleep(PAUSE);
        }
    }

    fn once(&mut self, request: &Request) -> std::io::Result<Answer> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.addresses[self.at])?,
        };
        let answer = connection.call(request, self.response_timeout)?;
        let closing = answer
            .header("connection")
            .is_some_and(|v| v.eq_ignore_ascii_case("close"));
        if !closing {
            self.connection = Some(connection);
        }
        Ok(answer)
    }

    fn move_on(&mut self) {
        self.connection = None;
        self.at = (self.at + 1) % self.addresses.len();
        self.moves += 1;
    }
}
