//! `evermind lock run`: runs a command while holding a lock.

mod guard;
mod held;
mod job;
mod job_control;
mod leftovers;
mod members;
mod options;
mod outcome;
mod platform;
mod process_table;
mod schedule;
pub(crate) mod session;
mod stage;
mod terminal;
pub(super) mod watchdog;

use std::cell::Cell;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{
    AcquireRequest, BlockedBy, Client, Code, Error, LockGuard, Moment, Session, TRUST_MAX,
};
use evermind_lock::limits::HOLDER_BYTES_MAX;
use evermind_process::exit::{self, Failure};
use evermind_process::say;

use self::held::{Acquired, Ending, Held};
use self::job::{Job, not_started};
pub(crate) use self::options::JobOptions;
use self::stage::{Stage, StageArgs};
use self::watchdog::CrashReport;
pub(crate) use self::watchdog::run_if_internal;
use super::{ACQUIRE_LEASE, AcquireArgs, RUN_LEASE, session_id};
use crate::cli::client_error::to_failure_of_acquire;
use crate::cli::connection::Connection;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::{duration, help, owner, waiting};

/// Minimum lease. Round trips to the cluster would use up too much of a shorter lease.
const LEASE_MIN: Duration = Duration::from_secs(1);
/// Environment variables with credentials. The command sees them only with `--pass-api-key`.
const CREDENTIALS: &[&str] = &[
    "EVERMIND_API_KEY",
    "EVERMIND_API_KEY_FILE",
    "EVERMIND_API_KEY_COMMAND",
    "EVERMIND_LICENCE_KEY",
    // Its password is an API key.
    "EVERMIND_REDIS_URL",
    "EVERMIND_ADMIN_TOKEN",
    "EVERMIND_ADMIN_TOKEN_FILE",
];

const EXIT_CODES: [&str; 2] = [
    "  3    the session has expired or was closed, or --grant has no live grant",
    "  75   the lock is held or frozen, or a stage runs; the command did not run",
];

const NOT_STARTED: &str = "the command did not start, because";

const EXAMPLES: &str = "\
Examples:
  evermind lock run deploy --wait 10m -- ./deploy.sh
  evermind lock run nightly-report --wait 0 --min-hold 1m -- ./report.sh
  evermind lock run --grant grant.json -- ./apply.sh";

const ENVIRONMENT: &str = "The command's environment has the names of the locks in \
    EVERMIND_LOCK_KEY, one per line, and the fencing token in EVERMIND_FENCING_TOKEN. With shared \
    locks, a resource should reject tokens below the highest EVERMIND_FENCE_FROM that it has seen. \
    With --any-of, EVERMIND_LOCK_KEY is the name that was granted.";

/// Run a command while holding a lock
///
/// The lock is extended for as long as the command runs. Terminals, signals and pipelines work as
/// they do under `env`. The lock's history records the command's exit code or signal.
///
/// If the lock cannot be extended, or if this process dies, the command and all its descendants
/// receive SIGTERM, and then SIGKILL before the lease expires. When the command exits, the lock is
/// held until its remaining descendants have exited too. After --linger they are terminated and
/// listed on stderr. A daemon in its own session is listed but keeps running.
///
/// While the command is suspended (Ctrl-Z), the lock is not extended, and the command is terminated
/// when the lease expires. A process that cannot be terminated, for example under `sudo`, is listed,
/// and the lock is left to expire.
#[derive(Debug, clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "keys" => arg.required(false).required_unless_present("grant"),
    _ => arg,
}))]
#[command(after_help = EXAMPLES)]
#[command(after_long_help = format!("{EXAMPLES}\n\n{ENVIRONMENT}\n\n{}", help::run_table(&EXIT_CODES)))]
pub(super) struct Args {
    #[command(flatten)]
    lock: AcquireArgs,
    /// Command to run, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<std::ffi::OsString>,
    #[command(flatten)]
    stage: StageArgs,
    /// Keep others from acquiring the lock for at least this long after the command's start. `lock
    /// run` still exits as soon as the command does. The lock stays closed even if the command
    /// fails or `lock run` is killed; `lock break --now` opens it early. More than 24h needs an
    /// exclusive lock and the permission `long_lease`
    #[arg(long, value_parser = duration::parse_hold_time, value_name = "TIME")]
    #[arg(help = "Keep the lock for at least this long", long_help)]
    min_hold: Option<Duration>,
    /// Run the command as a step of this session; inside `session run`, pass `$EVERMIND_SESSION`.
    /// The session is kept alive and is not closed. If it ends, the command is terminated after the
    /// next keep-alive. The lock has its own lease, so it stays held until the command has exited
    #[arg(long, value_name = "ID", value_parser = session_id::parse, conflicts_with = "grant")]
    #[arg(help = "Keep a session alive, and end with it", long_help)]
    session: Option<String>,
    /// Store the command line in the lock's metadata, where other clients can see it
    #[arg(long, conflicts_with = "metadata")]
    #[arg(help_heading = help::COMMAND)]
    #[arg(help = "Show the command line to other clients", long_help)]
    describe: bool,
    /// Keep the API key and other Evermind credentials in the command's environment
    #[arg(long)]
    #[arg(help_heading = help::COMMAND)]
    #[arg(help = "Pass the credentials on to the command", long_help)]
    pass_api_key: bool,
    /// Exit code if the lock is held or frozen, 0 to 255
    #[arg(long, short = 'E', value_name = "CODE", default_value_t = exit::NOT_ACQUIRED)]
    #[arg(help_heading = help::COMMAND)]
    #[arg(help = "Exit code if the lock is busy", long_help)]
    conflict_exit_code: u8,
    /// Print nothing if the command is skipped because the lock is held. A freeze is still reported
    #[arg(long, short)]
    #[arg(help_heading = help::COMMAND)]
    #[arg(help = "Print nothing if the lock is held", long_help)]
    quiet: bool,
    #[command(flatten)]
    options: JobOptions,
    #[command(flatten)]
    connection: Connection,
    #[arg(skip)]
    is_candidate: bool,
}

