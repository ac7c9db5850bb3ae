//! Keeps the keys of one issuer current.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::names::TrustText;
use evermind_lock::trust_rule::KeySource;
use evermind_protocol::Code;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::discovery;
use super::key_set::KeySet;
use crate::contract::problem::Problem;

/// The interval between fetches, and so the time for which a withdrawn key may still be accepted.
const FETCH_EVERY: Duration = Duration::from_mins(5);
const RETRY_EVERY: Duration = Duration::from_secs(30);
/// The shortest pause between two fetches. It bounds the requests that forged tokens can cause.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which a token with an unknown key waits for a fetch.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The keys from one source. A task fetches them until the last clone is dropped.
#[derive(Clone)]
pub(super) struct Issuer {
    fetched: watch::Receiver<Fetched>,
    /// `None` for inline keys.
    wanted: Option<Arc<Notify>>,
}

#[derive(Default)]
struct Fetched {
    /// The keys of the last fetch that succeeded. Replaced only if they differ.
    keys: Arc<KeySet>,
    /// The start of the last fetch that ended.
    began: Option<Instant>,
    error: Option<String>,
}

impl Issuer {
    pub(super) fn new(url: &TrustText, source: &KeySource) -> Self {
        let (sender, fetched) = watch::channel(Fetched::default());
        let wanted = match source {
            KeySource::Inline(jwks) => {
                let keys = KeySet::parse(jwks.as_bytes()).unwrap_or_default();
                sender.send_modify(|fetched| fetched.keys = Arc::new(keys));
                None
            }
            KeySource::Discovery { ca } => {
                let wanted = Arc::new(Notify::new());
                let fetching = fetch(url.clone(), ca.clone(), sender.clone(), Arc::clone(&wanted));
                tokio::spawn(async move {
                    tokio::select! {
                        () = sender.closed() => {}
                        () = fetching => {}
                    }
                });
                Some(wanted)
            }
        };
        Self { fetched, wanted }
    }

    pub(super) fn keys(&self) -> Arc<KeySet> {
        Arc::clone(&self.fetched.borrow().keys)
    }

    /// Asks for a fetch, and returns `false` if the keys are inline.
    pub(super) fn want(&self) -> bool {
        let wanted = self.wanted.as_ref();
        wanted.inspect(|wanted| wanted.notify_one()).is_some()
    }

    /// Waits until there are other keys than `tried`, or a new fetch has confirmed them. Fails with
    /// 503 if the issuer does not respond.
    pub(super) async fn refresh(mut self, tried: &Arc<KeySet>) -> Result<(), Problem> {
        let asked = Some(Instant::now());
        if !self.want() {
            return Ok(());
        }
        let is_done = |last: &Fetched| last.began >= asked || !Arc::ptr_eq(&last.keys, tried);
        let is_late = timeout(WAIT_MAX, self.fetched.wait_for(is_done))
            .await
            .is_err();
        let why = match &self.fetched.borrow().error {
            Some(error) => error.clone(),
            None if is_late => "the issuer is slow to respond".to_owned(),
            None => return Ok(()),
        };
        let detail =
            format!("the token's signing key (`kid`) is not known to this node, and {why}");
        Err(Problem::new(Code::NotReady, detail).retry_after(PAUSE_MIN))
    }
}

async fn fetch(
    url: TrustText,
    ca: Option<String>,
    last: watch::Sender<Fetched>,
    wanted: Arc<Notify>,
) {
    loop {
        let began = Some(Instant::now());
        let result = discovery::fetch(url.as_str(), ca.as_deref(), FETCH_TIMEOUT).await;
        let had_failed = last.borrow().error.is_some();
        match &result {
            Err(error) if !had_failed => {
                tracing::warn!(issuer = %url, error, "cannot fetch the keys of a token issuer; the known keys stay in use");
            }
            Ok(_) if had_failed => tracing::info!(issuer = %url, "the token issuer responds again"),
            _ => {}
        }
        let pause = if result.is_ok() {
            FETCH_EVERY
        } else {
            RETRY_EVERY
        };
        last.send_modify(|last| {
            last.began = began;
            last.error = None;
            match result {
                Ok(keys) if keys == *last.keys => {}
                Ok(keys) => last.keys = Arc::new(keys),
                Err(error) => {
                    last.error = Some(format!("fetching the issuer's keys failed: {error}"))
                }
            }
        });
        sleep(PAUSE_MIN).await;
        let _ = timeout(pause, wanted.notified()).await;
    }
}
