//! The name and peer address of a node, and the way in which it finds its cluster.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use evermind_lock::command::NodeId;
use evermind_lock::member::Role;
use evermind_lock::names::NodeName;
use evermind_process::exit::Failure;
use evermind_raft::node::JoinConfig;
use evermind_raft::peer::JoinToken;

use super::initial_cluster::parse_initial_cluster;
use crate::settings::Settings;
use crate::settings::peer_address::{PEER_PORT, PeerAddress};

/// A node's name and peer address, and the cluster that it belongs to or waits for.
#[derive(Default)]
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
    /// The value of `--node-id`; `None` if the cluster assigns the id.
    pub(crate) node_id: Option<NodeId>,
    pub(crate) initial_cluster: BTreeMap<NodeId, String>,
    pub(crate) bootstraps: bool,
    pub(crate) join: Option<JoinConfig>,
}

impl Place {
    pub(super) fn new(settings: &Settings, join_token: Option<&str>) -> Result<Self, Failure> {
        let mut place = Self {
            name: name(settings)?,
            is_name_stored: settings.is_name_stored,
            seeds: settings.seeds.clone().unwrap_or_default(),
            peer_port: peer_port(settings),
            bootstraps: settings.found.unwrap_or_default(),
            ..Self::default()
        };
        if !has_deprecated_flags(settings) {
            check_seeded(settings)?;
            if settings.advertise_peer.is_some() || !place.may_have_moved() {
                place.advertise_peer = known_address(settings)?.map(|found| found.to_string());
            }
        } else if let Some(members) = &settings.join {
            place.join = Some(join_config(members, join_token, settings)?);
            place.advertise_peer = Some(joiner_address(settings)?);
        } else {
            let listed;
            (place.initial_cluster, listed) = initial_member(settings)?;
            place.node_id = settings.node_id;
            // A node may change its address: it tells its peers the new one.
            place.advertise_peer = settings.advertise_peer.clone().or(Some(listed));
        }
        Ok(place)
    }

    /// Returns `true` if only a lookup can tell whether the name still belongs to this machine.
    fn may_have_moved(&self) -> bool {
        let port = self.peer_port;
        let is_remote = |host| PeerAddress { host, port }.loopback().is_none();
        self.is_name_stored && self.name.clone().is_some_and(is_remote)
    }

    /// Returns `true` if the node finds its cluster through its seeds alone.
    pub(crate) fn is_seeded(&self) -> bool {
        self.node_id.is_none() && self.join.is_none()
    }
}

fn has_deprecated_flags(settings: &Settings) -> bool {
    settings.node_id.is_some() || settings.initial_cluster.is_some() || settings.join.is_some()
}

/// Returns the IP address on which a node listens by default: all interfaces, unless the node
/// advertises a loopback address or has no seeds.
pub(super) fn default_ip(settings: &Settings) -> Result<IpAddr, Failure> {
    if has_deprecated_flags(settings) || settings.seeds.is_none() {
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

/// Returns the peer address of a node with seeds, if the settings determine it without DNS.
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

fn check_seeded(settings: &Settings) -> Result<(), Failure> {
    if settings.seeds.as_ref().is_none_or(Vec::is_empty) {
        return Err(missing("--seeds"));
    }
    for (flag, is_set, command) in [
        ("--found", settings.found, "bootstrap"),
        ("--learner", settings.learner, "add --learner NAME"),
    ] {
        if is_set == Some(true) {
            return Err(Failure::usage(format!(
                "{flag} has no effect on a node that has only seeds"
            ))
            .hint(format!(
                "remove it; `evermind cluster {command}` replaces it"
            )));
        }
    }
    Ok(())
}

/// Returns the initial members, and the address that they list for this node.
fn initial_member(settings: &Settings) -> Result<(BTreeMap<NodeId, String>, String), Failure> {
    let node_id = required(settings.node_id, "--node-id", "--node-id 1")?;
    if node_id == 0 {
        return Err(Failure::usage("--node-id starts at 1").hint("example: --node-id 1"));
    }
    let example = "--initial-cluster 1=n1:7610,2=n2:7610,3=n3:7610, the same on every node";
    let text = required(
        settings.initial_cluster.as_ref(),
        "--initial-cluster",
        example,
    )?;
    let initial_cluster = parse_initial_cluster(text)?;
    let Some(listed) = initial_cluster.get(&node_id).cloned() else {
        return Err(Failure::usage(format!(
            "--initial-cluster does not list this node, --node-id {node_id}"
        ))
        .hint("list all initial members, including this node"));
    };
    Ok((initial_cluster, listed))
}

fn join_config(
    members: &[String],
    token: Option<&str>,
    settings: &Settings,
) -> Result<JoinConfig, Failure> {
    if !settings.has_cluster {
        required(token, "--join-token-file", "--join-token-file join-token")?;
    }
    let token = token.map(str::parse::<JoinToken>).transpose();
    let token = token.map_err(|error| {
        Failure::usage(format!("--join-token: {error}"))
            .hint("create a join token with `evermind cluster token`")
    })?;
    if members.iter().any(|member| !member.contains(':')) {
        return Err(
            Failure::usage("--join expects host:port").hint("example: --join n1:7610,n2:7610")
        );
    }
    Ok(JoinConfig {
        members: members.to_vec(),
        token,
        role: if settings.learner.unwrap_or_default() {
            Role::Learner
        } else {
            Role::Voter
        },
    })
}

fn joiner_address(settings: &Settings) -> Result<String, Failure> {
    match (&settings.advertise_peer, &settings.peer_listen) {
        (None, Some(listen)) if listen.starts_with("0.0.0.0:") || listen.starts_with("[::]:") => Err(
            Failure::usage("--advertise-peer is required with --join").hint(
                "set the address at which the other nodes reach this one: --advertise-peer n4:7610",
            ),
        ),
        (Some(address), _) | (None, Some(address)) => Ok(address.clone()),
        (None, None) => Ok(format!("127.0.0.1:{PEER_PORT}")),
    }
}

fn required<T>(value: Option<T>, flag: &str, example: &str) -> Result<T, Failure> {
    value.ok_or_else(|| {
        Failure::usage(format!("{flag} is required")).hint(format!("example: {example}"))
    })
}

/// Returns the error for a setting that every node needs, and that `evermind init` writes.
pub(super) fn missing(flag: &str) -> Failure {
    Failure::usage(format!("{flag} is required")).hint(
        "`evermind init HOST...` writes a file with all required settings, for --config; to start \
         a local cluster without one, run `evermind dev`",
    )
}
