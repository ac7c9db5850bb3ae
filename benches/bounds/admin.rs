//! The most expensive states and inputs of the commands on accounts, members and the audit log.

use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::{
    Action, AuditEntry, AuditId, ChangeMember, KeyHash, MemberReport, UpdateLicence,
};
use evermind_lock::key_terms::{KeyTerms, Permissions};
use evermind_lock::limits::{
    API_KEYS_MAX, API_KEYS_PER_LICENCE_MAX, AUDIT_EVENTS_MAX, AUDIT_TEXT_BYTES_MAX, CLEANUP_BUDGET,
    KEYS_PER_REQUEST_MAX, LICENCES_MAX, LOGOUTS_PER_GROUP_MAX, MEMBERS_MAX,
};
use evermind_lock::logout::{Login, LoginGroup};
use evermind_lock::member::{InitialMember, Initialize, JoinMember, NodeInfo, Role};
use evermind_lock::names::AuditText;
use evermind_lock::names::NodeName;

use crate::states::{NAMES, key_set};
use crate::world::{Tenant, World, bytes, key, text};

/// Returns a tenant whose API key has heavy waits on 64 keys, and whose licence is full of keys.
fn waiting_tenant(w: &mut World) -> (Tenant, KeyHash) {
    let mut tenant = w.tenant();
    for _ in 1..API_KEYS_PER_LICENCE_MAX {
        tenant.key = w.api_key(tenant.secret, None).unwrap();
    }
    let hash = KeyHash(bytes(w.number() - 1));
    w.crowded_keys(&tenant, &tenant, None);
    (tenant, hash)
}

pub(crate) fn revoke_licence(w: &mut World) -> Action {
    Action::RevokeLicence(waiting_tenant(w).0.licence)
}

pub(crate) fn delete_api_key(w: &mut World) -> Action {
    let (tenant, hash) = waiting_tenant(w);
    let licence = tenant.secret;
    Action::DeleteApiKey { licence, hash }
}

pub(crate) fn delete_api_key_by_id(w: &mut World) -> Action {
    let (Tenant { licence, key, .. }, _) = waiting_tenant(w);
    Action::DeleteApiKeyById { licence, key }
}

/// The renewal removes heavy waits from 64 queues, and then one that is in all of them.
pub(crate) fn renew_licence(w: &mut World) -> Action {
    let tenant = w.tenant();
    let expiring = w.expiring(&tenant);
    let held = w.request(&tenant, key_set(0));
    w.acquire(held);
    let single = |number| w.request(&expiring, key(number % KEYS_PER_REQUEST_MAX));
    let mut waits: Vec<_> = (0..CLEANUP_BUDGET as usize).map(single).collect();
    waits.push(w.request(&expiring, key_set(0)));
    w.full_clients(&tenant, waits.len() * NAMES);
    w.heavy_waits(&waits);
    w.fill_queues(&expiring, &[key_set(0)]);
    Action::UpdateLicence(UpdateLicence {
        licence: expiring.licence,
        name: None,
        limit: None,
        expires_ms: Some(None),
    })
}

pub(crate) fn create_licence(w: &mut World) -> Action {
    let tenant = w.tenant().id;
    Action::CreateLicence(w.new_licence(tenant, None))
}

pub(crate) fn create_api_key(w: &mut World) -> Action {
    Action::CreateApiKey {
        licence: w.tenant().secret,
        hash: KeyHash(bytes(w.number())),
        terms: None,
    }
}

pub(crate) fn issue_api_key(w: &mut World) -> Action {
    Action::IssueApiKey {
        licence: w.tenant().licence,
        hash: KeyHash(bytes(w.number())),
        terms: KeyTerms {
            name: None,
            expires_ms: None,
            prefix: None,
            permissions: Permissions::DEFAULT,
        },
    }
}

/// The new key displaces the oldest.
pub(crate) fn add_api_key(w: &mut World) -> Action {
    let tenant = w.tenant().id;
    let add = |w: &mut World| Action::AddApiKey {
        hash: KeyHash(bytes(w.number())),
        tenant: tenant.clone(),
    };
    for _ in 0..API_KEYS_PER_LICENCE_MAX {
        let add = add(w);
        w.must(add);
    }
    add(w)
}

fn audit_text() -> AuditText {
    AuditText::new(&text(0, AUDIT_TEXT_BYTES_MAX)).unwrap()
}

