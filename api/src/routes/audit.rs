//! The audit log. Each administrative change creates an event in the replicated state, and a log
//! line on the node that served it.
//!
//! Both contain ids, never secrets. The event is written before the change, so no change goes
//! unaudited. A request that is rejected before anything is proposed, for example for an invalid
//! admin token, writes nothing.

pub(crate) mod listing;

use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::FromRequestParts;
use data_encoding::HEXLOWER;
use evermind_lock::command::{Action, AuditEntry, AuditId};
use evermind_lock::freeze::{FreezeKey, FreezeTarget};
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::limits::{AUDIT_TEXT_BYTES_MAX, NO_EXPIRY};
use evermind_lock::names::AuditText;
use evermind_lock::outcome::Outcome;
use evermind_lock::trust_rule::{KeySource, TrustRule};
use evermind_protocol::Code;
use evermind_raft::api::NodeError;
use http::request::Parts;
use http::{HeaderValue, Response};
use serde_json::json;
use tokio::sync::oneshot;

use crate::backend::Backend;
use crate::contract::accounts::permission_words;
use crate::contract::cluster::wanted_role;
use crate::contract::dates;
use crate::contract::ids::{key_id, licence_id, session_name};
use crate::contract::problem::Problem;
use crate::contract::secrets::hash;
use crate::request::auth::Actor;
use crate::request::extract::{Operator, connection};
use crate::request::respond;
use crate::request::state::AppState;
use crate::request::timeout::poll_or_timeout;

/// Values in an audit event's details are never truncated to fewer bytes than this.
const VALUE_BYTES_MIN: usize = 96;

/// The request id, attached to every routed request as an extension.
#[derive(Clone)]
pub(crate) struct RequestId(pub(crate) HeaderValue);

pub(crate) struct Sender {
    /// The address of the client, or of a proxy in front of the node.
    pub(crate) address: IpAddr,
    request: RequestId,
}

impl<S: Sync> FromRequestParts<S> for Sender {
    type Rejection = Problem;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Problem> {
        let request = head.extensions.get::<RequestId>();
        Ok(Self {
            address: connection(head).address,
            request: request
                .expect("the server assigns each request an id before routing")
                .clone(),
        })
    }
}

/// The audit record of an administrative change in progress. Logs the change when dropped.
pub(crate) struct Record {
    sender: Sender,
    by: Actor,
    action: &'static str,
    /// The object that an administrative change affects, and the change's parameters, as name-value
    /// pairs. People read them, so the names are the manual's terms, not the fields of the JSON.
    details: Vec<(&'static str, String)>,
    /// The id of the licence, API key or node that the audited change created, if any.
    created: Option<String>,
    outcome: &'static str,
}

impl Record {
    pub(crate) fn of(sender: Sender, by: Actor, action: &'static str) -> Self {
        let details = match &by {
            Actor::AdminToken(_) | Actor::ApiKey(_, None) => Vec::new(),
            Actor::ApiKey(_, Some(token)) => vec![("subject", quoted(&token.subject))],
            Actor::Licence(licence) => vec![("licence", licence_id(*licence))],
        };
        Self {
            sender,
            by,
            action,
            details,
            created: None,
            outcome: Code::OutcomeUnknown.row().code,
        }
    }

