//! The addresses on which the nodes listen.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use evermind_process::exit::Failure;
use tokio::net::TcpSocket;

const PEER_OFFSET: u16 = 10;

/// The addresses of all nodes, in the order of their ids.
pub(super) struct Ports {
    pub(super) clients: Vec<SocketAddr>,
    pub(super) peers: Vec<SocketAddr>,
    reservations: Vec<TcpSocket>,
}

impl Ports {
    /// Returns the ports above `base`, without checking them. Peers always use loopback.
    pub(super) fn above(host: IpAddr, base: u16, nodes: u16) -> Self {
        let all = |ip, first| (1..=nodes).map(move |id| SocketAddr::new(ip, first + id));
        Self {
            clients: all(host, base).collect(),
            peers: all(Ipv4Addr::LOCALHOST.into(), base + PEER_OFFSET).collect(),
            reservations: Vec::new(),
        }
    }

    /// Returns the ports above `base`, or any free ports if `base` is 0. Fails if a port is in use:
    /// without this check, the error would appear only in the nodes' logs.
    pub(super) fn claim(host: IpAddr, base: u16, nodes: u16) -> Result<Self, Failure> {
        let mut ports = Self::above(host, base, nodes);
        for address in ports.clients.iter_mut().chain(&mut ports.peers) {
            let claimed = if base == 0 {
                address.set_port(0);
                reserve(address).map(|socket| ports.reservations.push(socket))
            } else {
                TcpListener::bind(*address).map(drop)
            };
            claimed.map_err(|error| {
                let (ip, port) = (address.ip(), address.port());
                let other = if base < 65_000 { base + 100 } else { 7_600 };
                let hint = if error.kind() == io::ErrorKind::AddrNotAvailable {
                    "--host expects an address of this machine, or 0.0.0.0".to_owned()
                } else {
                    format!("use free ports with `evermind dev --port 0`, or another base port with --port {other}")
                };
                Failure::new(format!("cannot use port {port} on {ip}: {error}")).hint(hint)
            })?;
        }
        // Elsewhere, a node could not bind a reserved port.
        if !cfg!(target_os = "linux") {
            ports.reservations.clear();
        }
        Ok(ports)
    }
}

/// Binds a socket to a free port, and stores that port in `address`.
///
/// While the socket is open, Linux gives the port to no other socket that asks for a free one. A
/// node can still listen on it, because both set `SO_REUSEADDR` and this socket does not listen.
fn reserve(address: &mut SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    socket.bind(*address)?;
    *address = socket.local_addr()?;
    Ok(socket)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn a_port_in_use_is_reported_with_a_hint() {
        // The base port is chosen so that node 1 would use this port.
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let failure = Ports::claim(HOST, port - 1, 3).err().unwrap();
        assert!(
            failure.message.contains(&format!("port {port} ")),
            "{}",
            failure.message
        );
        assert!(failure.hint.unwrap().contains("evermind dev --port "));
    }

    /// Without reservations, 600 of 14,000 ports would all differ with a probability of 0.0003 %.
    #[test]
    #[cfg(target_os = "linux")]
    fn a_free_port_is_given_out_once_and_a_node_can_listen_on_it() {
        let claims: Vec<_> = (0..100)
            .map(|_| Ports::claim(HOST, 0, 3).unwrap())
            .collect();
        let all = claims.iter().flat_map(|p| p.clients.iter().chain(&p.peers));
        let all: std::collections::BTreeSet<_> = all.collect();
        assert_eq!(all.len(), 600);
        TcpListener::bind(claims[0].clients[0]).unwrap();
    }
}
