//! Watches locks.

mod connect;
mod feed;
mod history;
mod leader;
mod watch;

use tokio::sync::mpsc::{Receiver, channel};
use tokio::task::JoinSet;

use self::feed::Feed;
use super::Client;
use crate::error::Error;

pub use history::HistoryQuery;
pub use leader::{Leader, LeaderChange, LeaderObserver};
pub use watch::{ReceivedEvent, Watch};

/// The number of parsed events that wait for the caller. Further events wait in the connection.
const BUFFERED_MAX: usize = 64;

/// An ordered stream of lock events. Dropping it closes its connection.
///
/// If its node fails or is silent for 4 s, the stream resumes on another node after the last event
/// received. It retries through an outage of any length; [`Client::last_error`] has the cause.
pub struct LockEvents {
    /// The feed, until the first call to `next` starts it.
    feed: Option<Feed>,
    task: JoinSet<()>,
    events: Receiver<Result<ReceivedEvent, Error>>,
}

impl Client {
    /// Creates an event stream. It connects on the first call to [`LockEvents::next`].
    pub fn watch(&self, mut watch: Watch) -> LockEvents {
        watch.key = watch.key.map(|key| self.prefix.key(&key));
        watch.prefix = self.prefix.join(&watch.prefix);
        let (sender, events) = channel(BUFFERED_MAX);
        LockEvents {
            feed: Some(Feed::new(self.clone(), watch, sender)),
            task: JoinSet::new(),
            events,
        }
    }
}

impl LockEvents {
    /// Waits for the next event. Cancel-safe.
    ///
    /// One `progress` event confirms that the stream has started, and that the snapshot, if any, is
    /// complete. A `lagged` event means that events were missed. The stream has then restarted
    /// already, so it reports every change that follows a read of the current locks. The holders
    /// (with [`Watch::snapshot`]) and another `progress` event come next.
    ///
    /// # Errors
    ///
    /// Only errors that a retry cannot fix, and each of them ends the stream. [`Error::Refused`] if
    /// the API key is invalid or lacks access to these locks, a field of [`Watch`] is invalid, or
    /// the snapshot exceeds 4 MiB.
    pub async fn next(&mut self) -> Result<ReceivedEvent, Error> {
        if let Some(feed) = self.feed.take() {
            self.task.spawn(feed.run());
        }
        let event = self.events.recv().await;
        event.unwrap_or_else(|| Err(Error::Request("the event stream has failed".to_owned())))
    }
}
