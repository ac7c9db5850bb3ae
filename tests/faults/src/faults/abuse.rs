//! Abusive clients: thousands of slow connections, and malformed requests.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::{Op, Reply};
use evermind_harness::cluster::NODES;
use evermind_harness::until;
use evermind_harness::until::until_or;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::context::Context;
use crate::load::operation::Operation;

/// Number of connections kept open, each sending its request one byte at a time.
const SLOW_CONNECTIONS: usize = 5_000;
/// Minimum number that the nodes must have open at once. Each is closed after 5 s and replaced.
const OPEN_AT_ONCE: usize = 3_000;
/// The bound on the p99 latency of normal clients under abuse. A lower latency is only reported,
/// because the clients share the CPU cores with the nodes.
const P99_MAX: Duration = Duration::from_secs(1);
const RSS_GROWTH_MIB_MAX: u64 = 512;

/// Malformed requests. HTTP is answered with a 4xx; for anything else the connection may just be
/// closed.
const MALFORMED: &[&[u8]] = &[
    b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
    b"GET /livez HTTP/0.9\r\n\r\n",
    b"POST /lock/acquire HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n",
    b"POST /lock/acquire HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabc",
    b"TRACE / HTTP/1.1\r\nHost: h\r\n\r\n",
    b"CONNECT example:1 HTTP/1.1\r\nHost: h\r\n\r\n",
    b"GET / HTTP/1.1\r\n\r\n",
    b"\x00\xff\x13\x37\r\n\r\n\r\n",
    b"POST /lock/acquire HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n[[[[[[[[[",
];

/// Invalid peer traffic: a 4 GiB frame, an HTTP request, a TLS hello, a short frame of garbage.
const FORGED: &[&[u8]] = &[
    b"\xff\xff\xff\xff\x00\x00\x00\x00",
    b"GET /v1/cluster HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer evk_0000\r\n\r\n",
    b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
    b"\x04\x00\x00\x00\xde\xad\xbe\xef",
];

const CALM: Duration = Duration::from_secs(3);

/// Baseline and abuse alternate this many times, so that machine noise affects both.
const ROUNDS: usize = 3;

/// Slow connections and malformed requests, at the client and peer ports.
///
/// The p99 latency of normal clients under abuse is reported with the higher of the baselines just
/// before and after it, because the machine may have become busy with other work. The median of the
/// rounds is used, since a real effect shows in every round.
pub(crate) fn abuse(context: &Context<'_>) {
    let cluster = context.cluster;
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).expect("the soft limit can be raised");
    refuse_malformed(context);
    let rss_before = NODES.map(|id| rss_mib(cluster.node(id).pid()));
    let mut rounds = Vec::new();
    let mut before = p99(context, CALM);
    for _ in 0..ROUNDS {
        let abused = under_abuse(context);
        let after = p99(context, CALM);
        let calm = std::mem::replace(&mut before, after).max(after);
        context.note(format!(
            "p99 {} ms, {} ms under abuse",
            calm.as_millis(),
            abused.as_millis()
        ));
        rounds.push((abused, calm));
    }
    rounds.sort();
    let (abused, calm) = rounds[ROUNDS / 2];
    eprintln!(
        "measured: p99 beside abusive clients: {} ms, and {} ms without them",
        abused.as_millis(),
        calm.as_millis()
    );
    context.require(abused < P99_MAX, || {
        format!("median p99 of normal clients rose from {calm:?} to {abused:?}")
    });
    for (id, before) in NODES.into_iter().zip(rss_before) {
        let grown = rss_mib(cluster.node(id).pid()).saturating_sub(before);
        context.require(grown < RSS_GROWTH_MIB_MAX, || {
            format!("node {id} grew by {grown} MiB")
        });
    }
}

