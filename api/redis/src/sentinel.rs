//! Answers as a Redis Sentinel, so that clients find another node by themselves.
//!
//! The master is the Raft leader. Any node would do, but some clients switch only when the master
//! changes, and the leader saves a hop.

use evermind_lock::command::NodeId;
use evermind_raft::api::ClusterStatus;
use http::Uri;

use crate::error::{Error, quoted};
use crate::resp::Reply;

/// The name of the only master.
const MASTER_NAME: &str = "evermind";

/// The Redis address of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) node: NodeId,
    host: String,
    port: u16,
}

/// The Redis addresses of a cluster, as seen by one node.
pub(crate) struct Topology {
    own: NodeId,
    leader: Option<NodeId>,
    members: Vec<Address>,
}

impl Topology {
    /// Derives the addresses from the members' HTTP URLs: every node has the same distance between
    /// its HTTP port and its Redis port as this node, whose Redis port is `own_port`.
    pub(crate) fn of(status: &ClusterStatus, own_port: u16) -> Self {
        let own = status.members.iter().find(|member| member.id == status.id);
        let own_http = own.and_then(|own| member_address(&own.http, 0));
        let distance = own_http.map(|(_, http_port)| own_port.wrapping_sub(http_port));
        let members = status.members.iter().filter_map(|member| {
            let (host, port) = member_address(&member.http, distance?)?;
            let node = member.id;
            Some(Address { node, host, port })
        });
        Self {
            own: status.id,
            leader: status.leader,
            members: members.collect(),
        }
    }

    pub(crate) fn address(&self, node: NodeId) -> Option<&Address> {
        self.members.iter().find(|member| member.node == node)
    }

    pub(crate) fn master(&self) -> Result<&Address, Error> {
        let master = self.leader.and_then(|leader| self.address(leader));
        master.ok_or_else(|| Error::Refused("TRYAGAIN", "the leader is not known yet".into()))
    }

    /// Answers `SENTINEL subcommand [name]`.
    pub(crate) fn answer(&self, args: &[&[u8]]) -> Result<Reply, Error> {
        let (subcommand, args) = args.split_first().ok_or(Error::Arity("sentinel"))?;
        let check_name = || match args {
            [name] if *name == MASTER_NAME.as_bytes() => Ok(()),
            [_] => Err(Error::invalid(format!(
                "No such master with that name: the master of an Evermind cluster is named {MASTER_NAME}"
            ))),
            _ => Err(Error::Arity("sentinel")),
        };
        match subcommand.to_ascii_lowercase().as_slice() {
            b"masters" => Ok(Reply::Array(vec![self.describe_master()?])),
            b"master" => check_name().and_then(|()| self.describe_master()),
            b"get-master-addr-by-name" => {
                check_name()?;
                let Address { host, port, .. } = self.master()?;
                Ok(Reply::Array(vec![Reply::text(host), Reply::text(port)]))
            }
            b"sentinels" => {
                check_name()?;
                let others = self.members.iter().filter(|other| other.node != self.own);
                let others = others.map(|other| {
                    let name = format!("{:040x}", other.node);
                    Reply::map(describe(other, &name, "sentinel"))
                });
                Ok(Reply::Array(others.collect()))
            }
            b"replicas" | b"slaves" => check_name().map(|()| Reply::Array(Vec::new())),
            _ => Err(Error::UnknownSubcommand(quoted(subcommand))),
        }
    }

    fn describe_master(&self) -> Result<Reply, Error> {
        let mut fields = describe(self.master()?, MASTER_NAME, "master");
        fields.extend([
            ("role-reported", Reply::text("master")),
            ("num-slaves", Reply::text(0)),
            ("num-other-sentinels", Reply::text(self.members.len() - 1)),
            ("quorum", Reply::text(self.members.len() / 2 + 1)),
        ]);
        Ok(Reply::map(fields))
    }
}

/// Returns the message on the channel `+switch-master`.
pub(crate) fn switch_message(old: &Address, new: &Address) -> String {
    format!(
        "{MASTER_NAME} {} {} {} {}",
        old.host, old.port, new.host, new.port
    )
}

fn describe(address: &Address, name: &str, flags: &str) -> Vec<(&'static str, Reply)> {
    vec![
        ("name", Reply::text(name)),
        ("ip", Reply::text(&address.host)),
        ("port", Reply::text(address.port)),
        ("runid", Reply::text(format_args!("{:040x}", address.node))),
        ("flags", Reply::text(flags)),
    ]
}

/// Returns the host and the port at which Sentinel clients are told to reach the member with the
/// advertised URL `http_url`. `port_distance` is the Redis port minus the HTTP port, modulo 65,536.
/// Returns `None` for an invalid URL, such as the empty one of a member that has not reported yet.
pub fn member_address(http_url: &str, port_distance: u16) -> Option<(String, u16)> {
    let url: Uri = http_url.parse().ok()?;
    let is_https = url.scheme_str()? == "https";
    let http_port = url.port_u16().unwrap_or(if is_https { 443 } else { 80 });
    let host = url.host()?.trim_matches(['[', ']']);
    Some((host.to_owned(), http_port.wrapping_add(port_distance)))
}
