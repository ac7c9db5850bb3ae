//! Follows the leader of an election.

use evermind_protocol::{EventType, LockEvent, Metadata};

use super::{LockEvents, ReceivedEvent, Watch};
use crate::client::Client;
use crate::error::Error;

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
/// It retries through an outage of any length, and leaves a silent node after about 5 s. Its view
/// can be out of date, so the protected resource must still check fencing tokens.
pub struct LeaderObserver {
    events: LockEvents,
    election: Election,
}

impl Client {
    /// Observes the election `name` without becoming a candidate. Connects on the first call to
    /// [`LeaderObserver::next`].
    pub fn observe_leader(&self, name: &str) -> LeaderObserver {
        LeaderObserver {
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
    /// leader has a higher fencing token than the previous leader. After a long disconnection,
    /// terms that have ended meanwhile may be skipped. Cancel-safe.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if the name is invalid, or the API key is invalid or may not read the
    /// lock. An error ends the observer.
    pub async fn next(&mut self) -> Result<LeaderChange, Error> {
        loop {
            let event = self.events.next().await?;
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
}

#[derive(Debug, Default)]
struct Election {
    /// The highest fencing token that was reported.
    newest: u64,
    /// The state that was last reported, or `None` before the first report.
    has_leader: Option<bool>,
    /// True if the newest leader was seen since the event stream started or restarted.
    is_confirmed: bool,
}

impl Election {
    /// Returns `true` if the event changes the state.
    fn apply(&mut self, event: &LockEvent) -> bool {
        let token = event.fencing_token.unwrap_or_default();
        let before = (self.newest, self.has_leader);
        match event.kind {
            EventType::Held | EventType::Granted if token >= self.newest => {
                self.is_confirmed = true;
                if token > self.newest {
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
            EventType::Lagged => self.is_confirmed = false,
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
            ("granted", 4, Some(true)),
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
            // A lower token is never reported, and does not confirm the leader.
            ("granted", 8, Some(true)),
            ("lagged", 0, None),
            ("held", 7, None),
            ("progress", 0, Some(false)),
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
