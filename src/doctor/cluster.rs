//! Cluster checks: queries the nodes and compares their responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use evermind_client::{
    Client, ClusterInfo, Code, ConnectError, Endpoint, Error, LOOKUP_TIMEOUT, MemberInfo, Resolver,
};
use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_process::exit::Failure;
use evermind_raft::api::DATE_TOLERANCE_MS;
use futures_util::future::join_all;

use super::finding::{Finding, Severity};
use super::{majority, progress};
use crate::admin::cluster::status::hold_off;
use crate::admin::cluster::views::{self, View, query_all};
use crate::admin::cluster::{mismatch, reachability};
use crate::cli::client_error::to_failure;
use crate::cli::status_connection::StatusConnection;

/// The clock skew that triggers a warning. A smaller difference may be a measurement error, caused
/// by network latency and by timestamps that have a resolution of 1 s.
const CLOCKS_DIFFER: Duration = Duration::from_secs(5);

/// Checks the cluster. If this machine runs a node (`is_node`), also resolves the peer addresses.
/// If that node has a Redis listener, also connects to the Redis ports.
pub(super) async fn check(
    connection: &StatusConnection,
    is_node: bool,
    redis_port_distance: Option<u16>,
) -> Vec<Finding> {
    let (client, is_operator) = match connection.client_of_all() {
        Ok(client) => client,
        Err(_) if is_node && connection.lacks_credential() => {
            let message = "the cluster was not checked: no admin token or API key given";
            let hint = "run `evermind doctor` where the context is, or set --url, --ca-file and --admin-token-file";
            return vec![Finding {
                severity: Severity::Note,
                ..Finding::warning("cluster", message, hint)
            }];
        }
        Err(failure) => return vec![of_failure("connection", failure)],
    };
    // First, so that an idle cluster has recent syncs to report.
    let writes = progress::write_everywhere(&client, is_operator).await;
    let views = query_all(&client, is_operator).await;
    // The other checks would mix data from two clusters.
    if let Some(failure) = views::mixed_clusters_error(&views) {
        return vec![of_failure("cluster", failure)];
    }
    let mut findings = Vec::new();
    findings.extend(other_cluster(&client, &views));
    let has_committed = views::statuses(&writes).any(|node| node.committed == Some(true));
    findings.extend(majority::check(&views, has_committed));
    findings.extend(
        reachability::warning(&views)
            .map(|why| Finding::warning("network", why, reachability::HINT)),
    );
    findings.extend(progress::writes(&writes, &views));
    findings.extend(progress::causes(&views));
    let known = views::statuses(&views);
    findings.extend(restoring(known.clone()));
    findings.extend(super::backups::check(known.clone()));
    findings.extend(known.clone().filter_map(super::issuers::check));
    findings.extend(known.clone().filter_map(super::redis::refused_scripts));
    if let Some(finding) = mismatch::election_timeouts(known.clone()) {
        findings.push(Finding::warning(
            "timing",
            finding,
            "restart the nodes one at a time with the same --election-timeout",
        ));
    }
    if let Some(newest) = known.max_by_key(|info| (info.term, info.applied_index)) {
        findings.push(versions(newest, &views));
        findings.extend(super::regions::check(newest));
        findings.extend(date(newest));
        findings.push(names(newest, is_node).await);
        if let Some(distance) = redis_port_distance {
            findings.push(super::redis::check(newest, distance).await);
        }
    }
    if has_committed {
        findings.extend(super::freezes::check(&client, is_operator).await);
        findings.extend(super::warnings::check(&client, is_operator).await);
    }
    findings.extend(clocks(&client).await);
    let may_be_up = majority::may_be_up(&views);
    let mut silent: Vec<_> = views
        .into_iter()
        .filter_map(|view| unresponsive(view, is_operator, &may_be_up))
        .collect();
    silent.dedup_by(|one, other| one.message == other.message);
    findings.extend(silent);
    findings
}

fn of_failure(check: &'static str, failure: Failure) -> Finding {
    let hint = failure.hint.unwrap_or_default();
    Finding::error(check, failure.message, hint)
}

/// Returns a finding for a node whose query failed. The nodes at `may_be_up` need no start.
fn unresponsive(
    (endpoint, view): View,
    is_operator: bool,
    may_be_up: &[Endpoint],
) -> Option<Finding> {
    let error = view.err()?;
    let text = error.to_string();
    if let Error::Refused(problem) = &error
        && matches!(
            problem.code,
            Code::Unauthorized | Code::LicenceInactive | Code::Forbidden
        )
    {
        if is_operator {
            return Some(of_failure("admin token", to_failure(error)));
        }
        return Some(Finding::error(
            "API key",
            text,
            "use the admin token; or create a key with `evermind keys create`, and pass it in --api-key-file or EVERMIND_API_KEY",
        ));
    }
    if let Error::Refused(problem) = &error {
        let message = format!("{endpoint}: {}", problem.message);
        let hint = match problem.code {
            Code::NoCluster => "the node has no data, and waits for a cluster; if it should have data, check that its disk is mounted".to_owned(),
            _ => to_failure(error).hint.unwrap_or_default(),
        };
        return Some(Finding::warning("node", message, hint));
    }
    if error.connect_error() == Some(ConnectError::CertificateExpired) {
        return Some(Finding::error(
            "certificate",
            format!("the certificate of {endpoint} has expired"),
            "check the clocks; with your own CA, replace the files of --tls-cert and --tls-key on that node, which reloads them without a restart",
        ));
    }
    let is_down = matches!(error, Error::Unreachable { .. })
        && matches!(error.connect_error(), None | Some(ConnectError::NotTls));
    if !is_down {
        let failure = to_failure(error);
        let hint = failure.hint.unwrap_or_default();
        return Some(Finding::warning("node", failure.message, hint));
    }
    if may_be_up.contains(&endpoint) {
        return Some(Finding::warning("node", text, reachability::HINT));
    }
    Some(Finding::warning(
        "node",
        text,
        "start the node with `evermind serve` or `systemctl start evermind`, and check its log for why it stopped",
    ))
}

