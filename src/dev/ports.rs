//! The addresses on which the nodes listen.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use evermind_process::exit::Failure;
use evermind_server::{HTTP_PORT, REDIS_PORT_OFFSET};
use tokio::net::TcpSocket;

const PEER_OFFSET: u16 = 10;
/// The distance to the next base port that a hint suggests. Clusters that are a multiple of it
/// apart share no port.
const BASE_STEP: u16 = 150;
/// More than [`REDIS_PORT_OFFSET`], because some systems give out free ports in order, up to 65535.
const TRIES_MAX: usize = 1_000;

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
        if base != 0 {
            let redis = ports.clients.iter().copied().map(redis_address);
            let all = ports.clients.iter().chain(&ports.peers).copied();
            for address in all.chain(redis) {
                TcpListener::bind(address).map_err(|error| unusable(address, base, &error))?;
            }
            return Ok(ports);
        }
        for address in &mut ports.clients {
            let pair =
                reserve_with_redis(address).map_err(|error| unusable(*address, 0, &error))?;
            ports.reservations.extend(pair);
        }
        for address in &mut ports.peers {
            let socket = reserve_any(address).map_err(|error| unusable(*address, 0, &error))?;
            ports.reservations.push(socket);
        }
        // Elsewhere, a node could not bind a reserved port.
        if !cfg!(target_os = "linux") {
            ports.reservations.clear();
        }
        Ok(ports)
    }
}

/// Returns the Redis address of the node with the address `http` from [`Ports::clients`].
pub(super) fn redis_address(http: SocketAddr) -> SocketAddr {
    SocketAddr::new(http.ip(), http.port() + REDIS_PORT_OFFSET)
}

fn unusable(address: SocketAddr, base: u16, error: &io::Error) -> Failure {
    let other = if base < 65_000 {
        base + BASE_STEP
    } else {
        HTTP_PORT
    };
    let hint = if error.kind() == io::ErrorKind::AddrNotAvailable {
        "--host expects an address of this machine, or 0.0.0.0".to_owned()
    } else {
        format!(
            "use free ports with `evermind dev --port 0`, or another base port with --port {other}"
        )
    };
    let ip = address.ip();
    let port = address.port();
    Failure::new(format!("cannot use port {port} on {ip}: {error}")).hint(hint)
}

/// Reserves a free port whose Redis port is free too, and stores that port in `address`.
fn reserve_with_redis(address: &mut SocketAddr) -> io::Result<[TcpSocket; 2]> {
    for _ in 0..TRIES_MAX {
        let http = reserve_any(address)?;
        if address.port() <= u16::MAX - REDIS_PORT_OFFSET
            && let Ok(redis) = reserve(redis_address(*address))
        {
            return Ok([http, redis]);
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

/// Reserves a free port, and stores it in `address`.
fn reserve_any(address: &mut SocketAddr) -> io::Result<TcpSocket> {
    address.set_port(0);
    let socket = reserve(*address)?;
    *address = socket.local_addr()?;
    Ok(socket)
}

/// Binds a socket to `address`. Fails if any other socket has the port, even a reservation.
///
/// While the socket is open, Linux gives the port to no other socket that asks for a free one. A
/// node can still listen on it, because both set `SO_REUSEADDR` and this socket does not listen.
fn reserve(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.bind(address)?;
    // Only now, or the port could be another cluster's reservation.
    socket.set_reuseaddr(true)?;
    Ok(socket)
}

#[cfg(test)]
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

    /// Without reservations, 900 of 14,000 ports would practically never all differ.
    #[test]
    #[cfg(target_os = "linux")]
    fn a_free_port_is_given_out_once_and_a_node_can_listen_on_it() {
        let claims: Vec<_> = (0..100)
            .map(|_| Ports::claim(HOST, 0, 3).unwrap())
            .collect();
        let all = claims.iter().flat_map(|p| p.clients.iter().chain(&p.peers));
        let redis = claims
            .iter()
            .flat_map(|p| p.clients.clone())
            .map(redis_address);
        let all: std::collections::BTreeSet<_> = all.copied().chain(redis).collect();
        assert_eq!(all.len(), 900);
        TcpListener::bind(claims[0].clients[0]).unwrap();
        TcpListener::bind(redis_address(claims[0].clients[0])).unwrap();
    }
}
