//! No input stops a node or grows its memory, and the limits of the HTTP listener apply.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::http::{self, Request, is_timeout};
use crate::harness::process::{EVERMIND, evermind, stripped};
use crate::harness::redis::{Connection, REPLY_TIMEOUT, Reply, assert_error, encode};

const FEW_FILES: u64 = 1;
const RATE_LIMITED: u64 = 2;
const ATTACKED: u64 = 3;

const OPEN_FILES_MAX: u64 = 1_024;
const MIB: usize = 1 << 20;
/// Far more than the buffers of a socket take.
const ENDLESS_BYTES: usize = 128 * MIB;
const GROWTH_KIB_MAX: u64 = 16 * 1_024;

#[test]
fn input_requests_and_connections_are_bounded() {
    let cluster = &TestCluster::prepare().with_redis();
    let mut few_files = stripped(Command::new("sh"));
    let script = format!("ulimit -n {OPEN_FILES_MAX} && exec \"$0\" \"$@\"");
    few_files.args(["-c", &script]).arg(&*EVERMIND);
    cluster.node(FEW_FILES).start_as(few_files);
    let mut rate_limited = evermind();
    rate_limited.env("EVERMIND_RATE_LIMIT", "5/s");
    cluster.node(RATE_LIMITED).start_as(rate_limited);
    cluster.node(ATTACKED).start();
    cluster.bootstrap();

    let mut honest = cluster.redis(ATTACKED);
    assert_eq!(honest.call("SET kept v NX PX 600000"), Reply::ok());
    let before_kib = cluster.node(ATTACKED).rss_kib();
    malformed_input_closes_the_connection(cluster);
    let _open = endless_input_is_not_read(cluster);
    let after_kib = cluster.node(ATTACKED).rss_kib();
    assert!(
        after_kib < before_kib + GROWTH_KIB_MAX,
        "{before_kib} KiB grew to {after_kib} KiB"
    );
    assert_eq!(honest.call("GET kept"), Reply::text("v"));

    a_try_above_the_rate_limit_has_no_effect(cluster);
    both_listeners_share_the_connection_limit(cluster);
}

fn malformed_input_closes_the_connection(cluster: &TestCluster) {
    let inputs: [(&[u8], &str); 8] = [
        (b"*2\r\n$3\r\nDEL\r\n$3\r\nkept\r\n", "Protocol error"),
        (b"*2\r\n$3\r\nDEL\r\n*1\r\n", "Protocol error"),
        (b"*1\r\n$-1\r\n", "Protocol error"),
        (b"*99999999999999999999\r\n", "Protocol error"),
        (b"\x16\x03\x01\x02\x00", "Protocol error"),
        (b"POST / HTTP/1.1\r\n\r\n", "HTTP API has another port"),
        (b"*2147483647\r\n", "at most"),
        (b"*1\r\n$2147483647\r\n", "at most"),
    ];
    for (input, text) in inputs {
        let mut redis = cluster.redis(ATTACKED);
        // The command before the fault is answered, and the command after it is not executed.
        let bytes = [&encode(&["PING"]), input, &encode(&["DEL", "kept"])].concat();
        redis.send(&bytes).unwrap();
        assert_eq!(redis.receive().unwrap(), Reply::text("PONG"));
        assert_error(&redis.receive().unwrap(), "ERR", text);
        assert!(redis.is_over(), "{}", input.escape_ascii());
    }
}

