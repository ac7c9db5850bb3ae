//! Updates a saved context when nodes join or leave its cluster.
//!
//! A context lists the URLs of the nodes, and the initial members for a bootstrap. Both lists would
//! be outdated after a change of membership. A node's name serves as its host name, so the new
//! entries are derived from the names, until the nodes have advertised their addresses. If the
//! command uses no context, nothing is updated.

use std::collections::BTreeSet;

use evermind_client::{ClusterInfo, Endpoint, MemberInfo, WantedRole};
use evermind_lock::names::NodeName;
use evermind_process::exit::Failure;
use evermind_server::PeerAddress;

use crate::cli::contexts::Contexts;

/// Adds a URL for each `added` node to the context `name`, with the scheme and port of its first
/// URL. Drops the URLs and the initial members whose hosts are `removed`. If that would leave no
/// URL, all URLs stay.
pub(super) fn update(
    name: Option<&str>,
    added: &[String],
    removed: &[String],
) -> Result<(), Failure> {
    let Some(name) = name else { return Ok(()) };
    let is_among = |names: &[String], host: &str| {
        let host = host.parse::<NodeName>();
        host.is_ok_and(|host| names.iter().any(|name| name == host.as_str()))
    };
    let has_host = |url: &String, names: &[String]| {
        (url.parse()).is_ok_and(|url: Endpoint| is_among(names, url.host()))
    };
    Contexts::update(|all| {
        let context = all.get_mut(name)?;
        let first = context.urls.first().map(|url| url.parse::<Endpoint>());
        let Some(Ok(first)) = first else {
            return Ok(());
        };
        for name in added {
            let mut urls = context.urls.iter();
            if !urls.any(|url| has_host(url, std::slice::from_ref(name))) {
                context.urls.push(with_host(&first, name));
            }
        }
        if !context.urls.iter().all(|url| has_host(url, removed)) {
            context.urls.retain(|url| !has_host(url, removed));
        }
        let is_removed = |node: PeerAddress| is_among(removed, node.host.as_str());
        context
            .nodes
            .retain(|node| !node.parse().is_ok_and(is_removed));
        Ok(())
    })
}

/// Returns the `removed` names that no remaining member of `cluster` advertises as a host.
pub(super) fn unused_hosts(cluster: &ClusterInfo, removed: &[String]) -> Vec<String> {
    let stays = |m: &&MemberInfo| m.wanted != WantedRole::Leaving && !removed.contains(&m.name);
    let is_advertised = |name: &str| {
        cluster.members.iter().filter(stays).any(|member| {
            (member.http.parse()).is_ok_and(|url: Endpoint| url.host().eq_ignore_ascii_case(name))
                || (member.peer.parse()).is_ok_and(|peer: PeerAddress| peer.host.as_str() == name)
        })
    };
    let unused_hosts = removed.iter().filter(|name| !is_advertised(name));
    unused_hosts.cloned().collect()
}

/// Adds `voters` to the initial members of the context `name`, with the peer port of the first one.
/// A bootstrap after the loss of all disks uses this list. An empty list stays empty, because it
/// would lack the other voters.
pub(super) fn add_voters(name: Option<&str>, voters: &[String]) -> Result<(), Failure> {
    let Some(name) = name else { return Ok(()) };
    Contexts::update(|all| {
        let nodes = &mut all.get_mut(name)?.nodes;
        let parsed = nodes.iter().filter_map(|node| node.parse().ok());
        let known: Vec<PeerAddress> = parsed.collect();
        let Some(port) = known.first().map(|node| node.port) else {
            return Ok(());
        };
        let hosts = voters.iter().filter_map(|name| name.parse().ok());
        let new = hosts.filter(|host: &NodeName| known.iter().all(|node| node.host != *host));
        let new: BTreeSet<_> = new.collect();
        nodes.extend((new.into_iter()).map(|host| PeerAddress { host, port }.to_string()));
        Ok(())
    })
}

