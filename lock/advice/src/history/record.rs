//! The record of one request for one lock.

use std::num::{NonZeroU32, NonZeroU64};

use evermind_lock::claim::LockMode;
use evermind_lock::command::{Description, KeyId};
use evermind_lock::limits::text_bytes;
use evermind_lock::lock_event::Forced;
use evermind_lock::names::{Key, OutcomeMessage, Owner};
use serde::{Deserialize, Serialize};

use super::note::{Cause, End, Event, Open, texts};
use super::time::{Moment, Stamp};

/// The memory of a name in addition to its text: the reference count, the length and alignment.
pub(super) const NAME_BYTES: usize = 32;

/// The memory counted for a [`Rare`] that has more than an admission.
const RARE_BYTES: usize = 64;

/// The compact form of an [`Entry`].
#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    pub(super) description: Description,
    pub(super) mode: LockMode,
    pub(super) ticket: u64,
    pub(super) token: Option<NonZeroU64>,
    pub(super) queued: Option<Stamp>,
    pub(super) granted: Option<Stamp>,
    pub(super) rare: Option<Box<Rare>>,
    pub(super) downgraded: Option<Stamp>,
    pub(super) ended: Option<Stamp>,
    pub(super) end: Option<End>,
    pub(super) delay_ended: Option<Stamp>,
    pub(super) released: Option<Stamp>,
    pub(super) started_wall_ms: u64,
    pub(super) released_wall_ms: u64,
    pub(super) ended_wall_ms: u64,
    pub(super) is_success: Option<bool>,
    pub(super) message: Option<OutcomeMessage>,
    /// The refusals during the grant. While the record is open, the lock's counter at its start.
    pub(super) refused: u32,
    /// The id of the API key, in the space that the other fields leave.
    pub(super) api_key: Option<NonZeroU32>,
}

/// The fields that most records lack.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Rare {
    pub(super) admitted_by: Option<Owner>,
    pub(super) forced: Option<Forced>,
    /// The stamp and the date of the failed stage whose outcome the record has.
    pub(super) stage_failed: Option<(Stamp, u64)>,
}

impl Rare {
    /// Returns `true` if a field needs cluster version 6.
    pub(super) fn has_additions(&self) -> bool {
        self.forced.is_some() || self.stage_failed.is_some()
    }
}

/// One request for one lock: its wait, if it waited, and its grant, if it got the lock. Times are
/// cluster times, unless their name says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The lock's key.
    pub key: Key,
    /// The client's owner label, and the metadata of a grant.
    pub description: Description,
    /// The API key of the grant, or else of the wait.
    pub api_key: Option<KeyId>,
    /// The mode in which the lock was requested.
    pub mode: LockMode,
    /// The queue ticket, and the time at which the request joined the queue.
    pub queued: Option<(u64, u64)>,
    /// The fencing token of the grant.
    pub fencing_token: Option<u64>,
    /// The time of the grant.
    pub granted_ms: Option<u64>,
    /// The name of the caller that admitted the request during a freeze.
    pub admitted_by: Option<Owner>,
    /// The time at which the exclusive grant became a shared one.
    pub downgraded_ms: Option<u64>,
    /// The kind and the time of the end; `None` while the request holds the lock or waits.
    pub ended: Option<(End, Moment)>,
    /// The cause of a forced release.
    pub forced: Option<Forced>,
    /// The time at which the lock delay after the expiry ended.
    pub delay_ended_ms: Option<u64>,
    /// The date of the earliest time of the request, in ms since 1970.
    pub started_wall_ms: u64,
    /// The time of a release that took effect only later.
    pub released: Option<Moment>,
    /// The end of the failed stage that has set the outcome.
    pub stage_failed: Option<Moment>,
    /// The outcome that the release reported, or else the failure of the last stage.
    pub is_success: Option<bool>,
    /// The holder's note on the outcome.
    pub message: Option<OutcomeMessage>,
    /// The number of acquires that were refused without a wait during the grant.
    pub refused: u32,
}

