//! `GET /v1/events` and `/admin/events`: streams of lock events.

mod encoding;
mod shared;

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use bytes::Bytes;
use evermind_admission::limits::SUBSCRIBERS;
use evermind_lock::command::KeyHash;
use evermind_lock::key_terms::Permission;
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::view::PageSize;
use evermind_protocol::{Code, EventType, EventsPage};
use evermind_raft::api::Consistency;
use evermind_raft::node::{EventBatch, EventFilter, EventPosition, EventsLost, Subscription};
use futures_util::{StreamExt as _, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use tokio::time::{Instant, sleep_until};

use self::encoding::{Format, Snapshot};
use self::shared::EncodedEvent;
pub(crate) use self::shared::EncodedEvents;
use crate::backend::{Backend, Clock, Condition};
use crate::console::Browser;
use crate::contract::decode;
use crate::contract::encode::{BUFFERING, json_bytes, ok};
use crate::contract::events::{self, EventCursor, EventReply, EventsQuery, OPTIONAL_TYPES, kind};
use crate::contract::problem::{Problem, ProblemExtensions};
use crate::contract::secrets::hash;
use crate::request::auth::{bearer, check_key, check_operator, check_terms, check_token};
use crate::request::extract::{Operator, Principal, Query, Reader};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::respond;
use crate::request::state::AppState;

/// The interval between `progress` events on an idle stream. Proxies often close connections that
/// are idle for a minute.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);
/// The interval at which an event stream checks that the node is ready, and that the client's
/// cursor is not about to drop out of the event buffer.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A stream is closed when its node has had no leader for this long, which is longer than an
/// election takes.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// The state of one event stream or long poll.
struct EventStream<B> {
    state: Arc<AppState<B>>,
    who: Principal,
    /// The hash of the API key or admin token.
    credential: KeyHash,
    /// The JSON Web Token of the request, if it has one.
    token: Option<Box<[u8]>>,
    /// The console login, if any. The stream closes when the browser logs out.
    browser: Option<Browser>,
    query: EventsQuery,
    format: Format,
    snapshot: Option<Snapshot>,
    subscription: Subscription,
    /// The newest event position that was sent to the client.
    known: EventPosition,
    /// The time of the last `progress` event.
    progress_at: Option<Instant>,
    /// The last time at which the node was ready.
    ready_at: Instant,
    /// The time at which the stream next checks the node's readiness and the client's cursor.
    /// Events that the client's filter excludes do not postpone this check.
    check_at: Instant,
    has_ended: bool,
}

/// The response to a long poll. It counts as a subscriber until it is written to the socket, which
/// bounds the memory of unread responses.
struct PollResponse {
    bytes: Bytes,
    _subscription: Subscription,
}

impl AsRef<[u8]> for PollResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Watch locks
///
/// Streams the lock events of this tenant in order: one JSON object per line, or server-sent
/// events with `Accept: text/event-stream`. An idle stream sends a `progress` event every 15 s.
/// After a disconnect, resume on any node by passing the last `cursor` as `after` or as
/// `Last-Event-ID`. A node keeps the newest 65,536 events (at most 32 MiB), and serves up to 1,024
/// subscribers.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/events", operation_id = "watchLocks", tag = "reads",
    params(param::KeyFilter, param::Prefix, param::Watch),
    responses((status = 200, description = "An endless stream of events, or one batch if `wait` is set",
        body = ref("#/components/schemas/LockEvents"))),
    extensions(("x-errors" = json!("InvalidRequest CursorGone NotReady"))),
))]
pub(crate) async fn watch<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    RawQuery(query): RawQuery,
    browser: Option<Extension<Browser>>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    let payer = Some(auth.caller.licence);
    let parse = move || decode::query::<EventsQuery>(query.as_deref());
    let query = state.time_budget.begin(payer, parse).await?;
    check_terms(&auth.caller, Permission::Read, &query.prefix)?;
    let who = (Principal::Key(Box::new(auth)), browser);
    answer(state, who, query, &headers).await
}

