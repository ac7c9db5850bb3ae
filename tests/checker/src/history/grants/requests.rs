//! The requests of one uuid for one lock.

use evermind_lock::claim::LockMode;

use super::may_have_granted;
use crate::history::clocks::ClockBound;
use crate::history::{Moment, Op, Record, Reply};

/// A release, a shared acquire that downgrades an exclusive grant, or an extend that sets the lease.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ending {
    pub(super) sent: Moment,
    /// `None` if the request may still take effect.
    returned: Option<Moment>,
    pub(super) after_ms: u64,
    pub(super) is_refused: bool,
}

impl Ending {
    fn of(record: &Record) -> Self {
        Self {
            sent: record.invoked,
            returned: (record.reply != Reply::Unknown).then_some(record.returned),
            after_ms: record.details.options.after_ms,
            is_refused: matches!(record.reply, Reply::Refused { .. }),
        }
    }

    /// Returns `true` if the request was sent and answered between two moments.
    pub(super) fn is_within(&self, from: Moment, until: Moment) -> bool {
        from <= self.sent && self.returned.is_some_and(|returned| returned < until)
    }

    /// A request that returned before `asked` belongs to an earlier grant.
    fn may_follow(&self, asked: Moment) -> bool {
        self.returned.is_none_or(|returned| returned >= asked)
    }
}

#[derive(Default)]
pub(super) struct Requests {
    /// Granted acquires: the token, and when the request was sent.
    answered: Vec<(u64, Moment)>,
    /// Send time of the first acquire with an unknown outcome.
    unknown: Option<Moment>,
    /// Send time of the first acquire.
    first: Option<Moment>,
    releases: Vec<Ending>,
    downgrades: Vec<Ending>,
    /// Extends that set the remaining time to `after_ms`.
    settings: Vec<Ending>,
}

impl Requests {
    pub(super) fn add(&mut self, record: &Record) {
        match record.op {
            Op::Acquire { .. } => {
                earlier(&mut self.first, record.invoked);
                match &record.reply {
                    Reply::Granted { token, .. } => self.answered.push((*token, record.invoked)),
                    _ if may_have_granted(record) => earlier(&mut self.unknown, record.invoked),
                    _ => return,
                }
                if record.details.options.mode == LockMode::Shared {
                    self.downgrades.push(Ending::of(record));
                }
            }
            // The release has named another grant, so the holder still relies on its own.
            Op::Release if matches!(&record.reply, Reply::Refused { code, .. } if code == "grant_ended") =>
                {}
            Op::Release => self.releases.push(Ending::of(record)),
            Op::SetLease { lease_ms } => self.settings.push(Ending {
                after_ms: lease_ms,
                ..Ending::of(record)
            }),
            Op::Extend { .. } | Op::Renew { .. } | Op::Read | Op::List | Op::Session(_) => {}
        }
    }

    /// Must be called after the last [`Self::add`].
    pub(super) fn sort(&mut self) {
        self.answered.sort_unstable();
    }

    /// Send time of the earliest request that may have caused the grant with this token.
    pub(super) fn asked(&self, token: u64) -> Moment {
        // `answered` is sorted: the first request of a token is the earliest.
        let at = self.answered.partition_point(|(other, _)| *other < token);
        let answered = self.answered.get(at).filter(|(other, _)| *other == token);
        let sure = answered.map(|(_, invoked)| *invoked);
        let asked = sure.into_iter().chain(self.unknown).min();
        // No recorded acquire explains the token: assume the earliest time.
        asked.or(self.first).unwrap_or_default()
    }

    /// The deadline that a reply with `left_ms` gives a request sent at `sent`. Each request that
    /// may have set the lease afterwards can shorten it.
    pub(super) fn deadline(&self, sent: Moment, left_ms: u64, clocks: ClockBound<'_>) -> Moment {
        self.settings
            .iter()
            .filter(|set| !set.is_refused && set.may_follow(sent))
            .map(|set| clocks.deadline(set.sent, set.after_ms))
            .fold(clocks.deadline(sent, left_ms), Ord::min)
    }

    /// The releases that may have ended a grant requested at `asked`.
    pub(super) fn releases(&self, asked: Moment) -> impl Iterator<Item = &Ending> {
        self.releases.iter().filter(move |r| r.may_follow(asked))
    }

    /// Send time of the first request that may have downgraded a grant requested at `asked`.
    pub(super) fn downgraded(&self, asked: Moment) -> Option<Moment> {
        let later = self.downgrades.iter().filter(|d| d.may_follow(asked));
        later.map(|downgrade| downgrade.sent).min()
    }
}

fn earlier(moment: &mut Option<Moment>, other: Moment) {
    *moment = Some(moment.map_or(other, |moment| moment.min(other)));
}
