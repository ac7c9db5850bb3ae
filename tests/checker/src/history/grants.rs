//! The grants in a history, and the interval in which each holder could rely on its grant.
//!
//! A client believes that it holds a lock from reading the reply until it sends a release, or until
//! the latest deadline that a reply gave it. The deadline of a session's lock follows the session's
//! keep-alives, up to `maxHold`. Every bound favours the server, so a correct server is never
//! reported.
//!
//! A forced release or close ends a grant without its holder's knowledge. Unless it is immediate, it
//! therefore does not end that belief.

mod requests;

use std::collections::HashMap;

use evermind_lock::claim::LockMode;

use self::requests::Requests;
use crate::history::clocks::ClockBound;
use crate::history::mode::Mode;
use crate::history::options::Options;
use crate::history::sessions::{Session, SessionOp, sessions};
use crate::history::{Forced, History, Moment, Op, Record, Reply};

const NEVER: Moment = Moment(u64::MAX);

/// One grant as its holder saw it: a lock, a uuid and a token.
///
/// A uuid may be granted the lock again after its release, with another token. That is a second
/// grant. A multi-key grant appears once for each lock, and a downgraded grant once for each mode.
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
    /// The options of the acquire.
    pub options: &'a Options,
    /// Send time of the earliest request that may have caused the grant.
    pub asked: Moment,
    /// Time at which the client first read a reply with this grant.
    pub acked: Moment,
    /// The latest deadline that a reply gave, regardless of later releases.
    pub deadline: Moment,
    /// End of the interval in which the cluster must treat the client as the holder; at most `acked` if
    /// it is empty.
    pub until: Moment,
    /// End of the interval in which the client may rely on the grant: later than `until` after a forced
    /// release or close that was not immediate.
    pub believed_until: Moment,
    /// The value that `until` would have without forced releases.
    pub own_until: Moment,
    /// End of the interval in which the lock stays closed to others: later than `until` after a
    /// lock delay or a release with `after`.
    pub closed_until: Moment,
}

impl Grant<'_> {
    /// Returns `true` if the client could rely on the grant at any time.
    pub fn was_believed(&self) -> bool {
        self.acked < self.believed_until
    }

    /// Derives the grant's intervals from the requests that may have begun, renewed or ended it.
    fn bound(
        &mut self,
        requests: &Requests,
        session: Option<&Session<'_>>,
        forced: ForcedAt,
        history: &History,
        clocks: ClockBound<'_>,
    ) {
        self.asked = requests.asked(self.token);
        let max_hold_ms = self.options.max_hold_ms;
        let capped = max_hold_ms.map_or(NEVER, |ms| clocks.deadline(self.asked, ms));
        if let Some(session) = session {
            let kept = match forced.any {
                Some(at) => kept_before(session, at, history, clocks),
                None => session.deadline,
            };
            self.deadline = self.deadline.max(kept.min(capped));
        }
        let is_exclusive = self.mode == Mode::Exclusive;
        let downgraded = requests.downgraded(self.asked).filter(|_| is_exclusive);
        if downgraded.is_some() {
            self.mode = Mode::Downgraded;
        }
        let closed = session.and_then(|session| session.closed);
        let freed = session.and_then(|session| session.freed);
        let released = requests.releases(self.asked).map(|release| release.sent);
        let given_up = released.chain(downgraded).fold(self.deadline, Ord::min);
        self.own_until = closed.into_iter().fold(given_up, Ord::min);
        self.until = forced.any.into_iter().fold(self.own_until, Ord::min);
        let ended = [freed, downgraded, forced.immediate].into_iter().flatten();
        self.believed_until = ended.clone().fold(given_up, Ord::min);
        // The time of `after` replaces the lease and the lock delay, but not `maxHold` or a session.
        let latest = match self.options.session {
            Some(_) => self.deadline,
            None => capped,
        };
        let effective = || requests.releases(self.asked).filter(|r| !r.is_refused);
        let opened = effective().map(|release| {
            let end = clocks.deadline(release.sent, release.after_ms);
            // Every forced release ends the time of `after`.
            let latest = forced.any.into_iter().fold(latest, Ord::min);
            end.min(latest.max(release.sent))
        });
        let may_expire = !effective().any(|release| release.is_within(self.acked, self.deadline));
        let delayed =
            may_expire.then(|| clocks.deadline(self.deadline, self.options.lock_delay_ms));
        self.closed_until = opened.chain(ended).chain(delayed).fold(NEVER, Ord::min);
    }
}