impl Args {
    /// Returns the arguments for an election candidate, which waits indefinitely.
    pub(super) fn candidate(
        lock: AcquireArgs,
        command: Vec<std::ffi::OsString>,
        options: JobOptions,
        pass_api_key: bool,
        connection: Connection,
    ) -> Self {
        Self {
            lock,
            command,
            stage: StageArgs::default(),
            min_hold: None,
            session: None,
            describe: false,
            pass_api_key,
            conflict_exit_code: exit::NOT_ACQUIRED,
            quiet: false,
            options,
            connection,
            is_candidate: true,
        }
    }
}

/// Returns the lease from which the default grace period is derived. That period is taken from the
/// time that `--max-hold` gives the command, so it is shorter with that flag.
fn lease_for_grace(lock: &AcquireArgs) -> Duration {
    let default = match lock.share.max_hold {
        Some(_) => ACQUIRE_LEASE,
        None => RUN_LEASE,
    };
    lock.lease(default)
}

fn check_times(args: &Args, lock: &AcquireArgs, lease: Duration) -> Result<(), Failure> {
    if (lock.share.max_hold).is_some_and(|max_hold| max_hold < LEASE_MIN) {
        return Err(
            Failure::usage("--max-hold must be at least 1s for this command")
                .hint("the command is terminated shortly before --max-hold, so allow it more time"),
        );
    }
    if lease < LEASE_MIN {
        return Err(
            Failure::usage("--lease must be at least 1s for this command").hint(
                "the lease is extended while the command runs, so a shorter lease has no benefit",
            ),
        );
    }
    if (lock.share.max_hold).is_some_and(|max_hold| args.min_hold > Some(max_hold)) {
        let failure = Failure::usage("--min-hold must not exceed --max-hold");
        return Err(failure.hint("lower --min-hold, or raise --max-hold"));
    }
    lock.check()?;
    lock.share.check_long("--min-hold", args.min_hold)?;
    if let Some(max_hold) = lock.share.max_hold {
        args.options.check_grace(max_hold, "--max-hold")?;
    }
    args.options.check_grace(lease, "--lease")
}

pub(super) async fn run(args: &Args) -> Result<ExitCode, Failure> {
    let stage = args.stage.read(&args.lock, args.options.grace)?;
    let stage = stage.as_ref();
    let lock = stage.map_or(&args.lock, |stage| &stage.lock);
    let lease = lock.lease(RUN_LEASE);
    check_times(args, lock, lease)?;
    let mut request = lock.request();
    request.lease_ms = Some(duration::as_ms(lease));
    if let Some(uuid) = &args.lock.uuid {
        check_room_for_suffix(uuid)?;
    }
    if args.describe {
        let words = args.command.iter().map(|word| word.to_string_lossy());
        let line = words.collect::<Vec<_>>().join(" ");
        request.metadata = Some(
            [("command".to_owned(), shortened(line).into())]
                .into_iter()
                .collect(),
        );
    }
    let client = args.connection.client()?;
    if request.owner.is_none() {
        request.owner = owner::unless_jwt(&args.connection, std::process::id());
    }
    // The grant of a killed stage is left to its retry.
    let reports_crash = args.min_hold.is_some() && stage.is_none();
    let connection = reports_crash.then(|| args.connection.variables());
    let connection = connection.transpose()?;
    let is_frozen = Cell::new(false);
    let begin = async {
        let session = match &args.session {
            Some(id) => Some(Box::new(join(&client, id, &args.options).await?)),
            None => None,
        };
        // No deadline is further ahead than 24 h, so the watchdog ends the job after a day without
        // a response.
        let length = lease_for_grace(lock).min(session.as_deref().map_or(TRUST_MAX, ttl));
        let guard = tokio::select! {
            biased;
            failure = end_of(session.as_deref()) => return Err(failure),
            outcome = Box::pin(acquire(args, stage, &client, &request)) => outcome,
        };
        let guard = guard.inspect_err(|error| is_frozen.set(error.freeze().is_some()));
        let guard = match (guard, stage) {
            (Ok(guard), _) => guard,
            (Err(error), Some(stage)) => return Err(stage.not_started(&client, error).await),
            (Err(error), None) => return Err(not_acquired(lock, error)),
        };
        let set = vec![
            // Lock names cannot contain newlines.
            ("EVERMIND_LOCK_KEY", guard.keys().join("\n")),
            ("EVERMIND_FENCING_TOKEN", guard.fencing_token().to_string()),
            ("EVERMIND_FENCE_FROM", guard.fence_from().to_string()),
        ];
        let closed_until = Moment::now().plus(args.min_hold.unwrap_or_default());
        let expiry = lease.saturating_add(lock.share.lock_delay.unwrap_or_default());
        let crash_report = connection.map(|it| CrashReport::new(it, &guard, closed_until, expiry));
        let held = Held::Lock {
            guard,
            ending: stage.map_or(Ending::Release, Stage::ending),
            closed_until,
            session,
        };
        Ok(Acquired {
            held,
            length,
            set,
            crash_report,
        })
    };
    let job = Job {
        command: &args.command,
        options: &args.options,
        unset: if args.pass_api_key { &[] } else { CREDENTIALS },
        is_service: args.is_candidate,
    };
    match job.run(&client, Box::pin(begin)).await {
        // Under a freeze, no other client does the work.
        Err(held) if held.code == exit::NOT_ACQUIRED && args.quiet && !is_frozen.get() => {
            Ok(args.conflict_exit_code.into())
        }
        Err(held) if held.code == exit::NOT_ACQUIRED => Err(held.code(args.conflict_exit_code)),
        outcome => outcome,
    }
}