    pub(crate) fn new(sender: Sender, by: Actor, action: &Action) -> Self {
        let record = Self::of(sender, by, action.name());
        match action {
            Action::CreateLicence(create) => record
                .with("tenant", &create.tenant)
                .with("quota", &or_none(create.limit))
                .with("expires", &date(create.expires_ms))
                .with("name", &quoted(&create.name)),
            Action::UpdateLicence(update) => record
                .with("licence", &licence_id(update.licence))
                .with_any("quota", update.limit.map(or_none))
                .with_any("expires", update.expires_ms.map(date))
                .with_any("name", update.name.as_ref().map(quoted)),
            Action::CreateApiKey {
                terms: Some(terms), ..
            }
            | Action::IssueApiKey { terms, .. } => record.with_terms(terms),
            Action::CreateTrustRule(create) => record
                .with("licence", &licence_id(create.licence))
                .with_any("replaces", create.replaces.map(key_id))
                .with_rule(&create.rule)
                .with_terms(&create.terms),
            Action::RevokeLicence(licence) => record.with("licence", &licence_id(*licence)),
            Action::DeleteApiKeyById { licence, key } => record
                .with("licence", &licence_id(*licence))
                .with("api_key", &key_id(*key)),
            Action::ChangeMember(change) => record
                .with("member", &change.node)
                .with("role", &wanted_role(change.role))
                .with_any("replaces", change.replaces),
            Action::AdmitName { name, role } => {
                record.with("name", name).with("role", &wanted_role(*role))
            }
            Action::AddApiKey { tenant, .. } => record.with("tenant", tenant),
            Action::RaiseClusterVersion(cluster_version) => {
                record.with("clusterVersion", &cluster_version)
            }
            Action::ForceRelease(force) => record
                .with("tenant", &force.resource.tenant)
                .with("lock", &quoted(&force.resource.key))
                .with("token", &force.fencing_token)
                .with("reason", &quoted(&force.reason))
                .with_any("immediate", force.is_immediate.then_some(true)),
            Action::EvictWaiter(evict) => record
                .with("tenant", &evict.resource.tenant)
                .with("lock", &quoted(&evict.resource.key))
                .with("ticket", &evict.ticket),
            Action::SetLimit(set) => record
                .with("tenant", &set.resource.tenant)
                .with("lock", &quoted(&set.resource.key))
                .with("limit", &set.limit),
            Action::CloseSession(close) => record
                .with("tenant", &close.tenant)
                .with("session", &session_name(close.number))
                .with_any("immediate", close.is_immediate.then_some(true)),
            Action::AddFreeze(add) => record
                .with_freeze(&add.key)
                .with_target(Some(&add.target))
                .with_any("owner", add.owner.as_ref().map(quoted))
                .with_any(
                    "expiresIn",
                    Some(add.duration_ms).filter(|ms| *ms != NO_EXPIRY),
                )
                .with_any("exclusive", add.is_exclusive.then_some(true))
                .with("reason", &quoted(&add.reason)),
            Action::ChangeFreeze(change) => record
                .with_freeze(&change.key)
                .with_any("owner", change.owner.as_ref().map(quoted))
                .with_any(
                    "expiresIn",
                    change
                        .duration_ms
                        .map(|ms| or_none((ms != NO_EXPIRY).then_some(ms))),
                )
                .with_any("reason", change.reason.as_ref().map(quoted)),
            Action::RemoveFreeze(remove) => record.with_freeze(&remove.key),
            Action::AdmitWaiter(admit) => record
                .with("tenant", &admit.resource.tenant)
                .with("lock", &quoted(&admit.resource.key))
                .with("ticket", &admit.ticket),
            _ => record,
        }
    }

    fn with_freeze(self, key: &FreezeKey) -> Self {
        self.with("tenant", &key.tenant).with("freeze", &key.id)
    }

    pub(super) fn with_target(self, target: Option<&FreezeTarget>) -> Self {
        let name = if target.is_some_and(FreezeTarget::is_prefix) {
            "prefix"
        } else {
            "lock"
        };
        self.with_any(name, target.map(|target| quoted(&target.text())))
    }

    fn with_terms(self, terms: &KeyTerms) -> Self {
        let allowed = permission_words(terms.permissions);
        self.with("expires", &date(terms.expires_ms))
            .with("allow", &allowed.collect::<Vec<_>>().join(","))
            .with_any("name", terms.name.as_ref().map(quoted))
            .with_any("prefix", terms.prefix.as_ref().map(quoted))
    }

    fn with_rule(self, rule: &TrustRule) -> Self {
        // The digest shows who changed the keys, and that they changed.
        let digest = |text: &str| HEXLOWER.encode(&hash(text.as_bytes()).0[..8]);
        let keys = match &rule.keys {
            KeySource::Discovery { ca: None } => "discovery".to_owned(),
            KeySource::Discovery { ca: Some(ca) } => format!("discovery,ca:{}", digest(ca)),
            KeySource::Inline(jwks) => format!("inline:{}", digest(jwks)),
        };
        let record = self
            .with("issuer", &quoted(&rule.issuer))
            .with("audience", &quoted(&rule.audience))
            .with("subject", &quoted(&rule.subject))
            .with("keys", &keys);
        rule.claims.iter().fold(record, |record, (name, pattern)| {
            record.with("claim", &quoted(&format!("{name}={pattern}")))
        })
    }

