//! Sessions: locks that are held for as long as their client sends keep-alives.

use std::time::Duration;

use evermind_protocol::{
    BatchOp, Code, ForceClosed, Session, SessionIdRequest, SessionNotClosed, SessionRequest,
    SessionsPage,
};
use http::Method;

use super::{CallSpec, Client, encode, needs_upgrade, parse, refused};
use crate::error::Error;
use crate::release_options::ReleaseOptions;
use crate::response::Response;
use crate::transport::Priority;

/// Selects the sessions to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionsOf<'a> {
    /// The sessions of the API key's own tenant.
    OwnIdentity,
    /// The sessions of this tenant. Requires [`Client::admin`].
    Identity(&'a str),
    /// The sessions of all tenants. Requires [`Client::admin`].
    AllIdentities,
}

/// The outcome of closing a session by its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseOutcome {
    /// The session was closed, and its locks are free.
    Closed,
    /// The session is expired, closed or unknown.
    NotFound,
    /// The session is [supervised](Client::supervised_session), and stays open until its job ends.
    Supervised {
        /// The time until the session expires, unless its supervisor renews or closes it.
        closed_for: Duration,
    },
}

impl Client {
    /// Opens a session that expires `ttl` (1 s to 24 h) after the last keep-alive. `owner` is the
    /// default owner label of its locks. Unlike [`Client::session`], this sends no keep-alives.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use evermind_client::{AcquireRequest, Client, Error};
    ///
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let session = client.open_session(Duration::from_secs(30), None).await?.value;
    /// for shard in ["shard-1", "shard-2"] {
    ///     client.acquire(&AcquireRequest::in_session(shard, &session.id)).await?;
    /// }
    /// // One request every 10 s keeps both.
    /// client.keep_session(&session.id).await?;
    /// client.close_session(&session.id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Code::LimitReached`] if the tenant has too many sessions.
    pub async fn open_session(
        &self,
        ttl: Duration,
        owner: Option<&str>,
    ) -> Result<Response<Session>, Error> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let request: SessionRequest = SessionRequest {
            ttl_ms,
            owner: owner.map(str::to_owned),
            ..SessionRequest::default()
        };
        let spec = CallSpec {
            needs_new_id: true,
            ..CallSpec::new(Method::POST, "/v1/sessions")
        };
        let open = || self.operation(spec.clone(), &request);
        match open().await {
            // An earlier response was lost, and the session that it opened is gone. Nobody received
            // that session's id, so it is safe to open a new session.
            Err(error)
                if matches!(
                    error.code(),
                    Some(Code::SessionNotFound | Code::OutcomeUnknown)
                ) =>
            {
                open().await
            }
            opened => opened,
        }
    }

    /// Sends a keep-alive, which resets the session's time to live. The response lists the
    /// session's locks that were recently force-released.
    ///
    /// # Errors
    ///
    /// [`Code::SessionNotFound`] if the session has expired or was closed. Its locks are then
    /// released.
    pub async fn keep_session(&self, id: &str) -> Result<Response<Session>, Error> {
        let spec = session_call(CallSpec::batchable(BatchOp::KeepAlive), id, false);
        let kept: Response<Session> = parse(self.send(spec).await?)?;
        if kept.value.prefer_other_node {
            self.nodes.move_on();
        }
        Ok(kept)
    }

    /// Closes a session and releases its locks. Returns `false` if the session is expired, closed
    /// or unknown. Fails if the API key is rejected, or no node answers in time. A
    /// [supervised](Client::supervised_session) session ends only with its job:
    /// [`Client::try_close_session`] reports that.
    pub async fn close_session(&self, id: &str) -> Result<bool, Error> {
        Ok(self.try_close_session(id).await? != CloseOutcome::NotFound)
    }

    /// Closes a session and releases its locks, unless another process supervises a job under them.
    /// Fails if the API key is rejected, or no node answers in time.
    pub async fn try_close_session(&self, id: &str) -> Result<CloseOutcome, Error> {
        self.send_close(id, false, &ReleaseOptions::default()).await
    }

    pub(super) async fn send_close(
        &self,
        id: &str,
        is_supervisor: bool,
        result: &ReleaseOptions,
    ) -> Result<CloseOutcome, Error> {
        let send = |supervised: bool| {
            let spec = CallSpec {
                priority: Priority::Release,
                ..CallSpec::new(Method::POST, "/v1/sessions/close")
            };
            self.send(spec.json(&SessionIdRequest {
                session: id.to_owned(),
                supervised,
                outcome: result.outcome.clone().filter(|_| supervised),
                outcome_message: result.message().filter(|_| supervised),
                soft_fail: false,
            }))
        };
        let mut reply = send(is_supervisor).await?;
        if is_supervisor && needs_upgrade(&reply) {
            reply = send(false).await?;
        }
        let outcome = match (reply.status, serde_json::from_slice(&reply.body)) {
            (204, _) => Ok(CloseOutcome::Closed),
            (202, Ok(SessionNotClosed { closed_for_ms })) => Ok(CloseOutcome::Supervised {
                closed_for: Duration::from_millis(closed_for_ms),
            }),
            _ => Err(refused(&reply)),
        };
        Ok(unless_ended(outcome)?.unwrap_or(CloseOutcome::NotFound))
    }

    /// Returns a page of up to 1000 open sessions. `cursor` comes from the previous page.
    ///
    /// # Errors
    ///
    /// [`Code::Forbidden`] if the API key has a prefix, or lacks the permission `read`.
    pub async fn sessions(
        &self,
        of: SessionsOf<'_>,
        cursor: Option<&str>,
    ) -> Result<Response<SessionsPage>, Error> {
        let path = match of {
            SessionsOf::OwnIdentity => "/v1/sessions?".to_owned(),
            SessionsOf::Identity(id) => format!("/admin/sessions?identity={}&", encode(id)),
            SessionsOf::AllIdentities => "/admin/sessions?".to_owned(),
        };
        let cursor = cursor.map_or_else(String::new, |at| format!("&cursor={}", encode(at)));
        self.read(format!("{path}limit=1000{cursor}")).await
    }

    /// Closes a session by its public name, such as `ses_7`. Its locks stay held until it would have
    /// expired, unless `is_immediate` is set. An [admin client](Client::admin) must give the session's
    /// `identity`. Returns `None` if there is no such session, including when an earlier attempt of
    /// an immediate call closed it.
    ///
    /// # Errors
    ///
    /// [`Code::Forbidden`] if the API key has a prefix, or lacks the permission `force`.
    pub async fn force_close_session(
        &self,
        identity: Option<&str>,
        name: &str,
        is_immediate: bool,
    ) -> Result<Option<ForceClosed>, Error> {
        let path = match identity {
            Some(identity) => format!("/admin/sessions/{}/{}", encode(identity), encode(name)),
            None => format!("/v1/sessions/{}", encode(name)),
        };
        let spec = CallSpec::new(Method::DELETE, format!("{path}?immediate={is_immediate}"));
        let closed = self.send(spec).await.and_then(parse);
        Ok(unless_ended(closed)?.map(|response| response.value))
    }
}

fn unless_ended<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.code() == Some(&Code::SessionNotFound) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Puts the secret session id in the body of a call. A proxy would log an id in the path.
pub(super) fn session_call(spec: CallSpec, id: &str, supervised: bool) -> CallSpec {
    spec.json(&SessionIdRequest {
        session: id.to_owned(),
        supervised,
        ..SessionIdRequest::default()
    })
}