/// Replaces the addresses of the members that `left` with those of the members that `came`, in each
/// list of the context `name` that has advertised addresses. `cluster` has all these members.
pub(super) fn follow(
    name: Option<&str>,
    cluster: &ClusterInfo,
    came: &[u64],
    left: &[u64],
) -> Result<(), Failure> {
    let Some(name) = name else { return Ok(()) };
    Contexts::update(|all| {
        let context = all.get_mut(name)?;
        follow_list(&mut context.urls, cluster, |m| &m.http, came, left);
        // A learner is no initial member, so `add_voters` has not listed its name.
        let nodes = context.nodes.iter().filter_map(|node| node.parse().ok());
        let names: Vec<_> = nodes
            .map(|node: PeerAddress| node.host.to_string())
            .collect();
        let is_listed = |m: &&MemberInfo| !left.is_empty() || names.contains(&m.name);
        let voters = cluster.members.iter().filter(is_listed).map(|m| m.id);
        let voters: Vec<_> = voters.filter(|id| came.contains(id)).collect();
        follow_list(&mut context.nodes, cluster, |m| &m.peer, &voters, left);
        Ok(())
    })
}

/// Leaves a list alone that has other addresses than the advertised ones, such as a load balancer's.
fn follow_list(
    list: &mut Vec<String>,
    cluster: &ClusterInfo,
    address_of: fn(&MemberInfo) -> &String,
    came: &[u64],
    left: &[u64],
) {
    let parse = |text: &str| match text.parse::<Endpoint>() {
        Ok(url) => url.host_and_port().parse::<PeerAddress>().ok(),
        Err(_) => text.parse().ok(),
    };
    let is_of = |entry: &str, member: &MemberInfo| {
        parse(entry).is_some_and(|entry| Some(entry) == parse(address_of(member)))
    };
    let members = || cluster.members.iter();
    let mut earlier = members().filter(|member| !came.contains(&member.id));
    if !earlier.any(|member| list.iter().any(|entry| is_of(entry, member))) {
        return;
    }
    let new = members().filter(|m| came.contains(&m.id) && parse(address_of(m)).is_some());
    let new: Vec<_> = new.collect();
    let is_outdated = |entry: &String| {
        let mut owners = members().filter(|member| is_of(entry, member)).peekable();
        let host = parse(entry).map(|entry| entry.host.to_string());
        match owners.peek() {
            Some(_) => owners.all(|member| left.contains(&member.id)),
            // An entry that was derived from a name.
            None => new.iter().any(|member| Some(&member.name) == host.as_ref()),
        }
    };
    let mut updated: Vec<_> = list.iter().filter(|it| !is_outdated(it)).cloned().collect();
    for member in &new {
        if !updated.iter().any(|entry| is_of(entry, member)) {
            updated.push(address_of(member).clone());
        }
    }
    if !updated.is_empty() {
        *list = updated;
    }
}

fn with_host(url: &Endpoint, host: &str) -> String {
    let scheme = if url.is_https() { "https" } else { "http" };
    let address = url.host_and_port();
    let port = address.rsplit(':').next().unwrap_or_default();
    if host.contains(':') {
        format!("{scheme}://[{host}]:{port}")
    } else {
        format!("{scheme}://{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_advertised_addresses_follows_a_replacement() {
        let member = |id| MemberInfo {
            id,
            name: format!("n{id}"),
            http: format!("https://h:{id}"),
            ..MemberInfo::default()
        };
        let cluster = ClusterInfo {
            members: [1, 2, 3].map(member).into(),
            ..ClusterInfo::default()
        };
        for (before, after) in [
            (
                "https://h:1 https://H:2/ https://n3:1",
                "https://h:1 https://h:3",
            ),
            ("https://h:2", "https://h:3"),
            ("https://balancer", "https://balancer"),
        ] {
            let mut urls = before.split(' ').map(str::to_owned).collect();
            follow_list(&mut urls, &cluster, |m| &m.http, &[3], &[2]);
            assert_eq!(urls.join(" "), after);
        }
    }

    #[test]
    fn the_host_of_a_remaining_member_is_not_vacated() {
        let member = MemberInfo {
            name: "c.old".to_owned(),
            http: "https://c.new:7600".to_owned(),
            peer: "c.inner:7610".to_owned(),
            ..MemberInfo::default()
        };
        let cluster = ClusterInfo {
            members: vec![member],
            ..ClusterInfo::default()
        };
        let of = |names: [&str; 3]| unused_hosts(&cluster, &names.map(str::to_owned));
        assert_eq!(of(["c.new", "c.inner", "d"]), ["d"]);
        assert_eq!(of(["c.new", "c.inner", "c.old"]).len(), 3);
    }
}
