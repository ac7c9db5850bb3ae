//! Seeded bugs for mutation testing. The checks must detect each of them.
//!
//! They exist only under `--cfg evermind_mutants`, which requires debug assertions. One build has
//! them all, and [`pick`] chooses one, or none, for the whole process. Each is a bug that a
//! developer could have written, in one line of the code it breaks: see [`crate::mutant!`].
//!
//! The checker defines these checks. `M`: mutual exclusion, as the holders see it. `F1`: a token
//! belongs to one uuid. `F2`: tokens rise in real time. `Q`: the order of the queue. `L`:
//! linearizable reads. `X`: a store with fencing. Against the committed log, `W0`: nothing is lost.
//! `W1`: real-time order. `W2`: no early expiry. `W3`: the specification, replayed. `W4`:
//! operations take effect once. `W5`: equal replicas. On a healthy cluster, `T1`: answers come in
//! time. `T2`, `T3`: ends and grants are reported in time. `T5`: disconnects are propagated. `E`:
//! watchers get every event.
//!
//! | bug | triggered by | found by |
//! | --- | --- | --- |
//! | `early-expiry` | a lease that expires while another client waits or arrives | M W2 W3 |
//! | `lost-fsync` | a power failure of a majority just after an answer | W0 F1, a refused start |
//! | `token-reset-on-restart` | a restart after the newest grant has ended, then a grant | F1 F2 W3 W5 |
//! | `double-extend-on-retry` | an extend that is repeated with its idempotency key | W3 W4 |
//! | `zombie-acquire` | an acquire that is sent again because the leader changed or was slow, best after a release | W3 W4 |
//! | `grant-to-dead-waiter` | a node that restarts or is silent for a second while its client is first in the queue | W3 Q |
//! | `stale-read` | a read by a follower that lags | L W1 |
//! | `fifo-bypass` | two waiters | Q W3 |
//! | `release-of-anothers-lock` | a release with a uuid that does not hold the lock | M W3 |
//! | `usage-counted-twice` | an acquire that is repeated with its idempotency key or its number after its grant | W3 by the usage |
//! | `vote-not-persisted` | a node that restarts between two elections of one term, or a power failure of all | W0 W5, a panic |
//! | `ack-before-sync` | a power failure of a majority between an answer and its sync | W0 W5, a refused start |
//! | `clock-jumps-on-failover` | a new leader whose machine has run for longer than the cluster, while leases live | M W2 |
//! | `idempotency-forgotten-by-snapshot` | an operation that is repeated after its node restarted or installed a snapshot | W3 W4 W5 |
//! | `waiter-lost-over-snapshot` | a node that restarts or installs a snapshot while clients wait, then a release | W3 W5 |
//! | `disconnect-ends-retried-grant` | a client that disconnects while its acquire is in flight, and sends it again | M W3 |
//! | `hand-off-grants-two` | a release with two waiters | M F1 W3 |
//! | `extension-not-kept` | a node that restarts after a checkpoint that followed an extend | M W3 W5 |
//! | `damaged-tail-cut` | a flipped bit or a lost sector in the newest segment of a stopped node | W0 W5, a refused start |
//! | `deposed-leader-read` | a read through a leader that was cut off less than 1.5 s ago, after another was elected | L W1 |
//! | `expired-lease-extended` | an extend of an expired lease that no entry has removed yet | M W2 W3 |
//! | `grant-to-expired-wait` | a release while the first wait has ended and no entry has removed it yet | W3 |
//! | `read-joins-round` | two reads at one node, and a write answered by another node between them | L |
//! | `grant-not-reported` | every eighth wait that is granted | T1 T2 T3 |
//! | `tenth-refused` | every tenth operation | T1 |
//! | `forwarded-dropped` | every tenth operation at a follower | T1 |
//! | `snapshot-settles-nothing` | a node that installs a snapshot while clients wait there | T1 T3 |
//! | `disconnect-not-propagated` | a waiting client that disconnects | T5 |
//! | `undelivered-grant-kept` | a client that disconnects just as it is granted the lock | W3 W4 |
//! | `ends-late` | a lease or a window that ends on a quiet cluster | T1 T2 T3 |
//! | `pre-vote-granted` | a node that does not hear its leader and is heard by others | an election without a reason |
//! | `never-reattached` | a node that pauses for between 1.6 and 2.6 s while clients wait there | T3 |
//! | `all-below-answered` | two operations of one node that reach the log in another order than they were sent | W4 |
//! | `full-lease-reported` | an acquire that is repeated while its lease runs | M W3 |
//! | `local-read` | a read at a follower that lags | L |
//! | `window-one-short` | any wait | W0 W4 |
//! | `not-owner-as-not-found` | an extend or a release with a uuid that does not hold the lock | W3 |
//! | `connection-closed-silently` | a request on a connection that had fifty | T1 |
//! | `close-without-tombstone` | an operation that arrives after its client has closed | W3 W4 |
//! | `mark-goes-back` | two operations of one client that reach the log in another order than they were sent | W3 W4 W5 |
//! | `silent-client-kept` | an operation of a client that was silent for a minute | W3 |
//! | `late-opening` | an opening request at a node that has been cut off for more than 10 s | W3 W5 |
//! | `outcome-of-another` | the second operation of a client | W3 W4 |
//! | `removed-node-served` | an operation that reaches the log after its node was removed | W3 W4 W5 |
//! | `force-releases-next` | a forced release of a lock that was granted to someone else meanwhile | W3 |
//! | `reader-passes-writer` | a shared request while a writer waits | W3 |
//! | `reader-fences-readers` | two readers that use a fenced store | X |
//! | `writer-not-fenced` | a reader after a writer | F2 |
//! | `one-permit-too-many` | a request for one permit more than there are | W3, a broken invariant |
//! | `delay-lost-over-snapshot` | a node that restarts or installs a snapshot just after a lease with a delay has expired | W3 W5 |
//! | `delay-after-release` | a release of a lock with a delay | W3 |
//! | `limit-not-checked` | two clients that disagree about a semaphore | W3 |
//! | `half-of-several` | a request for two keys, of which the second is held | W3, a broken invariant |
//! | `events-lost-over-snapshot` | a node that installs a snapshot while a client watches locks there | E |
//! | `cursor-skips-entry` | a client that resumes after the first of several events of one entry | E |
//! | `pin-lost-over-snapshot` | a node that restarts or installs a snapshot after the limit of a semaphore was changed | W3 W5 |
//! | `wait-above-limit-kept` | a lower limit while a client waits for more permits | W3 |
//! | `name-without-body` | an idempotency key that is reused with another request | W4 |

