//! Failures and their one way to the client: an RFC 9457 body merged with the operation's own fields.

use std::borrow::Cow;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse;
use evermind_lock::command::Description;
use evermind_lock::names::{Key, NameError};
use evermind_lock::outcome::CurrentGrant;
use http::header::{CONNECTION, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::code::{Code, Soft};
use super::description::{metadata, owner};
use super::lock_replies::{Config, LOG_INDEX, json_bytes};
use super::operation::LockOperation;
use super::rate_limited::RateLimited;
use super::schema::{code, false_or_null};

const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");

/// An extension of a response that says that the request's key or token is invalid, softened or not.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyRefused;

/// What only one kind of failure says. [`ProblemBody`] explains the rest.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    /// Which of several locks the holder has.
    pub(crate) key: Option<Key>,
    /// What the holder says about itself.
    pub(crate) description: Option<Description>,
    pub(crate) expires_in: Option<u64>,
    pub(crate) max_hold_left: Option<u64>,
    pub(crate) limit: Option<u32>,
    pub(crate) delay: Option<u64>,
    pub(crate) oldest: Option<String>,
    pub(crate) newest: Option<String>,
}

/// A failure to report to the client.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    code: Code,
    detail: Cow<'static, str>,
    /// In whole seconds.
    retry_after: Option<u64>,
    holder: Option<CurrentGrant>,
    facts: Option<Box<Facts>>,
    /// Boxed because it is rare, and every function that reads a request returns a problem.
    rate_limit: Option<Box<RateLimited>>,
    /// The attempts that an acquire is charged.
    attempts: u32,
    log_index: Option<u64>,
    /// A part of the request was not read, so the connection cannot be used again.
    closes: bool,
    /// The request has `softFail`.
    is_soft: bool,
    /// Of an acquire whose fields were all valid.
    config: Option<Box<Config>>,
}

impl Problem {
    pub(crate) fn new(code: Code, detail: impl Into<Cow<'static, str>>) -> Self {
        let status = code.row().status;
        let passes = matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
        );
        Self {
            code,
            detail: detail.into(),
            retry_after: passes.then_some(1),
            holder: None,
            facts: None,
            rate_limit: None,
            attempts: 0,
            log_index: None,
            closes: false,
            is_soft: false,
            config: None,
        }
    }

    pub(crate) fn invalid(detail: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::InvalidRequest, detail)
    }

    /// A name that breaks the rules for names; `field` is where it was.
    pub(crate) fn invalid_name(field: &str, error: &NameError) -> Self {
        Self::invalid(format!("{field} {error}"))
    }

    /// Replaces the explanation for people.
    pub(crate) fn explain(mut self, detail: impl Into<Cow<'static, str>>) -> Self {
        self.detail = detail.into();
        self
    }

    /// Rounds up to whole seconds, at least one.
    pub(crate) fn retry_after(mut self, wait: Duration) -> Self {
        let seconds = wait.as_millis().div_ceil(1000).max(1);
        self.retry_after = Some(u64::try_from(seconds).unwrap_or(u64::MAX));
        self
    }

    pub(crate) fn holder(mut self, holder: Option<CurrentGrant>) -> Self {
        self.holder = holder;
        self
    }

    pub(crate) fn facts(mut self, facts: Facts) -> Self {
        self.facts = Some(Box::new(facts));
        self
    }

    pub(crate) fn attempts(mut self, attempts: u32) -> Self {
        self.attempts = attempts;
        self
    }

    pub(crate) fn rate_limit(mut self, exceeded: RateLimited) -> Self {
        self.rate_limit = Some(Box::new(exceeded));
        self.retry_after(exceeded.wait)
    }

    pub(crate) fn decided_at(mut self, log_index: u64) -> Self {
        self.log_index = Some(log_index);
        self
    }

    /// Closes the connection behind the response.
    pub(crate) fn closing(mut self) -> Self {
        self.closes = true;
        self
    }

    /// Softens the failure if the request asked for that and its code allows it.
    pub(crate) fn soften(mut self, soft_fail: bool) -> Self {
        self.is_soft = soft_fail;
        self
    }

    pub(crate) fn config(mut self, config: Config) -> Self {
        self.config = Some(Box::new(config));
        self
    }

    pub(crate) fn code(&self) -> Code {
        self.code
    }

    /// The explanation for people.
    pub(crate) fn detail(&self) -> &str {
        &self.detail
    }

    /// Whether the request may have taken effect.
    pub(crate) fn is_unknown(&self) -> bool {
        self.code == Code::OutcomeUnknown
    }

    /// The response to a request for `operation`.
    pub(crate) fn respond(self, operation: LockOperation, request_id: &str) -> Response<Body> {
        let row = self.code.row();
        let body = json_bytes(&self.body(operation, request_id));
        let softened = self.is_soft && row.soft == Soft::Yes;
        let mut response = Response::new(Body::from(body));
        if !softened {
            *response.status_mut() = row.status;
        }
        let headers = response.headers_mut();
        let media = if softened {
            "application/json"
        } else {
            "application/problem+json"
        };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media));
        if let Some(seconds) = self.retry_after {
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if row.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(rate) = self.rate_limit {
            for (name, text) in [
                (RATE_LIMIT_POLICY, rate.policy()),
                (RATE_LIMIT, rate.limit()),
            ] {
                // Digits and words of this crate.
                headers.extend(HeaderValue::from_str(&text).ok().map(|value| (name, value)));
            }
        }
        if let Some(index) = self.log_index {
            headers.insert(LOG_INDEX, HeaderValue::from(index));
        }
        if self.closes {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        if matches!(row.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            response.extensions_mut().insert(KeyRefused);
        }
        response
    }

    fn body<'a>(&'a self, operation: LockOperation, request_id: &'a str) -> ProblemBody<'a> {
        let row = self.code.row();
        // If the outcome is unknown, the response claims neither a failure nor a cost: both are null.
        let known = !self.is_unknown();
        let failed = |of| (operation == of).then_some(known.then_some(false));
        let attempts = known.then_some(self.attempts);
        let facts = self.facts.as_deref();
        let key = facts.and_then(|facts| facts.key.as_ref());
        let description = facts.and_then(|facts| facts.description.as_ref());
        let facts = facts.cloned().unwrap_or_default();
        ProblemBody {
            acquired: failed(LockOperation::Acquire),
            extended: failed(LockOperation::Extend),
            released: failed(LockOperation::Release),
            lock_acquisition_attempts: (operation == LockOperation::Acquire).then_some(attempts),
            config: (self.config.as_deref()).filter(|_| self.code != Code::InvalidRequest),
            message: &self.detail,
            uri: row.uri,
            title: row.title,
            status: row.status.as_u16(),
            detail: &self.detail,
            code: row.code,
            request_id,
            expires_in: facts.expires_in,
            max_hold_left: facts.max_hold_left,
            limit: facts.limit,
            delay: facts.delay,
            oldest: facts.oldest,
            newest: facts.newest,
            holder: self.holder.map(|current| Holder {
                expires_in: current.expires_in_ms,
                fencing_token: current.fencing_token,
                waiting: current.waiting,
                key: key.map(Key::as_str),
                owner: description.and_then(owner),
                metadata: description.and_then(metadata),
            }),
        }
    }
}

