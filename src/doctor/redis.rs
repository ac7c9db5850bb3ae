//! Checks the Redis listeners: the addresses that Sentinel clients are given, and refused scripts.

use std::time::Duration;

use evermind_client::ClusterInfo;
use evermind_redis::member_address;
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::finding::Finding;

const CHECK: &str = "Redis";
/// A port counts as closed after this time, because a firewall may drop packets silently.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A refused script is reported for a day, so that the script of a nightly job is noticed.
const REPORTED_FOR: Duration = Duration::from_hours(24);

/// Reports a node that has recently refused a script. Many libraries hide that error, and their
/// locks then expire in the middle of the work.
pub(super) fn refused_scripts(info: &ClusterInfo) -> Option<Finding> {
    let age = Duration::from_secs(info.refused_script_age_ms? / 1_000);
    if age >= REPORTED_FOR {
        return None;
    }
    let (node, age) = (info.label_of(info.id), humantime::format_duration(age));
    Some(Finding::warning(
        CHECK,
        format!(
            "{node} refused a Lua script {age} ago, so a client may be unable to renew or release its locks"
        ),
        "search the node's log for `refused a script`, which shows the client and the cause; then change that script, or the library that sends it",
    ))
}

/// Connects to every member at `port_distance` from its HTTP port. A wrong address would otherwise
/// stay unnoticed until that member is elected.
pub(super) async fn check(cluster: &ClusterInfo, port_distance: u16) -> Finding {
    let members = cluster.members.iter();
    let addresses = members.filter_map(|member| member_address(&member.http, port_distance));
    let closed = join_all(addresses.map(|(host, port)| async move {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect((host.as_str(), port))).await;
        (!matches!(connected, Ok(Ok(_)))).then(|| format!("{host} port {port}"))
    }));
    let closed: Vec<_> = closed.await.into_iter().flatten().collect();
    if closed.is_empty() {
        return Finding::ok(CHECK, "every node accepts connections");
    }
    Finding::warning(
        CHECK,
        format!(
            "Sentinel clients may be sent to an address that accepts no connection: {}",
            closed.join(", ")
        ),
        "set --redis-listen on every node, at the same distance from the port of its advertised URL, and open that port in the firewall",
    )
}
