//! Calls the application's function for a fresh token, one call at a time.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::secrets::{Secrets, bearer};
use crate::clock::Moment;
use crate::error::Error;
use crate::jwt;

/// The least time between the starts of two calls, so that refusals cannot flood the provider.
const CALL_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds a call of the provider, so that a call that hangs cannot prevent the next call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const TIMED_OUT: &str = "no token in time";

type Fetching = Pin<Box<dyn Future<Output = Result<String, String>> + Send>>;
type Fetch = Box<dyn Fn() -> Fetching + Send + Sync>;
/// The outcome of a call, once it has one. The channel closes when the call's task ends.
type Pending = watch::Receiver<Option<Result<(), String>>>;

/// Keeps its token until a call returns another, even if the token has expired or was rejected:
/// only a node can tell whether it is still valid.
pub(crate) struct TokenProvider {
    fetch: Fetch,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    header: Option<HeaderValue>,
    /// The time from which a use of the token starts a call. `None` for an API key.
    due: Option<Moment>,
    /// The start and the outcome of the latest call.
    latest: Option<(Moment, Pending)>,
    /// The latest failure since the last token.
    failure: Option<String>,
}

impl TokenProvider {
    pub(super) fn new(fetch: Fetch) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { fetch, state })
    }

    /// Returns the header, and starts a call in the background if one is due.
    pub(super) fn get(self: &Arc<Self>) -> Option<HeaderValue> {
        let state = &mut *self.state.lock();
        if state.due.is_some_and(|due| Moment::now() >= due) {
            self.call(state);
        }
        state.header.clone()
    }

    pub(super) fn error(&self) -> Option<Error> {
        self.state.lock().failure.clone().map(Error::TokenProvider)
    }

    /// Starts or joins a call, unless the header `unusable` has been replaced already.
    pub(super) fn refresh(self: &Arc<Self>, unusable: Option<&HeaderValue>) -> Option<Pending> {
        let state = &mut *self.state.lock();
        (state.header.as_ref() == unusable).then(|| self.call(state))
    }

    /// Repeats [`TokenProvider::refresh`] until a call succeeds, and fails at `limit`. Passes each
    /// failure to `report`, and `None` once they are over.
    pub(super) async fn replace(
        self: &Arc<Self>,
        unusable: Option<&HeaderValue>,
        limit: Moment,
        report: impl Fn(Option<&Error>),
    ) -> Result<(), Error> {
        let mut has_failed = false;
        let calls = async {
            while let Some(mut pending) = self.refresh(unusable) {
                let outcome = pending.wait_for(Option::is_some).await;
                let why = match outcome.map(|outcome| outcome.clone()) {
                    Ok(Some(Err(why))) => why,
                    Ok(_) => break,
                    Err(_) => "its task has stopped".to_owned(),
                };
                self.state.lock().failure = Some(why.clone());
                has_failed = true;
                report(Some(&Error::TokenProvider(why)));
            }
        };
        if timeout(limit.left(), calls).await.is_err() {
            let why = self.state.lock().failure.clone();
            return Err(Error::TokenProvider(why.unwrap_or(TIMED_OUT.to_owned())));
        }
        if has_failed {
            report(None);
        }
        Ok(())
    }

    /// Returns the call in progress, or starts one. It has its own task, so that it outlasts a
    /// caller that gives up.
    fn call(self: &Arc<Self>, state: &mut State) -> Pending {
        let start = match &state.latest {
            Some((_, pending)) if pending.has_changed().is_ok() => return pending.clone(),
            Some((start, _)) => start.plus(CALL_INTERVAL).max(Moment::now()),
            None => Moment::now(),
        };
        let (outcome, pending) = watch::channel(None);
        state.latest = Some((start, pending.clone()));
        let provider = Arc::clone(self);
        tokio::spawn(async move {
            sleep(start.left()).await;
            let fetched = provider.fetch_token().await;
            provider.state.lock().failure = fetched.clone().err();
            outcome.send_replace(Some(fetched));
        });
        pending
    }

    async fn fetch_token(&self) -> Result<(), String> {
        let fetched = timeout(CALL_TIMEOUT, (self.fetch)()).await;
        let token = fetched.map_err(|_| TIMED_OUT)?;
        let token = token.map_err(|why| Secrets::default().redact(&why))?;
        let token = token.trim();
        let header = bearer(token).ok_or_else(|| Error::ApiKey.to_string())?;
        let state = &mut *self.state.lock();
        state.header = Some(header);
        state.due = jwt::time_left(token).map(|left| Moment::now().plus(left / 2));
        Ok(())
    }
}
