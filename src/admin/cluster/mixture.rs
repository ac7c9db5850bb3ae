//! Reports nodes that differ in version or timing profile.

use std::collections::BTreeMap;

use evermind_client::{ClusterInfo, MemberInfo};

/// Formats the cluster version, with upgrade instructions if a member supports a higher version.
pub(super) fn cluster_version(cluster: &ClusterInfo) -> String {
    let cluster_version = cluster.cluster_version;
    let highest = cluster
        .members
        .iter()
        .map(|member| member.max_cluster_version)
        .max();
    let Some(highest) = highest.filter(|highest| *highest > cluster_version) else {
        return format!("cluster version {cluster_version}");
    };
    let older = cluster
        .members
        .iter()
        .filter(|member| member.max_cluster_version < highest);
    let older: Vec<_> = older.map(MemberInfo::label).collect();
    if older.is_empty() {
        return format!(
            "cluster version {cluster_version}; `evermind cluster upgrade` raises it to {highest}"
        );
    }
    format!(
        "cluster version {cluster_version}; to raise it to {highest}, first upgrade or remove {}",
        older.join(" and ")
    )
}

/// Returns a warning that lists the nodes by timing profile, if the profiles differ.
pub(crate) fn timings<'a>(known: impl Iterator<Item = &'a ClusterInfo>) -> Option<String> {
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for node in known.filter(|node| !node.timing.is_empty()) {
        nodes
            .entry(&node.timing)
            .or_default()
            .push(node.id.to_string());
    }
    let all = nodes
        .iter()
        .map(|(timing, ids)| format!("{timing} (node {})", ids.join(", ")));
    let all = all.collect::<Vec<_>>().join("; ");
    (nodes.len() > 1)
        .then(|| format!("different --timing profiles can cause unnecessary elections: {all}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, timing: &str, cluster_versions: [u8; 2]) -> ClusterInfo {
        let member = |(id, cluster_version)| MemberInfo {
            id,
            max_cluster_version: cluster_version,
            ..MemberInfo::default()
        };
        ClusterInfo {
            id,
            timing: timing.to_owned(),
            cluster_version: 1,
            members: (1..).zip(cluster_versions).map(member).collect(),
            ..ClusterInfo::default()
        }
    }

    #[test]
    fn the_nodes_that_differ_are_named() {
        let nodes = [
            node(1, "lan", [1, 1]),
            node(2, "lan", [2, 1]),
            node(3, "wan", [2, 2]),
        ];
        assert_eq!(cluster_version(&nodes[0]), "cluster version 1");
        assert!(cluster_version(&nodes[1]).ends_with("remove node 2"));
        assert!(cluster_version(&nodes[2]).ends_with("raises it to 2"));
        assert_eq!(timings(nodes[..2].iter()), None);
        assert!(
            timings(nodes.iter())
                .is_some_and(|text| text.ends_with("lan (node 1, 2); wan (node 3)"))
        );
    }
}
