//! The IP addresses of this machine, and the record of them in the data directory.
//!
//! A member whose name resolves to another machine is a clone, or the victim of a stale DNS record.
//! It is no clone if its machine still has the addresses with which it last started.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use nix::ifaddrs::getifaddrs;

const FILE: &str = "addresses";

/// Returns the addresses of all interfaces; `None` if a sandbox hides them.
pub(super) fn addresses() -> Option<BTreeSet<IpAddr>> {
    let addresses = getifaddrs().ok()?.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|v4| v4.ip().into());
        v4.or_else(|| address.as_sockaddr_in6().map(|v6| v6.ip().into()))
    });
    Some(addresses.collect())
}

fn text() -> Option<String> {
    // Link-local addresses come and go with the interfaces of containers.
    let is_stable = |ip: &IpAddr| !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let stable = addresses()?.into_iter().filter(is_stable);
    Some(stable.map(|ip| ip.to_string() + "\n").collect())
}

/// Returns `true` if this machine has exactly the recorded addresses. Blocks.
pub(super) fn are_recorded(data_dir: &Path) -> bool {
    std::fs::read_to_string(data_dir.join(FILE)).is_ok_and(|recorded| Some(recorded) == text())
}

/// Records this machine's addresses. Blocks. Without the record DNS decides, so it may be lost.
pub(super) fn record(data_dir: &Path) {
    if let Some(text) = text().filter(|_| !are_recorded(data_dir))
        && let Err(error) = std::fs::write(data_dir.join(FILE), text)
    {
        tracing::warn!(%error, "cannot record this machine's addresses");
    }
}
