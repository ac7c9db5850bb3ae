//! Follows the leader of an election.

use std::time::Duration;

use evermind_protocol::{EventType, LockEvent, Metadata};
use tokio::task::JoinSet;

use super::{LockEvents, ReceivedEvent, Watch};
use crate::client::Client;
use crate::error::Error;

/// The time limit for reading the lock of a listed holder, who otherwise counts as the leader.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The leader of an election: the holder of the election's lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// The leader's owner label, for example its address, if it set one.
    pub value: Option<String>,
    /// The fencing token of the leader's term. A later term has a higher token.
    pub fencing_token: u64,
    /// The leader's metadata, if it set any.
    pub metadata: Option<Metadata>,
}

/// A state of an election, from [`LeaderObserver::next`].
#[derive(Debug, Clone)]
pub struct LeaderChange {
    /// The leader, or `None` while there is no leader.
    pub leader: Option<Leader>,
    /// The lock event that revealed this state.
    pub event: ReceivedEvent,
}

/// A stream of the leaders of one election. Dropping it closes its connection.
///
/// It retries through an outage of any length, and leaves an unresponsive node after about 5 s. Its
/// view can be out of date, so the protected resource must still check fencing tokens. A leader
/// that releases with a delay (`after`) while it is observed is reported until that delay ends.
pub struct LeaderObserver {
    client: Client,
    name: String,
    events: LockEvents,
    /// The check of the latest `held` event. A task, so that cancelling `next` does not lose it.
    check: JoinSet<Option<ReceivedEvent>>,
    election: Election,
}

impl Client {
    /// Observes the election `name` without becoming a candidate. Connects on the first call to
    /// [`LeaderObserver::next`].
    pub fn observe_leader(&self, name: &str) -> LeaderObserver {
        LeaderObserver {
            client: self.clone(),
            name: name.to_owned(),
            check: JoinSet::new(),
            events: self.watch(Watch {
                key: Some(name.to_owned()),
                snapshot: true,
                ..Watch::default()
            }),
            election: Election::default(),
        }
    }
}

impl LeaderObserver {
    /// Returns the current state on the first call, and waits for a change on later calls. Each
    /// leader has a higher fencing token than the previous leader, unless the cluster was restored.
    /// After a long disconnection, terms that have ended meanwhile may be skipped. Cancel-safe.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if the name is invalid, or the API key is invalid or may not read the
    /// lock. An error ends the observer.
    pub async fn next(&mut self) -> Result<LeaderChange, Error> {
        loop {
            let event = self.next_event().await?;
            if self.election.apply(&event.value) {
                let leader = (self.election.has_leader == Some(true)).then(|| Leader {
                    value: event.value.owner.clone(),
                    fencing_token: self.election.newest,
                    metadata: event.value.metadata.clone(),
                });
                return Ok(LeaderChange { leader, event });
            }
        }
    }

    async fn next_event(&mut self) -> Result<ReceivedEvent, Error> {
        loop {
            if let Some(Ok(Some(held))) = self.check.join_next().await {
                return Ok(held);
            }
            let event = self.events.next().await?;
            if event.value.kind != EventType::Held {
                return Ok(event);
            }
            let (client, name) = (self.client.clone(), self.name.clone());
            self.check.spawn(unless_ended(client, name, event));
        }
    }
}

/// Returns a `held` event, or `None` if its holder no longer leads. A snapshot also lists a holder
/// that has released with `after`, or whose lock delay is running. Only a read shows that.
async fn unless_ended(client: Client, name: String, held: ReceivedEvent) -> Option<ReceivedEvent> {
    let read = tokio::time::timeout(READ_TIMEOUT, client.show(&name, false)).await;
    let lock = read.ok().and_then(Result::ok).map(|lock| lock.value);
    let has_ended = lock.is_some_and(|lock| {
        Some(lock.fencing_token) == held.value.fencing_token
            && (lock.released || lock.delay_ms.is_some())
    });
    (!has_ended).then_some(held)
}

#[derive(Debug, Default)]
struct Election {
    /// The fencing token of the last leader that was reported.
    newest: u64,
    /// The state that was last reported, or `None` before the first report.
    has_leader: Option<bool>,
    /// True if the newest leader was seen since the event stream started or restarted.
    is_confirmed: bool,
    /// True from a gap until the next leader, whose token is lower if the cluster was restored.
    accepts_lower: bool,
}

impl Election {
    /// Returns `true` if the event changes the state.
    fn apply(&mut self, event: &LockEvent) -> bool {
        let token = event.fencing_token.unwrap_or_default();
        let before = (self.newest, self.has_leader);
        match event.kind {
            EventType::Held | EventType::Granted if token >= self.newest || self.accepts_lower => {
                (self.is_confirmed, self.accepts_lower) = (true, false);
                if token != self.newest {
                    (self.newest, self.has_leader) = (token, Some(true));
                }
            }
            // A snapshot during a lock delay lists the expired holder: only `delay_ended` follows.
            EventType::Released
            | EventType::Expired
            | EventType::ForceReleased
            | EventType::DelayEnded
                if token == self.newest =>
            {
                self.has_leader = Some(false);
            }
            EventType::Lagged => (self.is_confirmed, self.accepts_lower) = (false, true),
            // The snapshot is complete, and the leader is not in it.
            EventType::Progress if !self.is_confirmed => self.has_leader = Some(false),
            _ => {}
        }
        before != (self.newest, self.has_leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observer_knows_the_leader_after_a_gap() {
        let mut election = Election::default();
        for (step, (kind, token, report)) in [
            ("progress", 0, Some(false)),
            ("frozen", 0, None),
            ("granted", 4, Some(true)),
            ("unfrozen", 0, None),
            ("finished", 4, None),
            // The leader did not change during the gap.
            ("lagged", 0, None),
            ("held", 4, None),
            ("progress", 0, None),
            // The leader resigned during the gap.
            ("lagged", 0, None),
            ("progress", 0, Some(false)),
            ("released", 3, None),
            ("granted", 5, Some(true)),
            ("expired", 5, Some(false)),
            ("delay_ended", 5, None),
            // The lease expired during a gap, and the snapshot was taken during the lock delay.
            ("held", 6, Some(true)),
            ("delay_ended", 6, Some(false)),
            // A lower token is reported only after a gap: the cluster may have been restored.
            ("granted", 8, Some(true)),
            ("granted", 7, None),
            ("lagged", 0, None),
            ("held", 7, Some(true)),
            ("progress", 0, None),
        ]
        .into_iter()
        .enumerate()
        {
            let event = LockEvent {
                fencing_token: Some(token),
                ..LockEvent::new(EventType::from(kind.to_owned()))
            };
            let is_change = election.apply(&event);
            assert_eq!(election.has_leader.filter(|_| is_change), report, "{step}");
        }
    }
}
