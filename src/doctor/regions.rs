//! Checks that a cluster in several regions survives the loss of each one.

use std::collections::BTreeMap;

use evermind_client::ClusterInfo;

use super::finding::Finding;

/// Returns `None` unless the voters have different region labels.
pub(super) fn check(cluster: &ClusterInfo) -> Option<Finding> {
    const CHECK: &str = "regions";
    let voters = cluster.members.iter().filter(|member| member.voter);
    let mut regions: BTreeMap<&str, usize> = BTreeMap::new();
    for voter in voters.clone().filter(|voter| !voter.region.is_empty()) {
        *regions.entry(&voter.region).or_default() += 1;
    }
    if regions.len() < 2 {
        return None;
    }
    let (region, count) = regions.into_iter().max_by_key(|(_, count)| *count)?;
    let all = voters.count();
    if all - count > all / 2 {
        let message = "a majority of the voters survives the loss of any one region";
        return Some(Finding::ok(CHECK, message));
    }
    Some(Finding::warning(
        CHECK,
        format!("the region {region} has {count} of {all} voters, so its loss stops the cluster"),
        "spread the voters over at least three regions, with fewer than half of them in each",
    ))
}

#[cfg(test)]
mod tests {
    use evermind_client::MemberInfo;

    use super::*;
    use crate::doctor::finding::Severity;

    /// Each letter is the region of a member. Upper case is a learner, and `-` has no label.
    fn severity(regions: &str) -> Option<Severity> {
        let member = |region: char| MemberInfo {
            voter: !region.is_uppercase(),
            region: region
                .to_lowercase()
                .filter(|label| *label != '-')
                .collect(),
            ..MemberInfo::default()
        };
        let cluster = ClusterInfo {
            members: regions.chars().map(member).collect(),
            ..ClusterInfo::default()
        };
        check(&cluster).map(|finding| finding.severity)
    }

    #[test]
    fn no_region_may_have_half_of_the_voters() {
        for regions in ["aab", "aabC", "aabc", "aaabc"] {
            assert_eq!(severity(regions), Some(Severity::Warning), "{regions}");
        }
        for regions in ["abc", "abcA", "ab-", "aabbc"] {
            assert_eq!(severity(regions), Some(Severity::Ok), "{regions}");
        }
        for regions in ["---", "aaa", "aa-", "aaaB"] {
            assert_eq!(severity(regions), None, "{regions}");
        }
    }
}