/// Fails the check if the nodes belong to another cluster than the context records.
fn other_cluster(client: &Client, views: &[View]) -> Option<Finding> {
    let expected = format!("{:08x}", client.cluster_identity()?.id);
    let mut found = views::statuses(views).map(|info| &info.cluster_id);
    let found = found.find(|id| !id.is_empty() && **id != expected)?;
    Some(Finding::error(
        "cluster",
        format!(
            "the nodes belong to the cluster {found}, but the context records the cluster {expected}"
        ),
        "stop these nodes if their cluster was restored or replaced; otherwise run `evermind context set --forget-cluster`",
    ))
}

/// Reports a cluster that grants nothing yet, because it was restored from a backup.
fn restoring<'a>(known: impl Iterator<Item = &'a ClusterInfo>) -> Option<Finding> {
    Some(Finding::error(
        "restore",
        hold_off(known)?,
        crate::admin::backup::hold_off::END,
    ))
}

fn versions(cluster: &ClusterInfo, views: &[View]) -> Finding {
    const CHECK: &str = "versions";
    let mut nodes: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut unknown = None;
    for member in &cluster.members {
        match views::self_report(views, member).version.as_str() {
            "" => unknown = unknown.or(Some(member)),
            version => nodes.entry(version).or_default().push(member.label()),
        }
    }
    if let Some(member) = unknown.filter(|_| nodes.len() <= 1) {
        return Finding::ok(
            CHECK,
            format!(
                "not compared: {} has not reported its version yet",
                member.label()
            ),
        );
    }
    if let [version] = nodes.keys().collect::<Vec<_>>()[..] {
        if *version == env!("CARGO_PKG_VERSION") && cluster.cluster_version < CLUSTER_VERSION_MAX {
            return Finding::warning(
                CHECK,
                format!("every node runs {version}, but the cluster version has not been raised"),
                "finalise the upgrade with `evermind cluster upgrade`",
            );
        }
        return Finding::ok(CHECK, format!("every node runs {version}"));
    }
    let nodes = nodes
        .iter()
        .map(|(version, labels)| format!("{version} on {}", labels.join(", ")));
    Finding::warning(
        CHECK,
        format!(
            "the nodes run different versions: {}",
            nodes.collect::<Vec<_>>().join("; ")
        ),
        "upgrade the remaining nodes, then run `evermind cluster upgrade`",
    )
}

/// Checks that the members' addresses resolve on this machine.
async fn names(cluster: &ClusterInfo, is_node: bool) -> Finding {
    const CHECK: &str = "addresses";
    let own = |member: &MemberInfo| {
        let http: Option<Endpoint> = member.http.parse().ok();
        let http = http.map_or_else(String::new, |http| http.host_and_port());
        let peer = if is_node { member.peer.as_str() } else { "" };
        [http, peer.to_owned()]
    };
    let all: BTreeSet<_> = cluster.members.iter().flat_map(own).collect();
    let resolver = Resolver::system();
    let all = all.iter().filter(|address| !address.is_empty());
    let faults = all.map(async |address| {
        let error = resolver.resolve(address, LOOKUP_TIMEOUT).await.err()?;
        Some(format!("this machine cannot resolve {address}: {error}"))
    });
    let fault = join_all(faults).await.into_iter().flatten().next();
    match fault {
        None => Finding::ok(CHECK, "all member addresses resolve"),
        Some(fault) => Finding::error(
            CHECK,
            fault,
            "add the name to DNS or /etc/hosts, or start that node with another --advertise-http and --advertise-peer",
        ),
    }
}

/// Fails the check if the cluster's date, by which licences and API keys expire, is in the future.
fn date(cluster: &ClusterInfo) -> Option<Finding> {
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?;
    let ahead = Duration::from_millis(cluster.date_ms).saturating_sub(now);
    if ahead <= Duration::from_millis(DATE_TOLERANCE_MS) {
        return None;
    }
    let ahead = humantime::format_duration(Duration::from_secs(ahead.as_secs()));
    let message = format!(
        "the cluster's date is {ahead} ahead of this machine's clock, so licences and API keys expire early"
    );
    let hint = "correct the clocks; the cluster sets its date back once the leader and a majority of the voters agree";
    Some(Finding::error("date", message, hint))
}

/// Checks clock skew. Licence and API key expiry depend on the nodes' clocks; leases do not.
async fn clocks(client: &Client) -> Option<Finding> {
    const CHECK: &str = "clocks";
    let mut worst = None;
    for endpoint in client.endpoints() {
        let Ok(Some(theirs)) = client.clock(endpoint).await else {
            continue;
        };
        let ours = SystemTime::now();
        let difference = ours
            .duration_since(theirs)
            .unwrap_or_else(|error| error.duration());
        worst = worst.max(Some((difference, endpoint.to_string())));
    }
    let (difference, endpoint) = worst?;
    if difference < CLOCKS_DIFFER {
        let finding = "the clocks of this machine and the reachable nodes agree";
        return Some(Finding::ok(CHECK, finding));
    }
    let difference = humantime::format_duration(Duration::from_secs(difference.as_secs()));
    Some(Finding::warning(
        CHECK,
        format!("the clocks of {endpoint} and this machine differ by {difference}"),
        "enable NTP on the machine with the wrong time: timedatectl set-ntp true",
    ))
}
