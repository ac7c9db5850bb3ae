//! `evermind lock run`: runs a command while holding a lock.

pub(super) mod exec;
mod guard;
mod held_lease;
mod leftovers;
mod own_lock;
mod processes;
mod signals;
pub(super) mod watchdog;

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{AcquireRequest, Code, Error, Grant, Moment, Response};
use evermind_lock::limits::HOLDER_BYTES_MAX;
use evermind_process::exit::{self, Failure};
use evermind_process::say;
use nix::sys::signal::Signal;

use self::guard::{Exit, Guard, RunOutcome};
use self::held_lease::HeldLease;
use self::own_lock::{OwnLock, Released};
use self::signals::Signals;
use self::watchdog::Watchdog;
use super::AcquireArgs;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Connection;
use crate::cli::help;

/// Minimum lease. Round trips to the cluster would use up too much of a shorter lease.
const LEASE_MIN: Duration = Duration::from_secs(1);
/// Lower bound on the response timeout for lease extensions.
const EXTEND_GRACE_MIN: Duration = Duration::from_millis(250);
/// Delay before an election candidate retries after a failure, on top of the client's back-off.
const CANDIDATE_PAUSE: Duration = Duration::from_secs(1);
/// Environment variables with credentials. The command sees them only with `--pass-api-key`.
const CREDENTIALS: &[&str] = &[
    "EVERMIND_API_KEY",
    "EVERMIND_LICENCE_KEY",
    "EVERMIND_ADMIN_TOKEN",
];

/// Run a command while holding a lock
///
/// The lock is extended for as long as the command runs. Terminals, signals and pipelines work as
/// they do under `env`.
///
/// If the lock cannot be extended, or if this process dies, the command and all its descendants
/// receive SIGTERM, and then SIGKILL before the lease expires. When the command exits, its
/// remaining descendants are terminated in the same way and listed on stderr; then the lock is
/// released. A daemon in its own session is listed but keeps running.
///
/// While the command is suspended (Ctrl-Z), the lock is not extended, and the command is terminated
/// when the lease expires. A process owned by another user, for example under `sudo`, cannot be
/// terminated. It is listed, and its writes are safe only if the resource checks fencing tokens.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(after_help = format!("The command's environment has the names of the locks in \
    EVERMIND_LOCK_KEY, one per\nline, and the fencing token in EVERMIND_FENCING_TOKEN. With shared locks, a resource should\nreject tokens below the highest EVERMIND_FENCE_FROM that it has seen.\n\n{}", help::LOCK_TABLE))]
