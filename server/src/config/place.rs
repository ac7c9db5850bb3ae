//! The name and peer address of a node, and the way in which it finds its cluster.

use std::net::{IpAddr, Ipv4Addr};

use evermind_lock::names::NodeName;
use evermind_process::exit::Failure;

use crate::settings::Settings;
use crate::settings::peer_address::{PEER_PORT, PeerAddress};

/// A node's name and peer address, and the cluster that it belongs to or waits for.
pub(crate) struct Place {
    /// The given or stored name. `None` selects the advertised host.
    pub(crate) name: Option<NodeName>,
    /// True if the name comes from the data directory, which may be on another machine by now.
    pub(crate) is_name_stored: bool,
    /// The address for other nodes, as `host:port`. `None` if the node must search for it.
    pub(crate) advertise_peer: Option<String>,
    pub(crate) seeds: Vec<PeerAddress>,
    /// The peer port of a node that is not a seed.
    pub(crate) peer_port: u16,
}

impl Place {
    pub(super) fn new(settings: &Settings) -> Result<Self, Failure> {
        let mut place = Self {
            name: name(settings)?,
            is_name_stored: settings.is_name_stored,
            seeds: settings.seeds.clone().unwrap_or_default(),
            peer_port: peer_port(settings),
            advertise_peer: None,
        };
        if place.seeds.is_empty() {
            return Err(missing("--seeds").hint(
                "for an existing cluster, list the peer addresses of its members; for a new one, `evermind init \
                 HOST...` writes a file for --config; to start a local cluster, run `evermind dev`",
            ));
        }
        if settings.advertise_peer.is_some() || !place.may_have_moved() {
            place.advertise_peer = known_address(settings)?.map(|found| found.to_string());
        }
        Ok(place)
    }

    /// Returns `true` if only a lookup can tell whether the name still belongs to this machine.
    fn may_have_moved(&self) -> bool {
        let port = self.peer_port;
        let is_remote = |host| PeerAddress { host, port }.loopback().is_none();
        self.is_name_stored && self.name.clone().is_some_and(is_remote)
    }
}

/// Returns the IP address on which a node listens by default: all interfaces, unless the node
/// advertises a loopback address or has no seeds.
pub(super) fn default_ip(settings: &Settings) -> Result<IpAddr, Failure> {
    if settings.seeds.is_none() {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let loopback = known_address(settings)?.and_then(|address| address.loopback());
    Ok(loopback.unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
}

fn name(settings: &Settings) -> Result<Option<NodeName>, Failure> {
    let name = settings.name.as_deref().map(str::parse).transpose();
    name.map_err(|_| {
        Failure::usage("--name must be a DNS name or an IP address, without a port")
            .hint("example: --name a.example")
    })
}

/// Returns the port of `--peer-listen`, else the port that all seeds share, else the default.
fn peer_port(settings: &Settings) -> u16 {
    let listen = settings.peer_listen.as_deref();
    let listen = listen.and_then(|text| text.rsplit_once(':')?.1.parse().ok());
    let mut ports = settings.seeds.iter().flatten().map(|seed| seed.port);
    let shared = ports
        .next()
        .filter(|first| ports.all(|port| port == *first));
    listen.or(shared).unwrap_or(PEER_PORT)
}

/// Returns the peer address of a node, if the settings determine it without DNS.
fn known_address(settings: &Settings) -> Result<Option<PeerAddress>, Failure> {
    let port = peer_port(settings);
    if let Some(text) = &settings.advertise_peer {
        let address = PeerAddress::parse(text, port).map_err(|why| {
            Failure::usage(format!("--advertise-peer: {why}"))
                .hint("set the address at which the other nodes reach this one")
        });
        return address.map(Some);
    }
    let seeds = settings.seeds.as_deref().unwrap_or_default();
    let name = name(settings)?;
    let listen = settings
        .peer_listen
        .as_ref()
        .and_then(|text| text.parse().ok());
    let listening = seeds.iter().find(|seed| Some(*seed) == listen.as_ref());
    let named = seeds.iter().find(|seed| Some(&seed.host) == name.as_ref());
    let only = seeds.first().filter(|_| seeds.len() == 1).cloned();
    let mut local = name
        .map(|host| PeerAddress { host, port })
        .into_iter()
        .chain(only);
    let local = local.find(|address| address.loopback().is_some());
    Ok(listening.or(named).cloned().or(local))
}

/// Returns the error for a setting that every node needs, and that `evermind init` writes.
pub(super) fn missing(flag: &str) -> Failure {
    Failure::usage(format!("{flag} is required")).hint(
        "`evermind init HOST...` writes a file with all required settings, for --config; to start \
         a local cluster without one, run `evermind dev`",
    )
}