/// Handlers return problems with `?`. `App` turns them into responses, because it knows the request's id.
impl IntoResponse for Problem {
    fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::empty());
        response.extensions_mut().insert(self);
        response
    }
}

/// A failure (RFC 9457), merged with the operation's own fields. With `softFail: true` in the request the
/// HTTP status is 200, and `status` is what it would have been.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Problem)]
#[allow(clippy::option_option, reason = "absent, null, or a value")]
pub(crate) struct ProblemBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = false_or_null, required = false)]
    acquired: Option<Option<bool>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = false_or_null, required = false)]
    extended: Option<Option<bool>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = false_or_null, required = false)]
    released: Option<Option<bool>>,
    /// Only for acquires: the attempts charged to the licence; null if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, required = false, maximum = 64064)]
    lock_acquisition_attempts: Option<Option<u32>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Config, required = false)]
    config: Option<&'a Config>,
    /// An explanation for people. The same as `detail`.
    message: &'a str,
    /// `urn:evermind:problem:` and the code. An identifier: nothing is served there.
    #[serde(rename = "type")]
    uri: &'a str,
    /// The meaning of the code, always in the same words.
    title: &'a str,
    /// The HTTP status, or what it would have been without `softFail`.
    #[schema(value_type = u64, minimum = 400, maximum = 599)]
    status: u16,
    /// An explanation for people.
    detail: &'a str,
    #[schema(schema_with = code)]
    code: &'a str,
    /// The same as the header `X-Request-Id`.
    request_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Holder, required = false)]
    holder: Option<Holder<'a>>,
    /// With `max_hold`: the rest of the lease, which has not changed, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    expires_in: Option<u64>,
    /// With `max_hold`: by how much the lease can still be extended, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    max_hold_left: Option<u64>,
    /// With `limit_mismatch`: the limit of the semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u32, required = false)]
    limit: Option<u32>,
    /// With `lock_held`, if the lease of `holder` has expired: the rest of its `lockDelay`, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    delay: Option<u64>,
    /// With `cursor_gone`: the oldest cursor that this node can continue from.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    oldest: Option<String>,
    /// With `oldest`: the newest cursor of this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    newest: Option<String>,
}

/// Only with `lock_held`: the current grant. Never the holder's uuid, which is the right to release it.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = LockHolder)]
pub(crate) struct Holder<'a> {
    /// The rest of its lease, in ms.
    #[schema(maximum = 86400000)]
    expires_in: u64,
    #[schema(schema_with = super::schema::fencing_token)]
    fencing_token: u64,
    /// The number of requests that wait for the lock.
    waiting: u64,
    /// Of a request for several locks: the first that is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    key: Option<&'a str>,
    /// Who holds it. Absent if the client did not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    owner: Option<&'a str>,
    /// What else the client shows. Absent if there is nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = std::collections::HashMap<String, serde_json::Value>, required = false)]
    metadata: Option<&'a RawValue>,
}