pub(super) struct Args {
    #[command(flatten)]
    lock: AcquireArgs,
    /// Command to run, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<std::ffi::OsString>,
    /// Use --uuid as given, to take over a lock already held under that uuid. By default a unique
    /// suffix is added, so that two commands with the same --uuid never run at once. Pass the same
    /// --max-hold and --lock-delay as the holder did
    #[arg(long, requires = "uuid", verbatim_doc_comment)]
    adopt: bool,
    /// Store the command line in the lock's metadata, where other clients can see it
    #[arg(long, conflicts_with = "metadata")]
    describe: bool,
    /// Keep the API key and other Evermind credentials in the command's environment
    #[arg(long)]
    pass_api_key: bool,
    #[command(flatten)]
    connection: Connection,
    #[arg(skip)]
    waits: Waits,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Waits {
    #[default]
    Once,
    UntilGranted,
}

impl Args {
    /// Returns the arguments for an election candidate, which waits indefinitely.
    pub(super) fn candidate(
        lock: AcquireArgs,
        command: Vec<std::ffi::OsString>,
        connection: Connection,
    ) -> Self {
        Self {
            lock,
            command,
            adopt: false,
            describe: false,
            pass_api_key: false,
            connection,
            waits: Waits::UntilGranted,
        }
    }
}

pub(super) async fn run(args: &Args) -> Result<ExitCode, Failure> {
    let mut signals = Signals::new()
        .map_err(|error| Failure::new(format!("cannot listen for signals: {error}")))?;
    let lease = args.lock.lease;
    if lease < LEASE_MIN {
        return Err(
            Failure::usage("--lease must be at least 1s for this command").hint(
                "the lease is extended while the command runs, so a shorter lease has no benefit",
            ),
        );
    }
    let mut request = args.lock.request(std::process::id());
    let uuid = match request.uuid.take() {
        Some(uuid) if args.adopt => uuid,
        Some(uuid) => unique(&uuid)?,
        None => evermind_client::new_uuid(),
    };
    request.uuid = Some(uuid.clone());
    if args.describe {
        let words = args.command.iter().map(|word| word.to_string_lossy());
        let line = words.collect::<Vec<_>>().join(" ");
        request.metadata = Some(
            [("command".to_owned(), shortened(line).into())]
                .into_iter()
                .collect(),
        );
    }
    let lock = OwnLock {
        client: args.connection.client()?,
        // A hung node may use up 1/6 of the lease, which leaves time to try the other two nodes.
        extender: (args.connection.client()?)
            .with_response_timeout(EXTEND_GRACE_MIN.max(lease / 6)),
        key: request.all_keys().first().cloned().unwrap_or_default(),
        uuid,
    };
    let acquired = tokio::select! {
        outcome = acquire(args, &lock, &request) => outcome,
        signal = fatal_signal(&mut signals) => {
            release_unconfirmed(args, &lock).await;
            return Ok(signals::die_of(signal));
        }
    };
    let grant = match acquired {
        Ok(grant) => grant,
        Err(error) => {
            // Unless the acquire was definitely refused, it may have been granted, so release it.
            if !matches!(error.code(), Some(Code::LockHeld | Code::Evicted)) {
                release_unconfirmed(args, &lock).await;
            }
            return Err(to_failure(error));
        }
    };
    match run_command(args, &lock, &grant, &mut signals).await {
        Ok(outcome) => {
            let in_time = outcome.held_until.is_some_and(|end| Moment::now() < end);
            let released = lock.release().await;
            conclude(&lock.key, outcome, in_time, released)
        }
        Err(failure) => {
            lock.release().await;
            Err(failure)
        }
    }
}

/// Releases the lock after an acquire with an unknown outcome, in case it was granted. Does nothing
/// with `--adopt`, because another process may already hold the lock under the same uuid and still
/// be working.
async fn release_unconfirmed(args: &Args, lock: &OwnLock) {
    if !args.adopt {
        lock.release().await;
    }
}

async fn acquire(
    args: &Args,
    lock: &OwnLock,
    request: &AcquireRequest,
) -> Result<Response<Grant>, Error> {
    loop {
        let outcome = super::acquire(&lock.client, request).await;
        match &outcome {
            Err(error) if args.waits == Waits::UntilGranted && may_pass(error) => {
                if error.code() != Some(&Code::LockHeld) {
                    say!("evermind: still a candidate, retrying: {error}");
                    tokio::time::sleep(CANDIDATE_PAUSE).await;
                }
            }
            _ => return outcome,
        }
    }
}

/// Returns `true` if an acquire error is transient, so that an election candidate should retry.
fn may_pass(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. } | Error::Unavailable { .. } | Error::NoMajority { .. } => true,
        Error::Refused(problem) => {
            let is_temporary = matches!(problem.status, 408 | 429 | 500..=599);
            is_temporary || matches!(problem.code, Code::LockHeld | Code::GrantEnded)
        }
        _ => false,
    }
}

/// Truncates a command line to 160 characters, so that it fits in lock metadata when JSON-escaped.
fn shortened(mut line: String) -> String {
    const CHARS_MAX: usize = 160;
    if let Some((end, _)) = line.char_indices().nth(CHARS_MAX) {
        line.truncate(end);
        line.push('…');
    }
    line
}

