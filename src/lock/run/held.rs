//! The lock or the session under which a command runs. The client renews both.

use std::time::Duration;

use evermind_client::{
    Client, Code, Error, HeldLock, Lease, LockGuard, Moment, ReleaseOptions, Session,
    SessionResponse, TRUST_MAX,
};
use nix::sys::signal::Signal;

use super::outcome::lost;
use super::watchdog::CrashReport;
use crate::cli::lock_text::lock_command;

/// The time limit of the keep-alive that checks a session before it is closed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of giving up the lock or the session.
#[derive(Debug)]
pub(super) enum Released {
    Yes,
    /// The cluster reports that the lock or the session had already ended.
    HadEnded(String),
    Failed(Error),
    /// The cluster has refused the rest of `--min-hold`, and so the release.
    HoldRefused {
        refusal: Error,
        /// True if a second release has closed the lock for 24 h.
        is_closed: bool,
    },
    /// The lock is left to another process.
    Kept,
    /// Another process has released the grant during the stage, so `--keep` has left nothing.
    EndedByOther,
    /// The end of the stage with `--keep` has failed.
    NotKept(Error),
    /// A signal has ended the wait for the confirmation of a stage's end.
    Interrupted(Signal),
    /// No release was sent.
    Abandoned,
}

/// The result of the acquire, or of opening the session.
pub(super) struct Acquired {
    pub(super) held: Held,
    /// The lease, or the session's time to live, from which the default grace period is derived.
    pub(super) length: Duration,
    /// The environment variables to set for the command.
    pub(super) set: Vec<(&'static str, String)>,
    pub(super) crash_report: Option<CrashReport>,
}

/// The fate of a lock after its command.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    Release,
    /// An adopted grant stays for this long if the supervisor could not start. A missing program is
    /// different: it counts as a command that has exited with 127.
    ReleaseIfStarted(Duration),
    /// The lock stays held for at least this long.
    Keep(Duration),
}

pub(super) enum Held {
    Lock {
        guard: LockGuard,
        ending: Ending,
        /// The time until which the lock stays closed after its release.
        closed_until: Moment,
        /// The session of `--session`, which the job needs too. The lock has a lease of its own,
        /// because another process can close the session at any time.
        session: Option<Box<Session>>,
    },
    Session(Session, Box<Client>),
}

impl Held {
    /// Returns the leases that the job needs. Both are the same, except with `--session`.
    fn leases(&self) -> [&Lease; 2] {
        match self {
            Self::Lock { guard, session, .. } => {
                let session = session.as_deref().map(Session::lease);
                [guard.lease(), session.unwrap_or(guard.lease())]
            }
            Self::Session(session, _) => [session.lease(); 2],
        }
    }

    /// Returns the time until which the job may run.
    pub(super) fn deadline(&self) -> Moment {
        let [own, session] = self.leases();
        own.deadline().min(session.deadline())
    }

    /// Waits until the deadline may differ from `known`. Cancel safe.
    pub(super) async fn moved(&self, known: Moment) {
        let [own, session] = self.leases();
        let deadlines = [own.deadline(), session.deadline()];
        if self.deadline() == known {
            tokio::select! {
                () = own.moved(deadlines[0]) => {}
                () = session.moved(deadlines[1]) => {}
            }
        }
    }

    /// Declares that the job gets SIGTERM this long before the deadline.
    pub(super) fn reserve_stop_time(&self, time: Duration) {
        for lease in self.leases() {
            lease.reserve_stop_time(time);
        }
    }

    pub(super) fn is_adopted(&self) -> bool {
        matches!(self, Self::Lock { ending, .. } if !matches!(ending, Ending::Release))
    }