use std::fmt;
use std::hint::black_box;
use std::str::FromStr;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// A marker that only binaries with seeded bugs contain.
pub static MARK: &str = "this evermind was built with seeded bugs";

/// Position in [`Mutant::ALL`], from 1; 0 is none.
static PICKED: AtomicU8 = AtomicU8::new(0);

macro_rules! mutants {
    ($($mutant:ident = $name:literal: $about:literal;)*) => {
        /// A seeded bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Mutant {
            $(#[doc = $about] $mutant,)*
        }

        impl Mutant {
            /// Every seeded bug.
            pub const ALL: &[Mutant] = &[$(Mutant::$mutant,)*];

            fn described(self) -> (&'static str, &'static str) {
                match self {
                    $(Mutant::$mutant => ($name, $about),)*
                }
            }
        }
    };
}

mutants! {
    EarlyExpiry = "early-expiry": "a lease ends after nine tenths of the time its holder was given";
    LostFsync = "lost-fsync": "log writes are reported as durable without a sync";
    TokenResetOnRestart = "token-reset-on-restart": "the next token is derived from the leases that live, so tokens of ended ones return";
    DoubleExtendOnRetry = "double-extend-on-retry": "an extend that is repeated with its idempotency key extends again";
    ZombieAcquire = "zombie-acquire": "a duplicate of a decided acquire is applied as a new one";
    GrantToDeadWaiter = "grant-to-dead-waiter": "the lock is granted to the first in the queue although its clients have disconnected";
    StaleRead = "stale-read": "a linearizable read answers from the local state";
    FifoBypass = "fifo-bypass": "the lock is granted to the last in the queue";
    ReleaseOfAnothersLock = "release-of-anothers-lock": "a release does not check the holder";
    UsageCountedTwice = "usage-counted-twice": "an acquire that is repeated with its idempotency key or its number is charged again";
    VoteNotPersisted = "vote-not-persisted": "a vote is kept in memory only";
    AckBeforeSync = "ack-before-sync": "a batch is acknowledged before it is written and synced";
    ClockJumpsOnFailover = "clock-jumps-on-failover": "a new leader's clock starts at its machine's time since boot";
    IdempotencyForgottenBySnapshot = "idempotency-forgotten-by-snapshot": "a restored table has no answers for idempotency keys";
    WaiterLostOverSnapshot = "waiter-lost-over-snapshot": "a restored queue does not know which waiters have a connected client";
    DisconnectEndsRetriedGrant = "disconnect-ends-retried-grant": "a disconnect releases the lock even if another request was answered with the grant";
    HandOffGrantsTwo = "hand-off-grants-two": "the second in the queue is answered with the grant as well";
    ExtensionNotKept = "extension-not-kept": "an extend does not mark its lock as changed, so a checkpoint has the old expiry";
    DamagedTailCut = "damaged-tail-cut": "any unreadable end of the log is treated as a torn write";
    DeposedLeaderRead = "deposed-leader-read": "a leader answers reads without confirming that it still leads";
    ExpiredLeaseExtended = "expired-lease-extended": "an expired lease can be extended until an entry removes it";
    GrantToExpiredWait = "grant-to-expired-wait": "the lock is granted to a wait that has ended and that no entry has removed yet";
    ReadJoinsRound = "read-joins-round": "a read is answered by a leadership confirmation that began before it";
    GrantNotReported = "grant-not-reported": "one granted wait in eight is never answered";
    TenthRefused = "tenth-refused": "every tenth operation is refused as if there were no leader";
    ForwardedDropped = "forwarded-dropped": "every tenth forwarded command is accepted and not proposed";
    SnapshotSettlesNothing = "snapshot-settles-nothing": "waits that ended in a snapshot are not resolved";
    DisconnectNotPropagated = "disconnect-not-propagated": "the disconnect of a waiting client is not propagated to the cluster";
    UndeliveredGrantKept = "undelivered-grant-kept": "a grant whose client disconnected is not released";
    EndsLate = "ends-late": "leases and waits end 700 ms late";
    PreVoteGranted = "pre-vote-granted": "a pre-vote is always granted";
    NeverReattached = "never-reattached": "a node that is back leaves its clients detached";
    AllBelowAnswered = "all-below-answered": "every command reports all operations before it as answered";
    FullLeaseReported = "full-lease-reported": "an acquire is answered with its full lease, not with the rest of it";
    LocalRead = "local-read": "a read without `consistency` answers from the local state";
    WindowOneShort = "window-one-short": "a wait is one attempt shorter than requested";
    NotOwnerAsNotFound = "not-owner-as-not-found": "an extend or release by another holder is answered as if the lock were free";
    ConnectionClosedSilently = "connection-closed-silently": "a connection is closed after fifty requests without notice";
    CloseWithoutTombstone = "close-without-tombstone": "a client that closes is forgotten at once";
    MarkGoesBack = "mark-goes-back": "an older request of a client takes back what it has settled since";
    SilentClientKept = "silent-client-kept": "a client is never forgotten";
    LateOpening = "late-opening": "an opening request is applied however long ago its node read it";
    OutcomeOfAnother = "outcome-of-another": "an operation is answered with the outcome of the client's last one";
    ForceReleasesNext = "force-releases-next": "a forced release ends whatever grant the lock has";
    ReaderPassesWriter = "reader-passes-writer": "a shared request joins the holders although others wait";
    ReaderFencesReaders = "reader-fences-readers": "the `fenceFrom` of a reader is its own token";
    WriterNotFenced = "writer-not-fenced": "the `fenceFrom` of a reader lets earlier writers pass";
    OnePermitTooMany = "one-permit-too-many": "a semaphore grants one permit more than it has";
    DelayLostOverSnapshot = "delay-lost-over-snapshot": "a restored lock does not know that nobody gets it yet";
    DelayAfterRelease = "delay-after-release": "a lock stays closed after a release as after an expired lease";
    LimitNotChecked = "limit-not-checked": "two clients use one semaphore with different limits";
    HalfOfSeveral = "half-of-several": "a request for several keys gets them as soon as the first is free";
    EventsLostOverSnapshot = "events-lost-over-snapshot": "watchers are not told that a snapshot has replaced events";
    CursorSkipsEntry = "cursor-skips-entry": "a client that resumes after an event misses the others of the same entry";
    PinLostOverSnapshot = "pin-lost-over-snapshot": "a restored table does not know the limits that were set";
    WaitAboveLimitKept = "wait-above-limit-kept": "a wait for more permits than there are continues when the limit is lowered";
    NameWithoutBody = "name-without-body": "an idempotency key is valid for any request";
}