/// Adds a unique suffix to a uuid. Without it, a second command with the same uuid would count as
/// the same holder, and run concurrently with the first.
fn unique(uuid: &str) -> Result<String, Failure> {
    let unique = format!("{uuid}.{}", evermind_client::new_uuid());
    if unique.len() <= HOLDER_BYTES_MAX {
        return Ok(unique);
    }
    let most = HOLDER_BYTES_MAX - (unique.len() - uuid.len());
    Err(Failure::usage(format!(
        "--uuid is limited to {most} characters here, because a unique suffix is added"
    ))
    .hint("shorten --uuid, or pass --adopt to use it without a suffix"))
}

/// Waits for a signal whose default action is to terminate. Ctrl-Z still stops this process.
async fn fatal_signal(signals: &mut Signals) -> Signal {
    loop {
        let received = signals.next().await;
        if received.stops() {
            signals::take_default_action(received.signal);
        } else if !received.is_ignored_by_default() {
            return received.signal;
        }
    }
}

/// Runs the command until it exits or the lock is lost.
async fn run_command(
    args: &Args,
    lock: &OwnLock,
    grant: &Response<Grant>,
    signals: &mut Signals,
) -> Result<RunOutcome, Failure> {
    let mut held = HeldLease::new(args.lock.lease, grant);
    if Moment::now() >= held.extend_at() {
        // The grant arrived late, or after a long wait.
        let extension = lock.extend(held.extend_by_ms(Moment::now())).await;
        let extension = extension.map_err(|e| to_failure(e).code(exit::NOT_ACQUIRED))?;
        held.extended(&extension);
    }
    let token = grant.value.fencing_token;
    let fence_from = match args.lock.share.limit {
        // A semaphore's tokens do not order its holders.
        Some(_) => 0,
        None => grant.value.fence_from.unwrap_or(token),
    };
    let set = [
        // Lock names cannot contain newlines.
        ("EVERMIND_LOCK_KEY", args.lock.keys.join("\n")),
        ("EVERMIND_FENCING_TOKEN", token.to_string()),
        ("EVERMIND_FENCE_FROM", fence_from.to_string()),
    ];
    let unset = if args.pass_api_key { &[] } else { CREDENTIALS };
    let blocked = signals.blocked_before();
    let watchdog = Watchdog::start(&args.command, &set, unset, blocked, held.kill_schedule())
        .map_err(|error| {
            Failure::new(format!("cannot start the command: {error}"))
                .code(exit::NOT_STARTED)
                .hint("check the limits on processes and open files")
        })?;
    Guard::new(lock, held, signals, watchdog).run().await
}

/// Prints warnings, then exits with the command's status, or fails if the lock was lost. Call this
/// after releasing the lock, because writing to stderr may block.
fn conclude(
    key: &str,
    outcome: RunOutcome,
    in_time: bool,
    released: Released,
) -> Result<ExitCode, Failure> {
    outcome.leftovers.warn();
    let lost = match (outcome.lost, released) {
        (Some(why), _) => Some(why),
        (None, Released::Yes) => None,
        (None, Released::HadEnded(why)) => {
            in_time.then(|| format!("another client released it: {why}"))
        }
        (None, Released::Unknown(why)) => {
            say!("warning: the lock {key:?} was not released: {why}");
            say!("hint: the lock becomes free when its lease expires");
            None
        }
    };
    if let Some(why) = lost {
        return Err(Failure::new(format!("the lock was lost: {why}"))
            .hint("the command's last changes may be incomplete, and another client may hold the lock now")
            .code(exit::LOST));
    }
    Ok(match outcome.exit {
        Some(Exit::Code(code)) => ExitCode::from(u8::try_from(code).unwrap_or(exit::OTHER)),
        Some(Exit::Signal(signal)) => signals::die_of(signal),
        None => ExitCode::from(exit::OTHER),
    })
}