    pub(crate) fn with(mut self, name: &'static str, value: &impl ToString) -> Self {
        self.details.push((name, value.to_string()));
        self
    }

    pub(crate) fn with_any(self, name: &'static str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.with(name, &value),
            None => self,
        }
    }

    /// Proposes an administrative change to Raft, audits it, and builds the response with `reply`.
    pub(crate) async fn decide<B: Backend>(
        self,
        state: &Arc<AppState<B>>,
        action: Action,
        reply: impl FnOnce(Outcome) -> Result<Response<Body>, Outcome> + Send + 'static,
    ) -> Result<Response<Body>, Problem> {
        let change = |state: Arc<AppState<B>>| async move {
            let mut created = None;
            let reply = |outcome| {
                created = match outcome {
                    Outcome::LicenceCreated(licence) => Some(licence_id(licence)),
                    Outcome::ApiKeyCreated(key) => Some(key_id(key)),
                    _ => None,
                };
                reply(outcome)
            };
            let response = respond::write(&state, state.backend.decide(action), reply).await?;
            Ok((response, created))
        };
        self.around(state, change).await
    }

    /// Writes the audit event, runs `change`, and then records the outcome. `change` returns its
    /// result, and the id of anything that it created.
    ///
    /// All of this runs in its own task, so a client cannot suppress the outcome by disconnecting.
    pub(crate) async fn around<B: Backend, T: Send + 'static, F>(
        mut self,
        state: &Arc<AppState<B>>,
        change: impl FnOnce(Arc<AppState<B>>) -> F + Send + 'static,
    ) -> Result<T, Problem>
    where
        F: Future<Output = Result<(T, Option<String>), Problem>> + Send,
    {
        let state = Arc::clone(state);
        let (respond, response) = oneshot::channel();
        tokio::spawn(async move {
            let (event, changed) = match self.begin(&state).await {
                Ok(event) => (Some(event), change(Arc::clone(&state)).await),
                Err(problem) => (None, Err(problem)),
            };
            (self.outcome, self.created) = match &changed {
                Ok((_, created)) => ("done", created.clone()),
                Err(problem) => (problem.code().row().code, None),
            };
            // The response may hold the only copy of a new key, so send it before recording the
            // outcome.
            let _ = respond.send(changed.map(|(result, _)| result));
            self.end(state, event).await;
        });
        // The task is only dropped when the process exits.
        response.await.map_err(|_| NodeError::Unknown)?
    }

    /// Records a completed action of a node that can no longer write to the replicated log. Does
    /// not wait for the audit file, whose disk may have failed too.
    pub(crate) fn log_locally<B: Backend>(mut self, state: Arc<AppState<B>>) {
        self.outcome = "done";
        tokio::spawn(self.end(state, None));
    }

    /// Writes the audit event before a change is made. If this fails, the change must not be made.
    async fn begin<B: Backend>(&self, state: &AppState<B>) -> Result<AuditId, Problem> {
        let nothing_done = |why: &str| {
            Problem::new(
                Code::NotReady,
                format!("the audit log cannot be written, so nothing was changed: {why}"),
            )
        };
        if let Some(file) = &state.audit_file {
            let written = file.append(self.line(state, None)).await;
            written.map_err(|error| nothing_done(&error.to_string()))?;
        }
        let entry = AuditEntry {
            by: text(&self.by.name()),
            address: text(&self.sender.address.to_string()),
            request: text(self.request_id()),
            action: text(self.action),
            details: text(&fitted(self.details.clone())),
        };
        let begun = state.backend.decide(Action::BeginAudit(entry));
        match poll_or_timeout(state.limits.answer_margin, begun).await {
            Some(Ok(decision)) => match decision.outcome {
                Outcome::Audited(event) => Ok(event),
                other => Err(nothing_done(&format!("{other:?}"))),
            },
            Some(Err(NodeError::Unknown)) | None => Err(nothing_done("the cluster did not answer")),
            Some(Err(error)) => Err(error.into()),
        }
    }

    async fn end<B: Backend>(self, state: Arc<AppState<B>>, event: Option<AuditId>) {
        let created = self.created.iter().map(|id| format!(" {id}"));
        let outcome = self.outcome.to_owned() + &created.collect::<String>();
        if let Some(event) = event {
            let outcome = text(&outcome);
            let ended = state.backend.decide(Action::EndAudit { event, outcome });
            if !matches!(
                poll_or_timeout(state.limits.answer_margin, ended).await,
                Some(Ok(_))
            ) {
                tracing::warn!(
                    event = event.0,
                    "failed to record the outcome of a change in the audit log"
                );
            }
        }
        if let Some(file) = &state.audit_file
            && let Err(error) = file.append(self.line(&state, Some(&outcome))).await
        {
            tracing::error!(%error, "failed to write the outcome of a change to the audit file");
        }
    }

    /// Formats a line of the audit file. `outcome` is `None` for the line that is written before
    /// the administrative change is made.
    fn line<B: Backend>(&self, state: &AppState<B>, outcome: Option<&str>) -> String {
        let line = json!({
            "time": dates::format(state.wall_ms()),
            "by": self.by.name(), "address": self.sender.address, "requestId": self.request_id(),
            "action": self.action, "details": self.logged_details(), "outcome": outcome,
        });
        line.to_string()
    }

    /// Returns the details for this node's log and audit file. A tenant could fill the disk with long
    /// values, even in requests that are refused, so its details are as short as those of the event.
    fn logged_details(&self) -> String {
        match self.by {
            Actor::AdminToken(_) => joined(&self.details),
            Actor::Licence(_) | Actor::ApiKey(..) => {
                text(&fitted(self.details.clone())).to_string()
            }
        }
    }

    fn request_id(&self) -> &str {
        self.sender.request.0.to_str().unwrap_or_default()
    }
}

