//! The network between the nodes. Each node has its own network namespace and reaches its peers
//! through a TUN device. This process forwards the packets between these devices, and so can drop,
//! delay or reset them by direction.
//!
//! Clients reach each node through a pair of virtual ethernet devices. Only a firewall in the
//! namespace can cut that link.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use tun_rs::{DeviceBuilder, SyncDevice};

use crate::system::cleanup;
use crate::system::link::{Delivery, Link};
use crate::system::tool;

pub(crate) const HTTP_PORT: u16 = 7600;
pub(crate) const REDIS_PORT: u16 = 7800;
pub(crate) const PEER_PORT: u16 = 7610;
/// The last byte of node 1's peer address is one more than this.
const PEER_BASE: u8 = 64;

/// A namespace for each node, and the links of each pair of nodes, one for each direction.
#[derive(Debug)]
pub(crate) struct Lan {
    /// Below 500 and reserved by this process: part of all names and addresses.
    block: u16,
    nodes: u64,
    links: Arc<Vec<Link>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Lan {
    /// Creates the namespaces and starts forwarding.
    pub(crate) fn create(block: u16, nodes: u64) -> Self {
        let mut lan = Self {
            block,
            nodes,
            links: Arc::new((0..nodes * nodes).map(|_| Link::default()).collect()),
            stop: Arc::default(),
            threads: Vec::new(),
        };
        let devices: Vec<Arc<SyncDevice>> = (1..=nodes)
            .map(|id| Arc::new(lan.namespace_with_device(id)))
            .collect();
        for (from, device) in devices.iter().enumerate() {
            let (device, devices) = (Arc::clone(device), devices.clone());
            let (links, stop) = (Arc::clone(&lan.links), Arc::clone(&lan.stop));
            lan.threads.push(thread::spawn(move || {
                forward(from, &device, &devices, &links, &stop);
            }));
        }
        // Another thread delivers delayed packets.
        let (links, stop) = (Arc::clone(&lan.links), Arc::clone(&lan.stop));
        lan.threads.push(thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                for (place, link) in links.iter().enumerate() {
                    for packet in link.due() {
                        let _ = devices[place % devices.len()].send(&packet);
                    }
                }
                thread::sleep(std::time::Duration::from_millis(1));
            }
        }));
        lan
    }

    pub(crate) fn namespace(&self, id: u64) -> String {
        format!("evermind-{}-{id}", self.block)
    }

    pub(crate) fn http(&self, id: u64) -> SocketAddr {
        address(self.block, host(id, 2), HTTP_PORT)
    }

    pub(crate) fn peer(&self, id: u64) -> SocketAddr {
        address(self.block, PEER_BASE + low(id), PEER_PORT)
    }

    fn namespace_with_device(&self, id: u64) -> SyncDevice {
        let namespace = self.namespace(id);
        // May be left over from a killed run: this process has the block now.
        let _ = tool::attempt("ip", &["netns", "del", &namespace]);
        tool::run("ip", &["netns", "add", &namespace]);
        cleanup::register("ip", &["netns", "del", &namespace]);
        let (outer, inner) = (
            format!("evo{}n{id}", self.block),
            format!("evi{}n{id}", self.block),
        );
        let _ = tool::attempt("ip", &["link", "del", &outer]);
        tool::run(
            "ip",
            &[
                "link", "add", &outer, "type", "veth", "peer", "name", &inner, "netns", &namespace,
            ],
        );
        let ours = format!("{}/30", address(self.block, host(id, 1), 0).ip());
        tool::run("ip", &["addr", "add", &ours, "dev", &outer]);
        tool::run("ip", &["link", "set", &outer, "up"]);
        let name = format!("evt{}n{id}", self.block);
        let device = DeviceBuilder::new()
            .name(&name)
            .mtu(1500)
            .enable(false)
            .build_sync()
            .expect("a TUN device");
        device
            .set_nonblocking(true)
            .expect("a TUN device that does not block");
        tool::run("ip", &["link", "set", &name, "netns", &namespace]);
        let inside = |arguments: &[&str]| {
            let mut all = vec!["-n", &namespace];
            all.extend(arguments);
            tool::run("ip", &all);
        };
        let http = format!("{}/30", self.http(id).ip());
        let peer = format!("{}/26", self.peer(id).ip());
        inside(&["link", "set", "lo", "up"]);
        inside(&["addr", "add", &http, "dev", &inner]);
        inside(&["link", "set", &inner, "up"]);
        inside(&["addr", "add", &peer, "dev", &name]);
        inside(&["link", "set", &name, "up"]);
        device
    }

    pub(crate) fn link(&self, from: u64, to: u64) -> &Link {
        let place =
            usize::from(low(from) - 1) * usize::from(low(self.nodes)) + usize::from(low(to) - 1);
        &self.links[place]
    }

    pub(crate) fn both(&self, one: u64, other: u64) -> [&Link; 2] {
        [self.link(one, other), self.link(other, one)]
    }

    pub(crate) fn all(&self) -> Vec<&Link> {
        let pairs = (1..=self.nodes).flat_map(|from| (1..=self.nodes).map(move |to| (from, to)));
        pairs
            .filter(|(from, to)| from != to)
            .map(|(from, to)| self.link(from, to))
            .collect()
    }

    pub(crate) fn heal(&self) {
        for link in self.links.iter() {
            link.heal();
        }
    }

    /// The number of TCP segments that the nodes' kernels have retransmitted so far: the effect of
    /// lost and late packets.
    pub(crate) fn retransmitted(&self) -> u64 {
        let counted = (1..=self.nodes).map(|id| self.read(id, "/proc/net/snmp"));
        counted.map(|text| retransmitted(&text)).sum()
    }

    /// The established connections between `id` and its peers, as its kernel lists them.
    pub(crate) fn peer_connections(&self, id: u64) -> HashSet<String> {
        established(&self.read(id, "/proc/net/tcp"), PEER_PORT)
    }

    fn read(&self, id: u64, path: &str) -> String {
        let namespace = self.namespace(id);
        tool::run("ip", &["netns", "exec", &namespace, "cat", path])
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        for id in 1..=self.nodes {
            let namespace = self.namespace(id);
            // Also removes the devices in it, and with them the other end of each pair.
            let _ = tool::attempt("ip", &["netns", "del", &namespace]);
            cleanup::unregister("ip", &["netns", "del", &namespace]);
        }
    }
}