/// The send times of a grant's first forced release, and of its first immediate one.
#[derive(Clone, Copy)]
struct ForcedAt {
    any: Option<Moment>,
    immediate: Option<Moment>,
}

/// Returns the latest deadline that a session gave to a lock whose forced release was sent at `forced`.
/// A later keep-alive renews the lock only if it reports no forced release.
fn kept_before(
    session: &Session<'_>,
    forced: Moment,
    history: &History,
    clocks: ClockBound<'_>,
) -> Moment {
    let own = history
        .records
        .iter()
        .filter(|r| r.uuid == session.opened.uuid);
    let deadlines = own.filter_map(|record| {
        let Reply::SessionOpen(open) = &record.reply else {
            return None;
        };
        // The reply has no report if the session ended before it was written.
        let is_keep_alive = record.op == Op::Session(SessionOp::KeepAlive);
        let reports_none = is_keep_alive && open.forced_count == 0 && !open.name.is_empty();
        (record.returned < forced || reports_none)
            .then(|| clocks.deadline(record.invoked, open.expires_in_ms))
    });
    deadlines.max().unwrap_or_default()
}

/// Returns `true` if an acquire may have made a grant that its reply does not show.
pub(crate) fn may_have_granted(acquire: &Record) -> bool {
    match &acquire.reply {
        _ if acquire.details.options.adopts => false,
        Reply::Unknown => true,
        Reply::Refused { code, .. } => code == "grant_ended",
        _ => false,
    }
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
    let mut requests: HashMap<(&str, &str), Requests> = HashMap::new();
    let mut grants: HashMap<(&str, &str, u64, bool), Grant<'_>> = HashMap::new();
    let writes = || history.records.iter().filter(|record| !record.op.is_read());
    for record in writes() {
        for key in record.locks() {
            requests.entry((key, &record.uuid)).or_default().add(record);
        }
    }
    for record in writes() {
        let (uuid, options) = (record.uuid.as_str(), &record.details.options);
        for key in record.locks() {
            let Some((token, left_ms)) = rest_of_lease(&record.reply) else {
                continue;
            };
            let deadline = requests[&(key, uuid)].deadline(record.invoked, left_ms, clocks);
            let is_shared = options.mode == LockMode::Shared;
            let grant = grants.entry((key, uuid, token, is_shared));
            let grant = grant.or_insert(Grant {
                key,
                uuid,
                token,
                mode: mode(record, history),
                options,
                asked: Moment::default(),
                acked: record.returned,
                deadline,
                until: deadline,
                believed_until: deadline,
                own_until: deadline,
                closed_until: deadline,
            });
            grant.acked = grant.acked.min(record.returned);
            grant.deadline = grant.deadline.max(deadline);
        }
    }
    requests.values_mut().for_each(Requests::sort);
    let forced = Forced::first(history.forced.iter());
    let immediate = Forced::first(history.forced.iter().filter(|one| one.is_immediate));
    let sessions = sessions(&history.records, clocks);
    let mut grants: Vec<_> = grants.into_values().collect();
    for grant in &mut grants {
        let session = grant.options.session.as_deref();
        let session = session.and_then(|id| sessions.get(id));
        let forced = ForcedAt {
            any: forced.get(&grant.token).copied(),
            immediate: immediate.get(&grant.token).copied(),
        };
        let requests = &requests[&(grant.key, grant.uuid)];
        grant.bound(requests, session, forced, history, clocks);
    }
    grants.sort_unstable_by_key(|grant| (grant.key, grant.acked, grant.token, grant.uuid));
    grants
}

fn mode(granted: &Record, history: &History) -> Mode {
    match granted.details.options.mode {
        LockMode::Exclusive => Mode::Exclusive,
        LockMode::Shared => Mode::Shared {
            fence_from: granted.details.fence_from.unwrap_or_default(),
        },
        LockMode::Permits { permits, limit } => {
            let highest = history.highest_limits.get(&granted.key).copied();
            Mode::Permits {
                permits: permits.into(),
                limit: limit.max(highest.unwrap_or_default()).into(),
            }
        }
    }
}
