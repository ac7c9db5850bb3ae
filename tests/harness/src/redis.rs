//! A blocking client of the Redis protocol that can also send malformed input.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::http::{self, invalid};

/// Longer than any reply takes.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The name by which a Sentinel knows the cluster.
pub const MASTER_NAME: &str = "evermind";

/// A reply in RESP2.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// A status or a bulk string. Invalid UTF-8 is replaced.
    Text(String),
    Error(String),
    Integer(i64),
    Null,
    Array(Vec<Reply>),
}

impl Reply {
    pub fn text(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    pub fn ok() -> Self {
        Self::text("OK")
    }

    /// The first word of an error, such as `TRYAGAIN`; `None` for other replies.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Error(message) => message.split(' ').next(),
            _ => None,
        }
    }

    /// The address in a reply to `SENTINEL get-master-addr-by-name`.
    pub fn address(&self) -> Option<SocketAddr> {
        let Self::Array(items) = self else {
            return None;
        };
        let [Self::Text(host), Self::Text(port)] = items.as_slice() else {
            return None;
        };
        Some(SocketAddr::new(host.parse().ok()?, port.parse().ok()?))
    }
}

/// Encodes a command.
pub fn encode(words: &[&str]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
    }
    bytes
}

/// One connection. It uses TLS if the address was passed to [`crate::tls::trust`].
#[derive(Debug)]
pub struct Connection {
    socket: http::Connection,
    within: Duration,
}

impl Connection {
    /// Connects without a password. Each reply must arrive `within` this time.
    pub fn open(address: SocketAddr, within: Duration) -> io::Result<Self> {
        let socket = http::Connection::open(address)?;
        Ok(Self { socket, within })
    }

    /// Connects, and sends `api_key` as the password. Fails if the node refuses.
    pub fn log_in(address: SocketAddr, api_key: &str, within: Duration) -> io::Result<Self> {
        let mut connection = Self::open(address, within)?;
        match connection.try_call(&["AUTH", api_key])? {
            reply if reply == Reply::ok() => Ok(connection),
            reply => Err(io::Error::new(
                ErrorKind::ConnectionRefused,
                format!("AUTH: {reply:?}"),
            )),
        }
    }

    /// Sends raw bytes.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.send(bytes)
    }

    /// Receives the next reply or message.
    pub fn receive(&mut self) -> io::Result<Reply> {
        self.receive_by(Instant::now() + self.within)
    }

    /// Sends a command, and waits for its reply.
    pub fn try_call(&mut self, words: &[&str]) -> io::Result<Reply> {
        self.send(&encode(words))?;
        self.receive()
    }

    /// Sends the words of `line` as a command. Panics if there is no reply.
    #[track_caller]
    pub fn call(&mut self, line: &str) -> Reply {
        let words: Vec<_> = line.split(' ').collect();
        match self.try_call(&words) {
            Ok(reply) => reply,
            Err(error) => panic!("no reply to {line}: {error}"),
        }
    }

    /// Runs a script. `keys` and `args` are space-separated. Panics if there is no reply.
    #[track_caller]
    pub fn eval(&mut self, source: &str, keys: &str, args: &str) -> Reply {
        let count = keys.split_whitespace().count().to_string();
        let mut words = vec!["EVAL", source, &count];
        words.extend(keys.split_whitespace().chain(args.split_whitespace()));
        match self.try_call(&words) {
            Ok(reply) => reply,
            Err(error) => panic!("no reply to {source}: {error}"),
        }
    }

    /// Queues `lines` in a transaction, and returns the reply to `EXEC`.
    #[track_caller]
    pub fn exec(&mut self, lines: &[&str]) -> Reply {
        assert_eq!(self.call("MULTI"), Reply::ok());
        for line in lines {
            self.call(line);
        }
        self.call("EXEC")
    }

    /// Returns `true` if the server closes the connection in time without sending more.
    pub fn is_over(&mut self) -> bool {
        self.socket.is_over_by(Instant::now() + self.within)
    }

    fn receive_by(&mut self, deadline: Instant) -> io::Result<Reply> {
        let line = self.socket.receive_line(deadline)?;
        let malformed = || invalid(format!("not a reply: {line:?}"));
        let (marker, rest) = line.split_at_checked(1).ok_or_else(malformed)?;
        let length = || rest.parse::<usize>().map_err(|_| malformed());
        Ok(match marker {
            "+" => Reply::text(rest),
            "-" => Reply::Error(rest.to_owned()),
            ":" => Reply::Integer(rest.parse().map_err(|_| malformed())?),
            "$" | "*" if rest == "-1" => Reply::Null,
            "$" => {
                let bytes = self.socket.receive_bytes(length()? + 2, deadline)?;
                let text = bytes.strip_suffix(b"\r\n").ok_or_else(malformed)?;
                Reply::text(&String::from_utf8_lossy(text))
            }
            "*" => {
                let items = (0..length()?).map(|_| self.receive_by(deadline));
                Reply::Array(items.collect::<io::Result<_>>()?)
            }
            _ => return Err(malformed()),
        })
    }
}

/// Asserts that `reply` is an error with this code, whose message contains `text`.
#[track_caller]
pub fn assert_error(reply: &Reply, code: &str, text: &str) {
    let has_text = matches!(reply, Reply::Error(message) if message.contains(text));
    assert!(reply.code() == Some(code) && has_text, "{reply:?}");
}