/// Forwards the packets of one node until `stop`.
fn forward(
    from: usize,
    device: &SyncDevice,
    devices: &[Arc<SyncDevice>],
    links: &[Link],
    stop: &AtomicBool,
) {
    use std::os::fd::AsFd as _;

    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    let mut packet = [0; 2048];
    while !stop.load(Ordering::Relaxed) {
        let mut poll_fds = [PollFd::new(device.as_fd(), PollFlags::POLLIN)];
        if poll(&mut poll_fds, PollTimeout::from(100_u8)).is_err() {
            continue;
        }
        while let Ok(length) = device.recv(&mut packet) {
            let packet = &packet[..length];
            // IPv4: the destination is in bytes 16 to 19.
            let Some(to) = packet
                .get(19)
                .and_then(|last| last.checked_sub(PEER_BASE + 1))
            else {
                continue;
            };
            let to = usize::from(to);
            if packet[0] >> 4 != 4 || to >= devices.len() {
                continue;
            }
            match links[from * devices.len() + to].handle(packet) {
                Some(Delivery::Pass) => {
                    let _ = devices[to].send(packet);
                }
                Some(Delivery::Reset(reset)) => {
                    let _ = device.send(&reset);
                }
                None => {}
            }
        }
    }
}

/// `RetransSegs` of /proc/net/snmp: a line of names, then a line of values.
fn retransmitted(snmp: &str) -> u64 {
    let mut lines = snmp.lines().filter_map(|line| line.strip_prefix("Tcp: "));
    let (names, values) = (lines.next(), lines.next());
    let mut pairs = names.into_iter().flat_map(str::split_whitespace);
    let at = pairs.position(|name| name == "RetransSegs");
    let value = at.and_then(|at| values?.split_whitespace().nth(at));
    let value = value.and_then(|value| value.parse().ok());
    value.expect("the kernel counts retransmitted segments")
}

/// Both ends of each established connection in /proc/net/tcp that uses `port` at either end.
fn established(tcp: &str, port: u16) -> HashSet<String> {
    const ESTABLISHED: &str = "01";
    let port = format!(":{port:04X}");
    let connections = tcp.lines().skip(1).filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (local, remote, state) = (fields.next()?, fields.next()?, fields.next()?);
        let counts = state == ESTABLISHED && (local.ends_with(&port) || remote.ends_with(&port));
        counts.then(|| format!("{local} {remote}"))
    });
    connections.collect()
}

fn low(id: u64) -> u8 {
    u8::try_from(id).expect("a small id")
}

/// The last byte of an address in the network between a node and its clients.
fn host(id: u64, side: u8) -> u8 {
    (low(id) - 1) * 4 + side
}

/// 198.18.0.0/15 is reserved for network tests (RFC 2544).
fn address(block: u16, last: u8, port: u16) -> SocketAddr {
    let [high, low] = block.to_be_bytes();
    ([198, 18 + high, low, last], port).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retransmitted_segments_are_read_from_the_kernel() {
        let snmp = "Ip: Forwarding\nIp: 1\nTcp: OutSegs RetransSegs InErrs\nTcp: 90 7 0\n";
        assert_eq!(retransmitted(snmp), 7);
    }

    #[test]
    fn only_established_connections_of_the_port_count() {
        let tcp = "  sl  local_address rem_address   st\n\
             0: 410012C6:1DBA 420012C6:C350 01 00000000\n\
             1: 410012C6:C351 420012C6:1DBA 01 00000000\n\
             2: 410012C6:C352 420012C6:1DBA 06 00000000\n\
             3: 410012C6:1DB0 420012C6:C353 01 00000000\n";
        let found = established(tcp, 7610);
        assert_eq!(found.len(), 2);
        assert!(found.contains("410012C6:C351 420012C6:1DBA"));
    }
}