impl Record {
    /// Creates the record of a wait or a grant that begins at `start`, if that is known. `event`
    /// happens at `now`.
    pub(super) fn new(event: &Event, id: Open, start: Option<Stamp>, now: Moment) -> Self {
        let mut record = Self {
            description: event.description.clone(),
            mode: event.mode,
            started_wall_ms: start.map_or(now, |start| now.moved_to(start.ms())).wall_ms,
            ..Self::default()
        };
        match id {
            Open::Wait(ticket) => (record.ticket, record.queued) = (ticket, start),
            Open::Grant(token) => (record.token, record.granted) = (NonZeroU64::new(token), start),
        }
        record
    }

    /// Reconstructs a wait or a grant from the event that ends it. Its start was evicted or missed.
    pub(super) fn inferred(event: &Event, id: Open, now: Moment) -> Self {
        let start_ms = event.age_ms.map(|ms| now.cluster_ms.saturating_sub(ms));
        Self::new(event, id, start_ms.map(Stamp::inferred), now)
    }

    pub(super) fn by(mut self, cause: Option<&Cause>) -> Self {
        match cause {
            Some(Cause::Request(KeyId(id))) => {
                self.api_key = u32::try_from(*id).ok().and_then(NonZeroU32::new);
            }
            Some(Cause::Forced(forced)) => {
                self.rare.get_or_insert_default().forced = Some((**forced).clone());
            }
            None => {}
        }
        self
    }

    /// Adds the outcome of a release. It replaces that of a stage, but not that of an earlier release.
    pub(super) fn add_outcome(&mut self, event: &Event) {
        // A cleanup that only confirms the failure would erase its cause.
        if event.is_success == Some(true) || event.message.is_some() {
            self.forget_stage();
        }
        if self.is_success.is_none() {
            self.is_success = event.is_success;
            self.message.clone_from(&event.message);
        }
    }

    /// Adds the outcome of a stage. A success only makes up for an earlier failure, because further
    /// stages may be due.
    pub(super) fn end_stage(&mut self, event: &Event, stamp: Stamp, now: Moment) {
        // The event also follows a deferred release, which has already brought its outcome.
        if self.released.is_some() {
            return;
        }
        self.forget_stage();
        if event.is_success == Some(false) {
            self.add_outcome(event);
            self.rare.get_or_insert_default().stage_failed = Some((stamp, now.wall_ms));
        }
    }

    fn forget_stage(&mut self) {
        if let Some(rare) = &mut self.rare
            && rare.stage_failed.take().is_some()
        {
            (self.is_success, self.message) = (None, None);
            (self.rare).take_if(|rare| rare.admitted_by.is_none() && !rare.has_additions());
        }
    }

    fn stage_failed(&self) -> Option<(Stamp, u64)> {
        self.rare.as_ref()?.stage_failed
    }

    /// Returns the stamp from which a grant has its result: that of its failed stage, its release or
    /// its end. Returns `None` if that is after `at`.
    pub(super) fn decided(&self, at: u64) -> Option<Stamp> {
        let stage = self.stage_failed().map(|(stamp, _)| stamp);
        let stamp = stage.or(self.released).or(self.ended);
        stamp.filter(|stamp| self.token.is_some() && stamp.get() <= at)
    }

    pub(super) fn has_succeeded(&self) -> bool {
        self.is_success == Some(true)
    }

    /// Returns `true` if the release reported a failure, or the holder lost the lock before it.
    pub(super) fn has_failed(&self) -> bool {
        let is_lost = matches!(self.end, Some(End::Expired | End::ForceReleased));
        // No record is both a success and a failure, because `Lock` counts on that.
        self.is_success
            .map_or(is_lost && self.released.is_none(), |is_success| !is_success)
    }

    /// Returns the time of the failed stage, or else of the release, or else of the end.
    pub(super) fn finished(&self) -> Option<Moment> {
        let released = self.released.map(|at| (at, self.released_wall_ms));
        let ended = self.ended.map(|at| (at, self.ended_wall_ms));
        let (at, wall_ms) = self.stage_failed().or(released).or(ended)?;
        Some(at.dated(wall_ms))
    }

