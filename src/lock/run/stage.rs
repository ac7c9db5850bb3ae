//! `lock run --grant`: runs a command as a stage of a grant that an earlier process has saved.

use std::mem::ManuallyDrop;
use std::path::PathBuf;
use std::time::Duration;

use evermind_client::{AcquireRequest, BlockedBy, Client, Error, LockGuard, Mode, StageOptions};
use evermind_process::exit::{Failure, NOT_ACQUIRED, UNAVAILABLE};
use evermind_process::say;

use super::NOT_STARTED;
use super::held::Ending;
use super::job::not_started;
use crate::cli::duration;
use crate::lock::grant_file::{self, Saved, SavedGrant};
use crate::lock::share::ShareArgs;
use crate::lock::{AcquireArgs, RUN_LEASE};

/// The progress message of a stage that does not start at once.
pub(super) const WAITING: &str =
    "the stage has not started yet; `evermind lock show` prints another stage or a freeze";

/// The arguments whose values are in the file of `--grant`, or that only a new grant has.
const SET_BY_GRANT: [&str; 14] = [
    "keys",
    "any_of",
    "retry_attempts",
    "retry_delay",
    "retry_jitter",
    "fifo",
    "uuid",
    "metadata",
    "describe",
    "shared",
    "limit",
    "permits",
    "max_hold",
    "lock_delay",
];

#[derive(Debug, Default, clap::Args)]
pub(super) struct StageArgs {
    /// Run the command as a stage of the grant in this file, the saved output of `lock acquire
    /// --json`, instead of acquiring KEY. If the file is missing or empty, or has a refusal or a
    /// grant that has ended, the exit code is 3. If another stage runs, or the lock is frozen, it
    /// is 75. For the grant of another tenant or cluster it is 77. --lease, --owner and --wait apply
    /// to the stage. By default its lease is at least 3 times --grace, and it waits for another
    /// stage for that lease, plus the saved --lock-delay, plus 5s, but not for a freeze
    #[arg(long, value_name = "FILE", conflicts_with_all = SET_BY_GRANT)]
    #[arg(help = "Continue a saved `lock acquire --json`", long_help)]
    grant: Option<PathBuf>,
    /// Leave the lock of --grant held for a later stage, even if the command fails. Fails if the
    /// cluster does not confirm that
    #[arg(long, requires = "grant", conflicts_with_all = ["min_hold", "keys"])]
    #[arg(help = "Leave the lock of --grant held afterwards", long_help)]
    keep: bool,
    /// Minimum lease that --keep leaves, as far as --max-hold allows [default: --lease, or else the
    /// lease of the saved acquire, and at least 30s]
    #[arg(long, value_parser = duration::parse_lease, value_name = "TIME")]
    #[arg(requires = "keep", conflicts_with = "keys")]
    #[arg(help = "Lease that --keep leaves", long_help)]
    keep_lease: Option<Duration>,
    /// Start the stage of --grant although the lock is frozen. The lock's history records that
    #[arg(long, requires = "grant", conflicts_with = "keys")]
    #[arg(help = "Start the stage during a freeze", long_help)]
    ignore_freezes: bool,
}

/// A stage that has not started yet.
pub(super) struct Stage {
    saved: Box<SavedGrant>,
    /// The arguments that repeat the saved acquire, with the stage's lease, owner and wait.
    pub(super) lock: AcquireArgs,
    /// The lease to which the grant is renewed, so that it outlasts a crash of the stage.
    grant_lease: Duration,
    keeps: bool,
    ignores_freezes: bool,
}