fn under_abuse(context: &Context<'_>) -> Duration {
    let cluster = context.cluster;
    let open = || {
        NODES
            .map(|id| open_files(cluster.node(id).pid()))
            .iter()
            .sum::<usize>()
    };
    let open_before = open();
    let (closed, refused) = (AtomicU64::new(0), AtomicU64::new(0));
    let stop = AtomicBool::new(false);
    let p99 = thread::scope(|scope| {
        let _stop = StopAtEnd(&stop);
        for part in 0..4 {
            let (closed, stop) = (&closed, &stop);
            scope.spawn(move || send_slowly(context, part, closed, stop));
        }
        scope.spawn(|| send_malformed(context, &refused, &stop));
        until(
            "the nodes have thousands of slow connections open",
            Duration::from_secs(30),
            || (open() >= open_before + OPEN_AT_ONCE).then_some(()),
        );
        // Normal clients can still connect to every node.
        for id in NODES {
            let serves = until_or(NORMAL_CLIENT_TIMEOUT, || context.serves(id).then_some(()));
            context.require(serves.is_some(), || {
                format!("node {id} serves no normal client under abuse")
            });
        }
        let p99 = p99(context, Duration::from_secs(5));
        // A node closes a connection whose request is not complete within 10 s.
        until(
            "a node closes a slow connection",
            Duration::from_secs(30),
            || (closed.load(Ordering::Relaxed) > 0).then_some(()),
        );
        p99
    });
    for (what, times) in [
        ("slow connections closed by the nodes", closed),
        ("malformed requests refused under load", refused),
    ] {
        context.record_fault();
        context.record_effect(what, times.into_inner());
    }
    p99
}