/// Sends commands without an end, and commands whose replies it never reads. The node must close
/// each connection or stop reading it. Returns the connections.
fn endless_input_is_not_read(cluster: &TestCluster) -> Vec<TcpStream> {
    let word = "x".repeat(16 * 1_024);
    let inputs = [
        ("", word.clone().into_bytes()),
        ("*", "1".repeat(word.len()).into_bytes()),
        ("*256\r\n", format!("${}\r\n{word}\r\n", word.len()).into()),
        ("", encode(&["ECHO", &word])),
        ("", "INFO\r\n".repeat(4_096).into_bytes()),
    ];
    let send = |(start, repeated): (&str, Vec<u8>)| {
        let mut socket = TcpStream::connect(cluster.redis_address(ATTACKED)).unwrap();
        let blocked_after = Duration::from_millis(250);
        socket.set_write_timeout(Some(blocked_after)).unwrap();
        write!(socket, "AUTH {}\r\n{start}", cluster.api_key).unwrap();
        let mut writes = 0..ENDLESS_BYTES / repeated.len();
        let error = writes.find_map(|_| socket.write_all(&repeated).err());
        let error = error.unwrap_or_else(|| panic!("all was read: {start:?}"));
        is_timeout(&error).then_some(socket)
    };
    inputs.into_iter().filter_map(send).collect()
}

fn a_try_above_the_rate_limit_has_no_effect(cluster: &TestCluster) {
    let licence = cluster.licence("hasty", &json!({}));
    let mut redis = cluster.redis_with(RATE_LIMITED, &cluster.make_key(1, &licence));
    let keys: Vec<_> = (0..64).map(|number| format!("k{number}")).collect();
    let try_lock = |key: &String| encode(&["SET", key, "v", "NX", "PX", "600000"]);
    let tries: Vec<_> = keys.iter().flat_map(try_lock).collect();
    redis.send(&tries).unwrap();
    let replies = keys.iter().map(|_| redis.receive().unwrap());
    let refusals: Vec<_> = replies.filter(|reply| *reply != Reply::ok()).collect();
    assert!((1..keys.len()).contains(&refusals.len()), "{refusals:?}");
    for refusal in &refusals {
        assert_error(refusal, "TRYAGAIN", "");
    }
    // A holder's commands have a limit of their own, which polling does not use up.
    for _ in 0..20 {
        for _ in 0..50 {
            redis.call("SET k0 other NX PX 600000");
        }
        assert_eq!(redis.call("GET k0"), Reply::text("v"));
        assert_eq!(redis.call("SET k0 v IFEQ v PX 600000"), Reply::ok());
    }
    let granted = i64::try_from(keys.len() - refusals.len()).unwrap();
    let released = redis.call(&format!("DEL {}", keys.join(" ")));
    assert_eq!(released, Reply::Integer(granted));
}

/// At the limit, a new connection of either protocol evicts the oldest one beyond its licence's share.
fn both_listeners_share_the_connection_limit(cluster: &TestCluster) {
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let (limit, _) = evermind_server::connections_max(OPEN_FILES_MAX, None).unwrap();
    let open_http = || {
        let mut connection = http::Connection::open(cluster.node(FEW_FILES).http).unwrap();
        let request = Request::get("/v1/cluster").bearer(&cluster.api_key);
        assert_eq!(
            connection.call(&request, REPLY_TIMEOUT).unwrap().status,
            200
        );
        connection
    };
    let share = (2 * limit).div_ceil(3);
    let mut counted: Vec<Connection> = (0..share).map(|_| cluster.redis(FEW_FILES)).collect();
    let mut oldest = open_http();
    let mut surplus: Vec<Connection> = (0..limit).map(|_| cluster.redis(FEW_FILES)).collect();
    assert!(oldest.closes_by(Instant::now() + REPLY_TIMEOUT));
    assert!(surplus[0].is_over());
    let _newest = open_http();

    assert_eq!(counted[0].call("SET crowded v NX PX 600000"), Reply::ok());
    let last = surplus.last_mut().unwrap();
    assert_error(
        &last.call("SET other v NX PX 600000"),
        "TRYAGAIN",
        "no room",
    );
    assert_eq!(last.call("SET crowded v IFEQ v PX 600000"), Reply::ok());
    let licence = cluster.licence("small", &json!({}));
    let mut small = cluster.redis_with(FEW_FILES, &cluster.make_key(ATTACKED, &licence));
    assert_eq!(small.call("SET other v NX PX 600000"), Reply::ok());
}