    /// Returns the word for this in messages.
    pub(super) fn noun(&self) -> &'static str {
        match self {
            Self::Lock { .. } => "lock",
            Self::Session(..) => "session",
        }
    }

    pub(super) fn name(&self) -> String {
        match self {
            Self::Lock { guard, .. } => guard.key().to_owned(),
            Self::Session(session, _) => session.last_response().name,
        }
    }

    /// Returns the command that lists the history of the lock, or of the session's locks.
    pub(super) fn history_command(&self) -> String {
        match self {
            Self::Lock { guard, .. } => lock_command(None, "history", guard.key()),
            Self::Session(..) => "evermind lock history".to_owned(),
        }
    }

    /// Returns the reason why the deadline has not moved, if it is known.
    pub(super) fn renewal_error(&self) -> Option<String> {
        let [own, session] = self.leases();
        own.last_error().or_else(|| session.last_error())
    }

    /// Returns the reason if the cluster has reported a loss. A deadline that has passed does not
    /// count: the watchdog enforces it, and the command may have exited in time.
    pub(super) fn reported_loss(&self) -> Option<String> {
        let [own, session] = (self.leases()).map(|it| it.loss().filter(|loss| loss.code.is_some()));
        own.map(|loss| loss.reason).or_else(|| match self {
            Self::Lock { .. } => {
                session.map(|loss| format!("its session has ended: {}", loss.reason))
            }
            Self::Session(session, _) => forced_release(&session.last_response()),
        })
    }

    /// Leaves the lock or the session to expire after this process has exited.
    pub(super) fn abandon(self) -> Released {
        // Dropping it would release it.
        std::mem::forget(self);
        Released::Abandoned
    }

    /// Releases the lock or closes the session. `result` is `None` if the command did not start.
    pub(super) async fn release(self, client: &Client, result: Option<ReleaseOptions>) -> Released {
        let (noun, has_started) = (self.noun(), result.is_some());
        let result = result.unwrap_or_else(|| ReleaseOptions::failure("the command did not start"));
        // A loss that only the last keep-alive reveals fails the job too.
        let unless = |ended: Option<&String>| match ended {
            Some(why) if result == ReleaseOptions::success() => {
                ReleaseOptions::failure(lost(noun, why))
            }
            _ => result,
        };
        let (ended, outcome) = match self {
            Self::Lock {
                guard,
                ending,
                closed_until,
                session,
            } => {
                let ended = match &session {
                    Some(session) => check(client, session).await.err(),
                    None => None,
                };
                let ended = ended.map(|why| format!("its session has ended: {why}"));
                let result = unless(ended.as_ref());
                let options = match (ending, has_started) {
                    (Ending::Keep(lease), _) | (Ending::ReleaseIfStarted(lease), false) => {
                        return keep(guard, lease, result).await;
                    }
                    (_, true) => result.with_after(closed_until.left()),
                    (Ending::Release, false) => result,
                };
                let is_long = options.after > TRUST_MAX;
                let lock = HeldLock::clone(&guard);
                match guard.release_with(options.clone()).await {
                    Err(error) if is_long && error.code() == Some(&Code::Forbidden) => {
                        // Otherwise the job could run again as soon as its short lease has expired.
                        let options = ReleaseOptions {
                            after: TRUST_MAX,
                            fencing_token: Some(lock.fencing_token()),
                            ..options
                        };
                        let release = client.release_with(lock.key(), lock.uuid(), &options);
                        return Released::HoldRefused {
                            refusal: error,
                            is_closed: release.await.is_ok(),
                        };
                    }
                    outcome => (ended, outcome),
                }
            }
            Self::Session(session, client) => {
                let kept = check(&client, &session).await;
                let ended = kept.map_or_else(Some, |kept| forced_release(&kept?));
                let result = unless(ended.as_ref());
                (ended, session.close_with(result).await)
            }
        };
        match (ended, outcome) {
            (Some(why), _) => Released::HadEnded(why),
            (None, Err(Error::Lost(loss))) if loss.code.is_some() => {
                Released::HadEnded(loss.reason)
            }
            (None, Ok(()) | Err(Error::Lost(_))) => Released::Yes,
            (None, Err(error)) => Released::Failed(error),
        }
    }
}

/// Ends the stage, and leaves the grant to the next stage with a full lease.
async fn keep(guard: LockGuard, lease: Duration, result: ReleaseOptions) -> Released {
    match guard.keep_with(lease, result).await {
        Ok(left) if left.is_zero() => Released::EndedByOther,
        Ok(_) => Released::Kept,
        // Only the deadline has passed, which the watchdog enforces.
        Err(Error::Lost(loss)) if loss.code.is_none() => Released::Kept,
        Err(error) => Released::NotKept(error),
    }
}

/// Sends a last keep-alive, because the job may have ended before the next one was due. Fails with the
/// reason if the session has ended, and returns `None` if that is unknown.
async fn check(client: &Client, session: &Session) -> Result<Option<SessionResponse>, String> {
    if let Some(loss) = session.lease().loss() {
        return loss.code.map_or(Ok(None), |_| Err(loss.reason));
    }
    let kept = tokio::time::timeout(CHECK_TIMEOUT, client.keep_session(session.id()));
    match kept.await {
        Ok(Ok(kept)) => Ok(Some(kept.value)),
        Ok(Err(error)) if error.code() == Some(&Code::SessionNotFound) => Err(error.to_string()),
        _ => Ok(None),
    }
}

fn forced_release(session: &SessionResponse) -> Option<String> {
    let Some(lock) = session.force_released.first() else {
        return (session.force_release_count > 0).then(|| "a lock was force-released".to_owned());
    };
    let (key, token, reason) = (&lock.key, lock.fencing_token, &lock.reason);
    Some(format!(
        "the lock {key:?} with fencing token {token} was force-released: {reason}"
    ))
}
