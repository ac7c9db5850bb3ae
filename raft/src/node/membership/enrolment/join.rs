//! An empty node's attempts to join a running cluster: under its name, or with a token.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::data_dir::{ClusterId, Enrolment};
use tokio::time::sleep;

use super::newcomer::Newcomer;
use crate::node::lifecycle::config::{JoinConfig, StartError};
use crate::peer::{EnrolReply, EnrolRequest, JoinToken, Replaces, ask, survey, survey_all};

/// Timeout of a join request. Long, because the contacted member may have to wait for an election.
const JOIN_WITHIN: Duration = Duration::from_secs(12);

/// The pause between two attempts. With seeds it doubles, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The nodes of a new cluster do not start at the same moment, so a shorter wait is not logged.
const LOG_AFTER: Duration = Duration::from_secs(5);

/// The addresses of the other members.
type Peers = BTreeMap<NodeId, String>;

/// Joins a cluster. Never returns if there is none to join. Only a node without seeds gives up.
pub(super) async fn run(node: &Newcomer<'_>, bootstraps: bool) -> Result<Peers, StartError> {
    if let Some(join) = node.join
        && let Some(token) = join.token
    {
        match with_token(node, join, token).await {
            Err(error) if !node.seeds.is_empty() => node.waiting.set_reason(error.to_string()),
            ended => return ended,
        }
    }
    if node.seeds.is_empty() {
        return without_seeds(node, bootstraps).await;
    }
    // Without a majority, the first request to join lasts until its timeout.
    node.waiting.set_usual_reason(format!(
        "the data directory of {} is empty, and its seeds have not answered yet; a join needs a majority of the voters",
        node.name
    ));
    let mut pause = PAUSE_MIN;
    while node.enrolment().settled().is_none() {
        if let Some(peers) = by_name(node).await {
            return Ok(peers);
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
    pending().await
}

async fn without_seeds<T>(node: &Newcomer<'_>, bootstraps: bool) -> T {
    loop {
        sleep(LOG_AFTER).await;
        if !bootstraps && node.enrolment().settled().is_none() {
            node.waiting.set_reason(
                "this node's data directory is empty, and it belongs to no cluster; hint: for a new cluster, start \
                 one of its nodes with --found; to join a cluster, or to replace a node that lost its disk, get a \
                 token with `evermind cluster token`, and start this node with --join and --join-token-file"
                    .to_owned(),
            );
        }
    }
}

/// Surveys the seeds once, and joins if they name one cluster that admits this node's name.
/// Otherwise reports the reason.
async fn by_name(node: &Newcomer<'_>) -> Option<Peers> {
    let (name, waiting) = (node.name, node.waiting);
    let (mut seeds, failures) = survey_all(node.endpoint, node.seeds).await;
    seeds.retain(|seed| seed.survey.cluster.is_some());
    let clusters: BTreeSet<_> = seeds.iter().filter_map(|s| s.survey.cluster).collect();
    let Some(&cluster) = clusters.first() else {
        let silent = failures.first().map_or_else(String::new, |(seed, why)| {
            format!(" ({seed} does not respond: {why})")
        });
        waiting.set_usual_reason(format!(
            "the data directory of {name} is empty, and no seed belongs to a cluster{silent}; hint: to create a \
             cluster, run `evermind cluster bootstrap`, with --from or --new-cluster after the loss of all disks"
        ));
        return None;
    };
    if let Some(other) = seeds.iter().find(|s| s.survey.cluster != Some(cluster)) {
        let one = seeds.iter().find(|s| s.survey.cluster == Some(cluster))?;
        waiting.set_reason(format!(
            "{name} joins no cluster, because its seeds {} and {} belong to different clusters; hint: stop the nodes \
             of the obsolete cluster, or correct the seeds",
            one.address, other.address
        ));
        return None;
    }
    // Seeds whose log is not applied yet report no members, and so cannot tell.
    if seeds.iter().all(|seed| seed.survey.members.is_empty()) {
        waiting.set_usual_reason(format!(
            "the data directory of {name} is empty, and the cluster of its seeds is still starting"
        ));
        return None;
    }
    let address = &node.endpoint.identity.info.peer;
    let occupant = seeds.iter().find_map(|seed| {
        let here = seed.survey.members.iter().filter(|m| m.peer == *address);
        let mut names = here.filter_map(|member| member.name.clone());
        names.find(|name| seed.survey.admitted.contains(name))
    });
    if !evermind_lock::mutant!(JoinWithoutAdmission) {
        seeds.retain(|seed| seed.survey.admitted.contains(name));
    }
    if seeds.is_empty() {
        let hint = match occupant {
            Some(old) => format!(
                "{address} is the address of the member {old}: to replace it, start this node with `--name {old}`"
            ),
            None => format!("to add this node, run `evermind cluster add {name}`"),
        };
        waiting.set_reason(format!(
            "the cluster has not admitted the name {name}; hint: {hint}"
        ));
    }
    let name = name.clone();
    let request = EnrolRequest::JoinByName { cluster, name };
    for seed in seeds {
        let why = match ask_to_join(node, &seed.target, &request).await {
            Ok(joined) => return Some(record(node, joined, seed.survey.first_token).await),
            Err(NotJoined::Refused(why) | NotJoined::NotNow(why)) => why,
        };
        waiting.set_reason(not_yet(&seed.address, &why));
    }
    None
}

async fn with_token(
    node: &Newcomer<'_>,
    join: &JoinConfig,
    token: JoinToken,
) -> Result<Peers, StartError> {
    let role = join.role;
    let request = match token.replaces() {
        Replaces::ByAddress => EnrolRequest::Join { token, role },
        replaces => EnrolRequest::JoinReplacing {
            token,
            role,
            replaces,
        },
    };
    loop {
        for address in &join.members {
            match ask_to_join(node, address, &request).await {
                Ok(joined) => {
                    let replies = survey(node.endpoint, address).await.unwrap_or_default();
                    let surveys = replies.iter().map(|reply| &reply.survey);
                    let own = surveys.filter(|survey| survey.cluster == Some(joined.cluster));
                    let first_token = own.map(|survey| survey.first_token).max();
                    return Ok(record(node, joined, first_token.unwrap_or_default()).await);
                }
                Err(NotJoined::Refused(why)) => return Err(StartError::NotJoined { why }),
                Err(NotJoined::NotNow(why)) => node.waiting.set_reason(not_yet(address, &why)),
            }
        }
        sleep(PAUSE_MIN).await;
    }
}

fn not_yet(address: &str, why: &str) -> String {
    format!("cannot join the cluster yet through {address}: {why}")
}

struct Joined {
    cluster: ClusterId,
    id: NodeId,
    peers: Peers,
}

enum NotJoined {
    Refused(String),
    NotNow(String),
}

async fn ask_to_join(
    node: &Newcomer<'_>,
    address: &str,
    request: &EnrolRequest,
) -> Result<Joined, NotJoined> {
    let asked = ask(node.endpoint, address, request, JOIN_WITHIN).await;
    let (_, reply) = asked.map_err(|error| NotJoined::NotNow(error.to_string()))?;
    match reply {
        EnrolReply::Joined {
            cluster,
            node: id,
            peers,
        } => Ok(Joined {
            cluster,
            id,
            peers: peers.into_iter().collect(),
        }),
        EnrolReply::Refused(why) => Err(NotJoined::Refused(why)),
        EnrolReply::NotNow(why) => Err(NotJoined::NotNow(why)),
        _ => Err(NotJoined::NotNow("unexpected reply".to_owned())),
    }
}

/// Durably records a join. Never returns if the write fails, or a bootstrap has enrolled this node
/// meanwhile: another branch of the enrolment then ends it.
async fn record(node: &Newcomer<'_>, joined: Joined, first_token: u64) -> Peers {
    let member = node.member_of(joined.cluster, first_token);
    if !node.settle(joined.id, Enrolment::Member, member) {
        pending::<()>().await;
    }
    tracing::info!(node = joined.id, name = %node.name, "joined the cluster");
    joined.peers
}