/// Joins the session of `--session`, and keeps it alive.
async fn join(client: &Client, id: &str, options: &JobOptions) -> Result<Session, Failure> {
    let joining = progress::wait_for(client, NO_RESPONSE_YET, client.join_session(id));
    let session = joining.await.map_err(not_started)?;
    options.check_grace(ttl(&session), "the session's --ttl")?;
    Ok(session)
}

fn ttl(session: &Session) -> Duration {
    Duration::from_millis(session.last_response().expires_in_ms)
}

/// Waits until the session of `--session` has ended, or forever if there is none.
async fn end_of(session: Option<&Session>) -> Failure {
    let Some(session) = session else {
        return std::future::pending().await;
    };
    let loss = session.lost().await;
    let code = loss.code.map_or(exit::UNAVAILABLE, |_| exit::NOT_HELD);
    let failure = Failure::new(format!(
        "{NOT_STARTED} its session has ended: {}",
        loss.reason
    ));
    failure.hint("start again from a new session").code(code)
}

async fn acquire(
    args: &Args,
    stage: Option<&Stage>,
    client: &Client,
    request: &AcquireRequest,
) -> Result<LockGuard, Error> {
    let min_hold = args.min_hold.unwrap_or_default();
    // The first lease covers the minimum hold time, so that a crash does not open the lock early.
    let attempt = async |request: &AcquireRequest| match stage {
        Some(stage) => Box::pin(stage.start(client, request, min_hold)).await,
        None => client.lock_with_first_lease(request, min_hold).await,
    };
    // A wait with a time limit may end in a skip, so --quiet omits its progress messages too.
    if args.quiet && args.lock.wait != Some(Duration::MAX) {
        return attempt(request).await;
    }
    if stage.is_some() {
        return progress::wait_for(client, stage::WAITING, attempt(request)).await;
    }
    if !args.is_candidate {
        return Box::pin(waiting::acquire(client, request, attempt)).await;
    }
    let on_retry = |error: &Error| say!("evermind: still a candidate, retrying: {error}");
    let guard = Box::pin(waiting::explain(
        client,
        request,
        client.campaign_with(request, on_retry),
    ))
    .await?;
    say!(
        "evermind: elected, with fencing token {}",
        guard.fencing_token()
    );
    Ok(guard)
}

fn not_acquired(lock: &AcquireArgs, error: Error) -> Failure {
    match error.code() {
        Some(Code::LockHeld) if lock.uuid.is_some() && is_held(&error) => {
            let hint = "to continue the lock of an earlier `lock acquire --json`, pass its output with --grant; `evermind lock show` prints the holders and the queue";
            not_started(error).hint(hint)
        }
        _ => to_failure_of_acquire(error, not_started),
    }
}

fn is_held(error: &Error) -> bool {
    matches!(error, Error::Refused(problem) if problem.blocked_by == Some(BlockedBy::Holder))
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

/// Fails if a uuid is too long for the unique suffix that the client adds.
fn check_room_for_suffix(uuid: &str) -> Result<(), Failure> {
    let most = HOLDER_BYTES_MAX - ".".len() - evermind_client::new_uuid().len();
    if uuid.len() <= most {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "--uuid is limited to {most} characters here, because a unique suffix is added"
    ))
    .hint("shorten --uuid, or continue the lock of an earlier acquire with --grant"))
}
