//! The grants in a history, and the interval in which each holder could rely on its grant.
//!
//! A client believes that it holds a lock from reading the reply until it sends a release, or until
//! the latest deadline that a reply gave it. Every bound favours the server, so a correct server is
//! never reported.

use std::collections::HashMap;

use crate::history::clocks::ClockBound;
use crate::history::mode::Mode;
use crate::history::{Forced, History, Moment, Op, Record, Reply};

/// One grant as its holder saw it: a lock, a uuid and a token.
///
/// A uuid may be granted the lock again after its release, with another token. That is a second
/// grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant<'a> {
    /// The lock key.
    pub key: &'a str,
    /// The holder's uuid.
    pub uuid: &'a str,
    /// The fencing token.
    pub token: u64,
    /// The lock mode.
    pub mode: Mode,
    /// Send time of the earliest request that may have caused the grant.
    pub asked: Moment,
    /// Time at which the client first read a reply with this grant.
    pub acked: Moment,
    /// The latest deadline that a reply gave, regardless of later requests.
    pub deadline: Moment,
    /// End of the interval in which the client may rely on the grant; at most `acked` if it is
    /// empty.
    pub until: Moment,
}

impl Grant<'_> {
    /// Returns `true` if the client could rely on the grant at any time.
    pub fn was_believed(&self) -> bool {
        self.acked < self.until
    }
}

/// The requests of one uuid for one lock.
#[derive(Default)]
struct Asked {
    /// Granted acquires: the token, and when the request was sent.
    answered: Vec<(u64, Moment)>,
    /// Send time of the first acquire with an unknown outcome.
    unknown: Option<Moment>,
    /// Send time of the first acquire.
    first: Option<Moment>,
    /// Send and return time of each release; no return time if it may still take effect.
    releases: Vec<(Moment, Option<Moment>)>,
}

impl Asked {
    fn add(&mut self, record: &Record) {
        match record.op {
            Op::Acquire { .. } => {
                earlier(&mut self.first, record.invoked);
                match &record.reply {
                    Reply::Granted { token, .. } => self.answered.push((*token, record.invoked)),
                    reply if may_have_granted(reply) => earlier(&mut self.unknown, record.invoked),
                    _ => {}
                }
            }
            Op::Release => {
                let over = (record.reply != Reply::Unknown).then_some(record.returned);
                self.releases.push((record.invoked, over));
            }
            Op::Extend { .. } | Op::Read | Op::List => {}
        }
    }

    /// Send time of the earliest request that may have caused the grant with this token.
    fn asked(&self, token: u64) -> Moment {
        // `answered` is sorted: the first request of a token is the earliest.
        let at = self.answered.partition_point(|(other, _)| *other < token);
        let answered = self.answered.get(at).filter(|(other, _)| *other == token);
        let sure = answered.map(|(_, invoked)| *invoked);
        let asked = sure.into_iter().chain(self.unknown).min();
        // No recorded acquire explains the token: assume the earliest time.
        asked.or(self.first).unwrap_or_default()
    }

    /// Send time of the first release that may have ended a grant requested at `asked`. A release
    /// that returned before `asked` belongs to an earlier grant.
    fn released(&self, asked: Moment) -> Option<Moment> {
        let may = |over: Option<Moment>| over.is_none_or(|over| over >= asked);
        let releases = self.releases.iter();
        releases
            .filter(|(_, over)| may(*over))
            .map(|(invoked, _)| *invoked)
            .min()
    }
}

/// Returns `true` if an acquire with this reply may have been granted the lock.
pub(crate) fn may_have_granted(reply: &Reply) -> bool {
    match reply {
        Reply::Unknown => true,
        Reply::Refused { code, .. } => code == "grant_ended",
        _ => false,
    }
}

fn earlier(moment: &mut Option<Moment>, other: Moment) {
    *moment = Some(moment.map_or(other, |moment| moment.min(other)));
}

/// The fencing token that a reply gives its client, and the cluster ms from the request's first log
/// entry to the end of the lease.
pub(crate) fn rest_of_lease(reply: &Reply) -> Option<(u64, u64)> {
    match *reply {
        Reply::Granted {
            token,
            expires_in_ms,
            waited_ms,
            ..
        } => Some((token, waited_ms.saturating_add(expires_in_ms))),
        Reply::Extended {
            token,
            expires_in_ms,
        } => Some((token, expires_in_ms)),
        _ => None,
    }
}

/// Collects every grant reported by an acquire or extend, sorted by key, reply time, token and
/// uuid.
pub fn grants<'a>(history: &'a History, clocks: ClockBound<'_>) -> Vec<Grant<'a>> {
    let mut asked: HashMap<(&str, &str), Asked> = HashMap::new();
    let mut grants: HashMap<(&str, &str, u64), Grant<'_>> = HashMap::new();
    for record in &history.records {
        let (key, uuid) = (record.key.as_str(), record.uuid.as_str());
        if record.op.is_read() {
            continue;
        }
        asked.entry((key, uuid)).or_default().add(record);
        let Some((token, left_ms)) = rest_of_lease(&record.reply) else {
            continue;
        };
        let deadline = clocks.deadline(record.invoked, left_ms);
        let grant = grants.entry((key, uuid, token)).or_insert(Grant {
            key,
            uuid,
            token,
            mode: Mode::Exclusive,
            asked: Moment::default(),
            acked: record.returned,
            deadline,
            until: deadline,
        });
        grant.acked = grant.acked.min(record.returned);
        grant.deadline = grant.deadline.max(deadline);
    }
    for asked in asked.values_mut() {
        asked.answered.sort_unstable();
    }
    let forced = Forced::first(history.forced.iter());
    let mut grants: Vec<_> = grants.into_values().collect();
    for grant in &mut grants {
        let asked = &asked[&(grant.key, grant.uuid)];
        grant.asked = asked.asked(grant.token);
        grant.until = asked.released(grant.asked).unwrap_or(grant.deadline);
    }
    grants.extend(history.holds.iter().map(|hold| Grant {
        key: &hold.key,
        uuid: &hold.uuid,
        token: hold.token,
        mode: hold.mode,
        asked: hold.asked,
        acked: hold.acked,
        deadline: clocks.deadline(hold.asked, hold.left_ms),
        until: hold.ended,
    }));
    for grant in &mut grants {
        let forced = forced.get(&grant.token).copied().unwrap_or(grant.deadline);
        grant.until = grant.until.min(grant.deadline).min(forced);
    }
    grants.sort_unstable_by_key(|grant| (grant.key, grant.acked, grant.token, grant.uuid));
    grants
}