impl StageArgs {
    /// Reads the file of `--grant`. Returns `None` without that flag.
    pub(super) fn read(
        &self,
        given: &AcquireArgs,
        grace: Option<Duration>,
    ) -> Result<Option<Stage>, Failure> {
        let saved = match self.grant.as_deref().map(grant_file::read).transpose()? {
            None => return Ok(None),
            Some(Saved::Grant(saved)) => saved,
            Some(Saved::NoGrant(why)) => {
                return Err(grant_file::no_grant(format!("{NOT_STARTED} {why}")));
            }
        };
        let config = &saved.grant.config;
        let saved_lease = match config.lease {
            _ if config.no_expiry => Duration::MAX,
            Some(ms) => Duration::from_millis(ms),
            None => {
                let message = format!("{NOT_STARTED} the grant belongs to a session");
                let hint = "acquire the lock without --session and EVERMIND_SESSION";
                return Err(Failure::usage(message).hint(hint));
            }
        };
        let max_hold = config.max_hold.map(Duration::from_millis);
        let allowed = |lease: Duration| lease.min(max_hold.unwrap_or(Duration::MAX));
        let for_grace = grace.map(|grace| grace.saturating_mul(3).max(RUN_LEASE));
        let lock = AcquireArgs {
            any_of: config.any_of.is_some(),
            keys: (config.any_of.clone()).unwrap_or_else(|| grant_file::keys(config)),
            lease: given.lease.or(for_grace).map(allowed),
            wait: given.wait,
            uuid: Some(config.uuid.clone()),
            owner: given.owner.clone(),
            share: ShareArgs {
                shared: config.mode.mode == Some(Mode::Shared),
                limit: config.mode.limit,
                permits: config.mode.permits,
                max_hold,
                lock_delay: config.lock_delay.map(Duration::from_millis),
            },
            ..AcquireArgs::default()
        };
        lock.share.check_long("--keep-lease", self.keep_lease)?;
        let grant_lease = self.keep_lease.or(given.lease);
        Ok(Some(Stage {
            saved,
            lock,
            grant_lease: allowed(grant_lease.unwrap_or(saved_lease.max(RUN_LEASE))),
            keeps: self.keep,
            ignores_freezes: self.ignore_freezes,
        }))
    }
}

impl Stage {
    /// Adopts the grant, and starts the stage. `request` is built from [`Self::lock`].
    pub(super) async fn start(
        &self,
        client: &Client,
        request: &AcquireRequest,
        min_hold: Duration,
    ) -> Result<LockGuard, Error> {
        let options = StageOptions {
            lease: Some(self.lock.lease(RUN_LEASE)),
            owner: request.owner.clone(),
            wait: self.lock.wait,
            ignore_freezes: self.ignores_freezes,
        };
        let request = AcquireRequest {
            lease_ms: Some(duration::as_ms(self.grant_lease)),
            fencing_token: Some(self.saved.grant.fencing_token),
            ..request.clone()
        };
        let guard = client.adopt_with(&request, &options).await?;
        if !guard.has_stage() {
            say!("warning: the command runs without a stage, so a retry can run beside it");
            say!("hint: stages need cluster version 6; finish the upgrade of the cluster");
        }
        if min_hold <= self.grant_lease {
            return Ok(guard);
        }
        // A crash must not open the lock early. If a signal ends this wait, dropping the guard would
        // release the grant.
        let guard = ManuallyDrop::new(guard);
        let renewal = client.renew(guard.key(), guard.uuid(), guard.fencing_token(), min_hold);
        let outcome = renewal.await;
        let guard = ManuallyDrop::into_inner(guard);
        match outcome {
            Ok(_) => Ok(guard),
            Err(error) => guard.keep(self.grant_lease).await.and(Err(error)),
        }
    }

    pub(super) fn ending(&self) -> Ending {
        if self.keeps {
            Ending::Keep(self.grant_lease)
        } else {
            Ending::ReleaseIfStarted(self.grant_lease)
        }
    }

    /// Converts an error of [`Self::start`].
    pub(super) async fn not_started(&self, client: &Client, error: Error) -> Failure {
        if grant_file::has_ended(&error) {
            return match Box::pin(self.saved.end(client, &error)).await {
                Ok(end) => grant_file::no_grant(format!("{NOT_STARTED} {}", end.why)),
                // The exit code 75 means that another process runs the job.
                Err(failure) if failure.code == NOT_ACQUIRED => failure.code(UNAVAILABLE),
                Err(failure) => failure,
            };
        }
        match &error {
            Error::Refused(problem) if problem.blocked_by == Some(BlockedBy::Freeze) => {
                not_started(error).hint(
                    "ask the owner of the freeze, whom `evermind freeze list` shows; --wait waits for its end, and --ignore-freezes starts the stage anyway",
                )
            }
            _ => not_started(error),
        }
    }
}