    /// Returns the memory of the record's texts, as if no other record shared them.
    pub(super) fn text_bytes(&self) -> usize {
        let bytes = |text: &str| NAME_BYTES + text_bytes(text.len());
        let rare = self.rare.as_ref().map_or(0, |rare| {
            let forced = rare.forced.iter().flat_map(Forced::texts);
            let texts = forced.chain(rare.admitted_by.as_ref().map(Owner::as_str));
            // Cluster version 5 counts an admission by its text alone, and all builds must agree.
            texts.map(bytes).sum::<usize>() + RARE_BYTES * usize::from(rare.has_additions())
        });
        let texts = texts(&self.description, self.message.as_ref());
        texts.map(bytes).sum::<usize>() + rare
    }

    /// Returns the time at which the request ended, or else was granted or queued.
    pub(super) fn changed(&self) -> Moment {
        if let Some(ended) = self.ended {
            return ended.dated(self.ended_wall_ms);
        }
        let start = self.queued.or(self.granted);
        let start = start.map_or_else(Moment::default, |stamp| stamp.dated(self.started_wall_ms));
        self.granted
            .map_or(start, |stamp| start.moved_to(stamp.ms()))
    }

    /// Returns `true` if the lock had been granted at the stamp `at`.
    pub(super) fn is_granted(&self, at: u64) -> bool {
        self.token.is_some() && self.granted.is_none_or(|stamp| stamp.get() <= at)
    }

    /// Returns `true` for a grant that had ended or had been released at the stamp `at`.
    pub(super) fn is_finished(&self, at: u64) -> bool {
        self.token.is_some()
            && self
                .released
                .or(self.ended)
                .is_some_and(|stamp| stamp.get() <= at)
    }

    /// Returns the outcome as of the stamp `at`.
    pub(super) fn outcome(&self, at: u64) -> Option<bool> {
        self.is_success.filter(|_| self.decided(at).is_some())
    }

    /// Returns the stamp of the request's grant or else its queueing, as of the stamp `at`. Returns
    /// `None` if that event had not happened yet, or was inferred.
    pub(super) fn opened(&self, at: u64) -> Option<Stamp> {
        let mut stamps = [self.granted, self.queued].into_iter().flatten();
        let last = stamps.find(|stamp| stamp.get() <= at);
        last.filter(|stamp| !stamp.is_inferred())
    }

    /// Returns the record as it was after the event with the stamp `at`. Only the number of
    /// refusals is current; `refusals` is the lock's counter.
    pub(super) fn entry(&self, key: &Key, refusals: u32, at: u64) -> Entry {
        let past = |stamp: Option<Stamp>| stamp.filter(|stamp| stamp.get() <= at);
        let ms = |stamp| past(stamp).map(Stamp::ms);
        let dated = |stamp, wall_ms| past(stamp).map(|stamp| stamp.dated(wall_ms));
        let is_granted = self.is_granted(at);
        let is_success = self.outcome(at);
        let rare = self.rare.as_deref();
        let ended = self.end.zip(dated(self.ended, self.ended_wall_ms));
        Entry {
            key: key.clone(),
            description: Description {
                owner: self.description.owner.clone(),
                metadata: self.description.metadata.clone().filter(|_| is_granted),
            },
            api_key: self.api_key.map(|id| KeyId(id.get().into())),
            mode: self.mode,
            queued: ms(self.queued).map(|ms| (self.ticket, ms)),
            fencing_token: self.token.filter(|_| is_granted).map(NonZeroU64::get),
            granted_ms: ms(self.granted),
            admitted_by: rare.and_then(|rare| rare.admitted_by.clone().filter(|_| is_granted)),
            downgraded_ms: ms(self.downgraded),
            ended,
            forced: ended.and_then(|_| rare?.forced.clone()),
            delay_ended_ms: ms(self.delay_ended),
            started_wall_ms: self.started_wall_ms,
            released: dated(self.released, self.released_wall_ms),
            stage_failed: (self.stage_failed()).and_then(|(stamp, ms)| dated(Some(stamp), ms)),
            is_success,
            message: self.message.clone().filter(|_| is_success.is_some()),
            refused: match self.ended {
                _ if !is_granted => 0,
                Some(_) => self.refused,
                None => refusals.wrapping_sub(self.refused),
            },
        }
    }
}