impl Mutant {
    /// Returns the name by which the bug is selected.
    pub fn name(self) -> &'static str {
        self.described().0
    }

    /// Returns a one-line description of the bug.
    pub fn about(self) -> &'static str {
        self.described().1
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// There is no seeded bug of this name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("there is no seeded bug {name:?}; there are: {known}", known = names())]
pub struct UnknownMutant {
    name: String,
}

fn names() -> String {
    let names: Vec<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
    names.join(", ")
}

impl FromStr for Mutant {
    type Err = UnknownMutant;

    fn from_str(name: &str) -> Result<Self, UnknownMutant> {
        let mut all = Self::ALL.iter().copied();
        let found = all.find(|mutant| mutant.name() == name);
        found.ok_or_else(|| UnknownMutant {
            name: name.to_owned(),
        })
    }
}

/// Enables a seeded bug for this process; `None` disables it.
pub fn pick(mutant: Option<Mutant>) {
    PICKED.store(
        mutant.map_or(0, |mutant| mutant as u8 + 1),
        Ordering::SeqCst,
    );
}

/// Returns `true` if this seeded bug is enabled.
pub fn is(mutant: Mutant) -> bool {
    black_box(MARK);
    PICKED.load(Ordering::Relaxed) == mutant as u8 + 1
}

/// Returns `true` on one in `one_in` calls, if this seeded bug is enabled.
pub fn is_turn(mutant: Mutant, one_in: u64) -> bool {
    static TURNS: AtomicU64 = AtomicU64::new(0);
    is(mutant) && TURNS.fetch_add(1, Ordering::Relaxed) % one_in == one_in - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bug_has_its_name_and_its_number() {
        for (place, mutant) in Mutant::ALL.iter().copied().enumerate() {
            assert_eq!(mutant as usize, place);
            assert_eq!(mutant.name().parse(), Ok(mutant));
        }
        assert!("early".parse::<Mutant>().is_err());
    }
}