/// Sends malformed requests to every port of every node until `stop`, and counts the refusals.
fn send_malformed(context: &Context<'_>, refused: &AtomicU64, stop: &AtomicBool) {
    let cluster = context.cluster;
    while !stop.load(Ordering::Relaxed) {
        for id in NODES {
            let http = MALFORMED.iter().map(|bytes| (cluster.node(id).http, bytes));
            let peers = FORGED.iter().map(|bytes| (cluster.peer(id), bytes));
            for (address, bytes) in http.chain(peers) {
                // Under abuse a node may be too busy for another connection: that shows nothing.
                if let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_secs(2)) {
                    let is_refused = is_refused(stream, bytes);
                    refused.fetch_add(u64::from(is_refused), Ordering::Relaxed);
                    context.require(is_refused, || {
                        format!("{address} accepts {}", bytes.escape_ascii())
                    });
                }
                thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

struct StopAtEnd<'a>(&'a AtomicBool);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Keeps a quarter of the slow connections open, and replaces those that a node closes.
fn send_slowly(context: &Context<'_>, part: usize, closed: &AtomicU64, stop: &AtomicBool) {
    let mut connections: Vec<TcpStream> = Vec::new();
    let head = b"POST /lock/acquire HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\n";
    let mut byte = 0;
    while !stop.load(Ordering::Relaxed) {
        for at in connections.len()..SLOW_CONNECTIONS / 4 {
            let node = NODES[(at + part) % NODES.len()];
            let address = context.cluster.node(node).http;
            let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_secs(1)) else {
                break;
            };
            let _ = stream.set_nonblocking(true);
            connections.push(stream);
        }
        byte = (byte + 1) % head.len();
        connections.retain_mut(|stream| {
            let open = stream.write(&head[byte..=byte]).is_ok() && !is_closed(stream);
            closed.fetch_add(u64::from(!open), Ordering::Relaxed);
            open
        });
        thread::sleep(Duration::from_secs(1));
    }
}

/// Returns `true` if the node answered (408 or 400) and closed the connection, or reset it.
fn is_closed(stream: &mut TcpStream) -> bool {
    let read = stream.read(&mut [0; 256]);
    !read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

fn open_files(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

/// Maximum time for a normal client to be served on a new connection.
const NORMAL_CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Without other load, each node answers each malformed request with a 4xx, and a malformed body
/// under a valid key with 400.
fn refuse_malformed(context: &Context<'_>) {
    let cluster = context.cluster;
    let mut answered = 0;
    let with_body = |body: &str| {
        format!(
            "POST /lock/acquire HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {}\r\nContent-Type: \
             application/json\r\nContent-Length: {}\r\n\r\n{body}",
            cluster.api_key,
            body.len()
        )
    };
    for id in NODES {
        let address = cluster.node(id).http;
        for bytes in MALFORMED {
            let status = status_of(address, bytes);
            let is_http = bytes[0].is_ascii_alphabetic();
            let refused = status.map_or(!is_http, |status| (400..500).contains(&status));
            context.require(refused, || {
                format!("node {id} answers {status:?} to {}", bytes.escape_ascii())
            });
            answered += u64::from(refused && status.is_some());
        }
        for body in MALFORMED_BODIES {
            let status = status_of(address, with_body(body).as_bytes());
            context.require(status == Some(400), || {
                format!("node {id} answers {status:?} to the body {body}")
            });
            answered += u64::from(status == Some(400));
        }
    }
    context.record_fault();
    context.record_effect("malformed requests answered with 4xx", answered);
}

/// Refused with 400 under a valid key.
const MALFORMED_BODIES: &[&str] = &[
    "[[[[[[[[[",
    "[]",
    "{}",
    r#"{"key":"k","lease":-1}"#,
    r#"{"key":"k","lease":1000,"key":"l"}"#,
    r#"{"key":"k","lease":1000} {}"#,
    r#"{"key":"","lease":1000}"#,
    r#"{"key":"k","lease":1e400}"#,
];

/// The response status; `None` if the connection is closed or times out.
fn status_of(address: SocketAddr, bytes: &[u8]) -> Option<u16> {
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(2)).ok()?;
    stream
        .set_read_timeout(Some(Duration::from_secs(15)))
        .ok()?;
    stream.write_all(bytes).ok()?;
    let mut head = [0; 12];
    stream.read_exact(&mut head).ok()?;
    let text = std::str::from_utf8(&head).ok()?;
    let (version, status) = text.split_once(' ')?;
    version
        .starts_with("HTTP/1.")
        .then(|| status.parse().ok())?
}

/// Returns `true` if a node answers with a 4xx or 5xx, or closes the connection.
fn is_refused(mut stream: TcpStream, bytes: &[u8]) -> bool {
    let _ = stream.set_read_timeout(Some(Duration::from_secs(15)));
    if stream.write_all(bytes).is_err() {
        return true;
    }
    let mut answer = [0; 16];
    match stream.read(&mut answer) {
        Ok(0) => true,
        // The port for peers may send its greeting first; then it must close.
        Ok(length) if answer[..length].starts_with(b"HTTP/1.") => answer[9] != b'2',
        Ok(_) => matches!(drain(&mut stream), Ok(())),
        Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

fn drain(stream: &mut TcpStream) -> std::io::Result<()> {
    let mut bytes = [0; 4096];
    loop {
        match stream.read(&mut bytes) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

fn p99(context: &Context<'_>, lasts: Duration) -> Duration {
    const NUMBER: u64 = 1_400;
    let mut caller = context.caller(NUMBER, 1);
    let mut took = Vec::new();
    let ends = Instant::now() + lasts;
    while Instant::now() < ends {
        let key = format!("honest-{}", context.load.timeline.now().0);
        let begins = Instant::now();
        let reply = caller.call_until_answered(&Operation::acquire(&key, &key, 2_000, 0));
        took.push(begins.elapsed());
        let granted = matches!(reply, Some(Reply::Granted { .. }));
        context.require(granted, || format!("a normal client got {reply:?}"));
        caller.call_until_answered(&Operation::of(&key, &key, Op::Release));
    }
    took.sort_unstable();
    took[took.len() * 99 / 100]
}

fn rss_mib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kib.unwrap_or_default() / 1024
}