/// Formats `details` as `name=value` pairs, separated by spaces.
fn joined(details: &[(&str, String)]) -> String {
    let details = details.iter();
    let details = details.map(|(name, value)| format!("{name}={value}"));
    details.collect::<Vec<_>>().join(" ")
}

/// Joins the name-value pairs of an audit event, and truncates values to fit its size limit, the
/// longest first.
fn fitted(mut details: Vec<(&str, String)>) -> String {
    let mut order: Vec<usize> = (0..details.len()).collect();
    order.sort_by_key(|at| Reverse(details[*at].1.len()));
    for at in order {
        let excess = joined(&details).len().saturating_sub(AUDIT_TEXT_BYTES_MAX);
        let value = &mut details[at].1;
        let bytes_max = value.len().saturating_sub(excess).max(VALUE_BYTES_MIN);
        if value.len() > bytes_max {
            let end = if value.ends_with('"') { "…\"" } else { "…" };
            value.truncate(value.floor_char_boundary(bytes_max - end.len()));
            value.push_str(end);
        }
    }
    joined(&details)
}

/// Removes control characters, and truncates the text to the size limit of an event.
fn text(full: &str) -> AuditText {
    let mut short: String = full.chars().filter(|c| !c.is_control()).collect();
    if short.len() > AUDIT_TEXT_BYTES_MAX {
        let end = short.floor_char_boundary(AUDIT_TEXT_BYTES_MAX - "…".len());
        short.truncate(end);
        short.push('…');
    }
    AuditText::new(&short).expect("the text was truncated to the audit text limit")
}

/// Proposes and audits an administrative change, and responds with 204 on success.
pub(crate) async fn change<B: Backend>(
    state: &Arc<AppState<B>>,
    (operator, sender): (Operator, Sender),
    action: Action,
) -> Result<Response<Body>, Problem> {
    let record = Record::new(sender, Actor::AdminToken(operator.0), &action);
    record.decide(state, action, respond::done).await
}

/// Quotes user-supplied text, so that it cannot be mistaken for another field.
pub(crate) fn quoted(text: &impl ToString) -> String {
    format!("{:?}", text.to_string())
}

fn date(ms: Option<u64>) -> String {
    or_none(ms.and_then(dates::format))
}

fn or_none(value: Option<impl ToString>) -> String {
    value.map_or("none".to_owned(), |value| value.to_string())
}

impl Drop for Record {
    fn drop(&mut self) {
        tracing::info!(
            target: "evermind::audit",
            action = self.action,
            outcome = self.outcome,
            created = self.created,
            by = self.by.name(),
            details = self.logged_details(),
            client = %self.sender.address,
            request_id = self.request_id(),
            "administrative change"
        );
    }
}