/// Watch the locks of every tenant
///
/// Works like `/v1/events`, but requires the admin token. Each event includes its tenant.
/// `snapshot` is not allowed.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/events", operation_id = "watchLocksAsOperator",
    params(param::KeyFilter, param::Prefix, param::Watch),
    responses((status = 200, description = "An endless stream of events, or one batch if `wait` is set",
        body = ref("#/components/schemas/LockEvents"))),
    extensions(("x-errors" = json!("InvalidRequest CursorGone LimitReached NotReady"))),
))]
pub(crate) async fn watch_all<B: Backend>(
    Operator(name): Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<EventsQuery>,
    browser: Option<Extension<Browser>>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    if query.snapshot {
        let detail = "`snapshot` requires an API key, because it lists the locks of one tenant";
        return Err(Problem::invalid(detail));
    }
    answer(state, (Principal::Operator(name), browser), query, &headers).await
}

async fn answer<B: Backend>(
    state: Arc<AppState<B>>,
    (who, browser): (Principal, Option<Extension<Browser>>),
    mut query: EventsQuery,
    headers: &HeaderMap,
) -> Result<Response<Body>, Problem> {
    // A browser repeats the same request after a disconnect, with this header.
    if let Some(last) = headers.get(LAST_EVENT_ID) {
        query.after = Some(EventCursor::parse(last.to_str().unwrap_or_default())?);
        query.snapshot = false;
    }
    let cluster = state.events.cluster_id;
    let after = query.after.take();
    if after.as_ref().is_some_and(|after| !after.is_of(&cluster)) {
        let detail = "this cursor belongs to another cluster, or predates a restore from backup: list the current locks, and watch again without a cursor";
        return Err(Problem::new(Code::CursorGone, detail));
    }
    let tenant = match &who {
        Principal::Key(auth) => Some(auth.caller.tenant.clone()),
        Principal::Operator(_) => None,
    };
    respond::check_ready(&state)?;
    let format = Format::of(headers);
    let mut after = after.map(|after| after.position);
    let mut locks = None;
    if let (true, Some(tenant)) = (query.snapshot, &tenant) {
        let (snapshot, position) = read_snapshot(&state, &who, tenant, &query).await?;
        (locks, after) = (Some(snapshot), Some(position));
    }
    let filter = EventFilter {
        tenant,
        prefix: query.prefix.clone(),
        is_exact: query.is_exact,
        has_optional: OPTIONAL_TYPES.iter().any(|kind| query.has(kind)),
    };
    let subscription = Subscription::new(&state.events.log, who.payer(), filter, after);
    let subscription = subscription.map_err(|lost| problem(lost, &cluster))?;
    let secret = bearer(headers, "key or token")?;
    let has_token = matches!(&who, Principal::Key(auth) if auth.token.is_some());
    let mut source = EventStream {
        known: subscription.position(),
        subscription,
        format,
        state,
        who,
        credential: hash(secret),
        token: has_token.then(|| secret.into()),
        browser: browser.map(|Extension(browser)| browser),
        query,
        snapshot: locks,
        progress_at: None,
        ready_at: Instant::now(),
        check_at: Instant::now() + CHECK_INTERVAL,
        has_ended: false,
    };
    if let Some(wait) = source.query.wait {
        let response = PollResponse {
            bytes: source.poll(Instant::now() + wait).await?,
            _subscription: source.subscription,
        };
        return Ok(ok(Body::from(Bytes::from_owner(response))));
    }
    let media_type = source.format.media_type();
    let parts = stream::unfold(source, async |mut source| {
        Some((source.next().await?, source))
    });
    let mut response = Response::new(Body::from_stream(parts.map(Ok::<_, Infallible>)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media_type);
    headers.insert(BUFFERING, HeaderValue::from_static("no"));
    Ok(response)
}

/// Reads the locks that a stream begins with, and the position of the first event after them.
async fn read_snapshot<B: Backend>(
    state: &AppState<B>,
    who: &Principal,
    tenant: &TenantId,
    query: &EventsQuery,
) -> Result<(Snapshot, EventPosition), Problem> {
    let bound = state.limits.answer_margin;
    if query.is_exact
        && let Ok(key) = Key::new(&query.prefix)
    {
        let tenant = tenant.clone();
        let resource = Resource { tenant, key };
        let (lock, position) = respond::read(bound, state.backend.lock(&resource)).await?;
        // Only a lock with more holders than one read shows needs a listing.
        if (lock.iter()).all(|lock| lock.grants.len() as u64 >= lock.holders) {
            return Ok((Snapshot::new(Vec::from_iter(lock), None), position));
        }
    }
    let permit = state.list_responses.take(who.payer())?;
    // An exact match sorts before all longer keys with this prefix.
    let size = PageSize::snapshot(if query.is_exact { 1 } else { usize::MAX });
    let listing = state.backend.list(
        Consistency::Linearizable,
        who.payer(),
        tenant,
        query.prefix.as_str().into(),
        None,
        size,
    );
    let (mut page, position) = respond::read(bound, listing).await?;
    if page.next_after.is_some() && !query.is_exact {
        let detail = "the snapshot exceeds 4 MiB: use a longer `prefix`. Alternatively, get a cursor with `wait=0`, list the locks page by page, and then watch with `after=<cursor>`";
        return Err(
            Problem::new(Code::LimitReached, detail).extensions(ProblemExtensions {
                snapshot_too_large: Some(true),
                ..ProblemExtensions::default()
            }),
        );
    }
    page.locks
        .retain(|lock| !query.is_exact || lock.key.as_str() == query.prefix);
    Ok((Snapshot::new(page.locks, Some(permit)), position))
}

fn problem(lost: EventsLost, cluster: &[u8; 16]) -> Problem {
    match lost {
        EventsLost::Gone { oldest, newest } => {
            let oldest = EventCursor::new(cluster, oldest).text();
            let detail = format!(
                "this node has dropped the events up to cursor {oldest}: list the current locks, and resume from a newer cursor"
            );
            Problem::new(Code::CursorGone, detail).extensions(ProblemExtensions {
                oldest: Some(oldest),
                newest: Some(EventCursor::new(cluster, newest).text()),
                ..ProblemExtensions::default()
            })
        }
        EventsLost::TooMany => SUBSCRIBERS.refusal.into(),
    }
}

impl<B: Backend> EventStream<B> {
    fn cursor(&self, position: EventPosition) -> String {
        EventCursor::new(&self.state.events.cluster_id, position).text()
    }

    fn encode(&self, batch: &EventBatch) -> Vec<Arc<EncodedEvent>> {
        let is_for_operator = matches!(self.who, Principal::Operator(_));
        let cluster = &self.state.events.cluster_id;
        (self.state.encoded_events).of(batch, cluster, is_for_operator)
    }

    /// Checks that the client is still authorised. Called after reading events, so that an event
    /// from after the API key's revocation is never sent.
    fn check(&self) -> Result<(), Problem> {
        if let Some(browser) = self.browser {
            self.state.browsers.check(browser)?;
        }
        match &self.who {
            Principal::Key(auth) => {
                let AppState {
                    tokens, backend, ..
                } = &*self.state;
                let key = auth.caller.id;
                check_token(&self.state, auth.token.as_deref())?;
                let checked = check_key(&self.state, key);
                // Since the stream began, the token's rule may have been replaced, or its issuer
                // may have withdrawn the signing key. So the token is verified again.
                let recheck = |text| tokens.recheck(backend, text, self.credential, key);
                self.token.as_deref().map_or(Ok(()), recheck).and(checked)
            }
            Principal::Operator(_) => check_operator(&self.state, &self.credential),
        }
    }

    /// Serves a long poll: responds with the next events, or with an empty batch at the deadline
    /// `until`. If the client's cursor is about to drop out of the event buffer, responds early to
    /// give the client a newer cursor.
    async fn poll(&mut self, until: Instant) -> Result<Bytes, Problem> {
        let state = Arc::clone(&self.state);
        let payer = self.who.payer();
        loop {
            let is_last = tokio::select! {
                biased;
                () = state.streams_end.wait() => true,
                // Even with `wait=0`, scan the buffered events for up to `CHECK_INTERVAL`.
                () = self.subscription.changed() => Instant::now() >= until + CHECK_INTERVAL,
                () = sleep_until(until.min(self.check_at)) => {
                    self.check_at = Instant::now() + CHECK_INTERVAL;
                    Instant::now() >= until || self.subscription.is_outrun(self.known) || self.is_leaderless()
                }
            };
            let step = || self.respond(is_last);
            if let Some(response) = state.time_budget.run(payer, step).await? {
                return Ok(response);
            }
        }
    }

    /// Returns a response with the next events, or `None` if the request should keep waiting.
    fn respond(&mut self, is_last: bool) -> Result<Option<Bytes>, Problem> {
        let batch = self.read();
        let batch = batch.map_err(|lost| problem(lost, &self.state.events.cluster_id))?;
        self.check()?;
        Ok((is_last || !batch.events.is_empty()).then(|| {
            let events = self.encode(&batch);
            json_bytes(&EventsPage {
                events: events.iter().map(|event| &event.json).collect(),
                cursor: self.cursor(batch.upto),
                cluster_ms: Some(self.state.backend.now_ms(Clock::Current)),
            })
        }))
    }

    fn read(&mut self) -> Result<EventBatch, EventsLost> {
        self.subscription
            .read(|change| self.query.has(&kind(change)))
    }

    /// Returns `true` if the node has had no leader for so long that the client should resume on
    /// another node.
    fn is_leaderless(&mut self) -> bool {
        let now = Instant::now();
        if self.state.backend.is(Condition::Ready) {
            self.ready_at = now;
        }
        now - self.ready_at >= LEADERLESS_MAX
    }

    /// Returns the next chunk of the event stream, or `None` once the stream is closed.
    async fn next(&mut self) -> Option<Bytes> {
        if self.has_ended {
            return None;
        }
        let state = Arc::clone(&self.state);
        let payer = self.who.payer();
        if let Some(snapshot) = &mut self.snapshot {
            let step = || snapshot.next_part(self.format);
            let text = state.time_budget.run(payer, step).await;
            if !text.is_empty() {
                return Some(text.into());
            }
            self.snapshot = None;
        }
        loop {
            let mut is_progress_due = self.progress_at.is_none();
            // New events have the lowest priority, so that a stream with a backlog still closes at
            // shutdown and reports its progress.
            tokio::select! {
                biased;
                // Send a final `progress` event, so that the client can resume on another node.
                () = state.streams_end.wait() => (self.has_ended, is_progress_due) = (true, true),
                () = ready(()), if is_progress_due => {}
                () = sleep_until(self.check_at) => {
                    self.check_at = Instant::now() + CHECK_INTERVAL;
                    self.has_ended = self.is_leaderless();
                    let is_quiet = self.progress_at.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL);
                    is_progress_due = is_quiet || self.has_ended || self.subscription.is_outrun(self.known);
                }
                () = self.subscription.changed() => {}
            }
            let step = || self.next_part(is_progress_due);
            let text = state.time_budget.run(payer, step).await;
            if !text.is_empty() {
                return Some(text.into());
            }
        }
    }

    /// Encodes the pending events, and a `progress` event if one is due. The result may be empty.
    fn next_part(&mut self, is_progress_due: bool) -> Vec<u8> {
        let mut text = Vec::new();
        let Ok(batch) = self.read() else {
            self.has_ended = true;
            self.format
                .write(&EventReply::new(EventType::Lagged), &mut text);
            return text;
        };
        if let Err(problem) = self.check() {
            self.has_ended = true;
            let last = if problem.refuses_key() {
                events::error(&problem)
            } else {
                // The client resumes here, under its token's new trust rule.
                events::progress(self.cursor(self.known))
            };
            self.format.write(&last, &mut text);
            return text;
        }
        for event in self.encode(&batch) {
            let json = event.json.get().as_bytes();
            self.format.write_json(Some(&event.cursor), json, &mut text);
        }
        self.known = batch.events.last().map_or(self.known, |(at, _)| *at);
        if is_progress_due {
            self.progress_at = Some(Instant::now());
            self.known = batch.upto;
            let mark = events::progress(self.cursor(batch.upto));
            self.format.write(&mark, &mut text);
        }
        text
    }
}