pub(crate) fn begin_audit(w: &mut World) -> Action {
    let begin = Action::BeginAudit(AuditEntry {
        by: audit_text(),
        address: audit_text(),
        request: audit_text(),
        action: audit_text(),
        details: audit_text(),
    });
    for _ in 0..AUDIT_EVENTS_MAX {
        w.must(begin.clone());
    }
    begin
}

pub(crate) fn end_audit(w: &mut World) -> Action {
    begin_audit(w);
    let (event, outcome) = (AuditId(1), audit_text());
    Action::EndAudit { event, outcome }
}

/// The highest id of the initial members, which leave room for one more.
const LAST_NODE: u64 = MEMBERS_MAX as u64 - 1;

fn info() -> NodeInfo {
    NodeInfo {
        cluster_version: CLUSTER_VERSION_MAX,
        ..NodeInfo::default()
    }
}

fn report(node: u64) -> Action {
    let (disk, info) = (node.into(), info());
    Action::RecordMember(MemberReport { node, disk, info })
}

fn members(w: &mut World) {
    let initialize = initialize_cluster(w);
    w.must(initialize);
    for node in 1..=LAST_NODE {
        w.must(report(node));
    }
}

pub(crate) fn record_member(w: &mut World) -> Action {
    members(w);
    report(1_000)
}

/// Returns one of the longest names. They differ only at the end.
fn node_name(node: u64) -> NodeName {
    NodeName::new(&format!("{}{node:03}", "a.".repeat(125))).expect("a valid name")
}

/// The last member has no name.
pub(crate) fn initialize_cluster(_: &mut World) -> Action {
    let member = |node| InitialMember {
        name: (node < LAST_NODE).then(|| node_name(node)),
        peer: format!("{}:7610", node_name(node)),
    };
    Action::Initialize(Initialize {
        cluster_version: CLUSTER_VERSION_MAX,
        global_prefix: "evermind".to_owned(),
        members: (1..=LAST_NODE).map(|node| (node, member(node))).collect(),
        first_token: 1,
        hold_off_ms: 0,
    })
}

fn named_members(w: &mut World) {
    let initialize = initialize_cluster(w);
    w.must(initialize);
}

pub(crate) fn withdraw_name(w: &mut World) -> Action {
    named_members(w);
    let (name, role) = (node_name(1), Role::Leaving);
    Action::AdmitName { name, role }
}

pub(crate) fn join_member(w: &mut World) -> Action {
    named_members(w);
    let name = node_name(1);
    let peer = format!("{name}:7610");
    let (disk, info) = (0, NodeInfo { peer, ..info() });
    Action::JoinMember(JoinMember { name, disk, info })
}

pub(crate) fn name_member(w: &mut World) -> Action {
    named_members(w);
    let (node, name) = (LAST_NODE, node_name(LAST_NODE));
    Action::NameMember { node, name }
}

pub(crate) fn change_member(w: &mut World) -> Action {
    members(w);
    Action::ChangeMember(ChangeMember {
        node: LAST_NODE,
        role: Role::Leaving,
        replaces: None,
    })
}

pub(crate) fn remove_member(w: &mut World) -> Action {
    let leave = change_member(w);
    w.must(leave);
    Action::RemoveMember(LAST_NODE)
}

/// Nearly the most licences and API keys expire in this entry, and become valid again.
pub(crate) fn rewind_date(w: &mut World) -> Action {
    // The backlog needs tenants too.
    for _ in 0..LICENCES_MAX - 256 {
        let tenant = w.tenant_id();
        let expires_ms = w.scattered_ms();
        let create = w.new_licence(tenant, Some(expires_ms));
        let secret = create.key;
        w.must(Action::CreateLicence(create));
        for _ in 0..API_KEYS_MAX / LICENCES_MAX {
            let expires_ms = w.scattered_ms();
            w.api_key(secret, Some(expires_ms)).unwrap();
        }
    }
    Action::RewindDate(0)
}

/// The logout displaces the oldest of its group.
pub(crate) fn log_out(w: &mut World) -> Action {
    let end = |expires_ms| {
        let id = [0; 12];
        Action::LogOut(LoginGroup([0; 8]), Login { expires_ms, id })
    };
    for expires_ms in 0..LOGOUTS_PER_GROUP_MAX as u64 {
        w.must(end(expires_ms));
    }
    end(u64::MAX)
}

pub(crate) fn end_hold_off(_: &mut World) -> Action {
    Action::EndHoldOff
}

pub(crate) fn raise_cluster_version(w: &mut World) -> Action {
    members(w);
    Action::RaiseClusterVersion(CLUSTER_VERSION_MAX)
}
