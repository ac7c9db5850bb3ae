//! The initial members, as listed in `--initial-cluster`.

use std::collections::BTreeMap;

use evermind_lock::command::NodeId;
use evermind_process::exit::Failure;

/// Parses `--initial-cluster`, such as `1=host:port,2=host:port`, into peer addresses by node id.
pub(super) fn parse_initial_cluster(text: &str) -> Result<BTreeMap<NodeId, String>, Failure> {
    let invalid = |why: String| {
        Failure::usage(format!("--initial-cluster: {why}"))
            .hint("expected 1=host:port,2=host:port,3=host:port")
    };
    let mut nodes = BTreeMap::new();
    for part in text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (id, address) = part
            .split_once('=')
            .ok_or_else(|| invalid(format!("{part:?} has no '='")))?;
        let id: NodeId = id
            .trim()
            .parse()
            .ok()
            .filter(|id| *id > 0)
            .ok_or_else(|| invalid(format!("{id:?} is not a node id; ids start at 1")))?;
        let address = address.trim();
        let port = address
            .rsplit_once(':')
            .filter(|(host, _)| !host.is_empty());
        if port
            .and_then(|(_, port)| port.parse::<u16>().ok())
            .is_none_or(|port| port == 0)
        {
            return Err(invalid(format!("{address:?} is not host:port")));
        }
        if nodes.values().any(|other| other == address) {
            return Err(invalid(format!("two nodes have the address {address}")));
        }
        if nodes.insert(id, address.to_owned()).is_some() {
            return Err(invalid(format!("duplicate node {id}")));
        }
    }
    if nodes.is_empty() {
        return Err(invalid("no nodes listed".to_owned()));
    }
    Ok(nodes)
}
