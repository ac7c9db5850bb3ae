//! `evermind lock`: the lock API for shells, and commands that run under a lock.

pub(crate) mod admin;
mod admit;
pub(crate) mod elect;
pub(crate) mod explain;
mod force;
mod grant_file;
mod history;
mod holder;
mod list;
pub(crate) mod run;
pub(crate) mod session_id;
mod share;
mod watch;

use std::os::unix::process::parent_id;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{AcquireRequest, Client, Error, Grant, Mode, Response, Wait};
use evermind_lock::limits::KEYS_PER_REQUEST_MAX;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;

use self::share::ShareArgs;
use crate::cli::client_error::{to_failure, to_failure_of_acquire, to_failure_of_force};
use crate::cli::connection::ClientArgs;
use crate::cli::output::{self, Output};
use crate::cli::{duration, help, lock_text, owner, waiting};

/// The default lease of `lock acquire`, which is the default of the API.
const ACQUIRE_LEASE: Duration = Duration::from_secs(10);
/// The default lease of `lock run`, with which a job survives an interruption of 10 s.
const RUN_LEASE: Duration = Duration::from_secs(30);

/// Run a command under a lock; acquire, release and show locks
#[derive(Debug, clap::Args)]
#[command(after_long_help = help::LOCK_TABLE)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Acquire a lock, waiting if it is held
    ///
    /// With --json, the output also has the tenant in `identity`, and the cluster's id in
    /// `clusterId`. Save it for the --grant of later commands.
    #[command(after_help = "Example:\n  evermind lock acquire deploy --lease 10m --wait 1m")]
    Acquire {
        #[command(flatten)]
        lock: AcquireArgs,
        /// Hold the lock until this session ends, instead of for a lease; see `evermind session`
        #[arg(long, value_name = "ID", conflicts_with = "lease")]
        #[arg(env = session_id::VARIABLE, hide_env_values = true, value_parser = session_id::parse)]
        #[arg(help = "Hold the lock in a session", long_help)]
        session: Option<String>,
        #[command(flatten)]
        common: ClientArgs,
    },
    Extend(holder::Extend),
    Release(holder::Release),
    /// Show a lock's holders, queue and freeze, and any deadlock
    ///
    /// A running stage of `lock run --grant` is shown with its owner and its age. A holder without a
    /// stage can be working too.
    Show {
        /// Allow a stale read from the node's local state; shows only the holders
        #[arg(long, conflicts_with = "tenant")]
        #[arg(help = "Allow a stale read; shows only the holders", long_help)]
        stale: bool,
        #[command(flatten)]
        target: admin::Target,
    },
    List(list::Args),
    History(history::Args),
    /// List the clients waiting for a lock
    Waiters(admin::Waiters),
    Break(force::Args),
    /// Remove a waiter from a lock's queue
    Evict(admin::Evict),
    Admit(admit::Args),
    /// Change the number of permits of a semaphore, even in use
    Limit(admin::Limit),
    /// Stream lock events until interrupted
    Watch(watch::Args),
    Run(run::Args),
}

/// The lock to acquire, and how long to wait for it.
#[derive(Debug, Default, clap::Args)]
struct AcquireArgs {
    /// Lock names: 1 to 512 bytes without control characters. Multiple locks are acquired
    /// atomically
    #[arg(required = true, value_name = "KEY")]
    #[arg(help = "Names of the locks, which are acquired together", long_help)]
    keys: Vec<String>,
    /// Acquire only one of the locks, whichever is free first; up to 64 names
    #[arg(long, conflicts_with_all = ["shared", "limit"])]
    #[arg(help = "Acquire only one of the locks: the first free one", long_help)]
    any_of: bool,
    /// Time after which the lock expires unless it is extended: up to 366d, or `forever`. More than
    /// 24h needs an exclusive lock and the permission `long_lease` [default: 10s for `acquire` and
    /// 30s for `run`, or --max-hold if that is shorter]
    #[arg(long, value_parser = duration::parse_lease, value_name = "TIME")]
    #[arg(help = "Time until expiry [default: 10s; run: 30s]", long_help)]
    lease: Option<Duration>,
    /// Maximum time to wait if the lock is held, or `forever`; 0 fails immediately [default: 5s]
    #[arg(long, value_parser = duration::parse_or_forever, value_name = "TIME")]
    #[arg(conflicts_with_all = ["retry_attempts", "retry_delay", "retry_jitter"])]
    #[arg(help_heading = help::WAITING)]
    #[arg(help = "Time to wait, or `forever` [default: 5s]", long_help)]
    wait: Option<Duration>,
    /// Number of retries, as in the HTTP API; an alternative to --wait
    #[arg(long, value_name = "N")]
    #[arg(help_heading = help::WAITING)]
    #[arg(help = "Number of retries, instead of --wait", long_help)]
    retry_attempts: Option<u32>,
    /// Delay before each retry
    #[arg(long, value_parser = duration::parse_delay, value_name = "TIME")]
    #[arg(help_heading = help::WAITING)]
    retry_delay: Option<Duration>,
    /// Maximum random delay added to each retry
    #[arg(long, value_parser = duration::parse_delay, value_name = "TIME")]
    #[arg(help_heading = help::WAITING)]
    retry_jitter: Option<Duration>,
    /// Keep readers from overtaking a waiting writer
    #[arg(long)]
    #[arg(help_heading = help::WAITING)]
    fifo: bool,
    /// Holder id: 1 to 128 visible ASCII characters. `lock run` adds a unique suffix [default:
    /// random]
    #[arg(long)]
    #[arg(help = "Holder id [default: random]", long_help)]
    uuid: Option<String>,
    /// Owner label shown to other clients; defaults to user@host:pid, or the subject of a JWT
    #[arg(long, value_name = "TEXT")]
    #[arg(help = "Owner label [default: user@host:pid]", long_help)]
    owner: Option<String>,
    /// Metadata shown to other clients: a JSON object of up to 1024 bytes
    #[arg(long, value_name = "JSON", value_parser = parse_object)]
    #[arg(help = "JSON object that other clients can read", long_help)]
    metadata: Option<Object>,
    #[command(flatten)]
    share: ShareArgs,
}

type Object = serde_json::Map<String, serde_json::Value>;

fn parse_object(text: &str) -> Result<Object, String> {
    let object = serde_json::from_str(text);
    object.map_err(|error| format!("expected a JSON object, for example {{\"job\":7}}: {error}"))
}

impl AcquireArgs {
    /// Fails for arguments that the server would refuse with the name of a JSON field.
    fn check(&self) -> Result<(), Failure> {
        let count = self.keys.len();
        if count > KEYS_PER_REQUEST_MAX {
            let what = if self.any_of { "--any-of" } else { "a command" };
            let failure = Failure::usage(format!(
                "{what} takes at most {KEYS_PER_REQUEST_MAX} locks, not {count}"
            ));
            return Err(
                failure.hint("split the locks into smaller groups, or use a semaphore: --limit N")
            );
        }
        self.share.check_long("--lease", self.lease)
    }

    /// Fails if the lock would end under the script of `session run`, which cannot learn of that.
    fn check_session(&self, session: Option<&str>) -> Result<(), Failure> {
        let own = std::env::var(session_id::VARIABLE).ok();
        if self.share.max_hold.is_none() || session.is_none() || session != own.as_deref() {
            return Ok(());
        }
        let failure = Failure::usage(
            "--max-hold cannot be used in the session of EVERMIND_SESSION, because its script would work on without the lock",
        );
        Err(failure.hint(
            "run that step with `evermind lock run KEY --max-hold TIME -- COMMAND`, which terminates it in time",
        ))
    }

    /// Returns `--lease`, or else the time closest to `default` that `--max-hold` allows.
    fn lease(&self, default: Duration) -> Duration {
        let derived = default.min(self.share.max_hold.unwrap_or(Duration::MAX));
        self.lease.unwrap_or(derived)
    }

    /// Builds the acquire request, without a default owner.
    fn request(&self) -> AcquireRequest {
        if self.any_of
            && let [key] = self.keys.as_slice()
            && (key.contains([',', '*']) || key.contains(".."))
        {
            say!("warning: the pool has only one member, {key:?}");
            say!(
                "hint: pass each member as a separate argument; a pool has no patterns, and `sh` may not expand braces"
            );
        }
        let api = Wait::default();
        let wait = match (self.retry_attempts, self.retry_delay, self.retry_jitter) {
            // As long as the API's default wait, but with fewer retries to charge to the quota.
            (None, None, None) => Wait::lasting(self.wait.unwrap_or(api.duration_max())),
            (attempts, delay, jitter) => Wait {
                retry_attempts: attempts.unwrap_or(api.retry_attempts),
                retry_delay_ms: delay.map_or(api.retry_delay_ms, duration::as_ms),
                retry_jitter_ms: jitter.map_or(api.retry_jitter_ms, duration::as_ms),
            },
        };
        AcquireRequest {
            keys: (!self.any_of).then(|| self.keys.clone()),
            any_of: self.any_of.then(|| self.keys.clone()),
            lease_ms: Some(duration::as_ms(self.lease(ACQUIRE_LEASE))),
            uuid: self.uuid.clone(),
            fifo: self.fifo,
            owner: self.owner.clone(),
            metadata: self.metadata.clone(),
            mode: self.share.shared.then_some(Mode::Shared),
            limit: self.share.limit,
            permits: self.share.limit.map(|_| self.share.permits.unwrap_or(1)),
            max_hold_ms: self.share.max_hold.map(duration::as_ms),
            lock_delay_ms: self.share.lock_delay.map(duration::as_ms),
            ..AcquireRequest::default().with_wait(wait)
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Run(args) => single_threaded()?.block_on(run::run(args)),
        Command::Show { target, stale } => explain::run(target, *stale),
        Command::Admit(args) => single_threaded()?.block_on(admit::run(args)),
        Command::Break(args) => force::run(args),
        Command::Watch(args) => single_threaded()?.block_on(watch::run(args)),
        Command::Acquire {
            lock,
            session,
            common,
        } => {
            lock.check()?;
            lock.check_session(session.as_deref())?;
            let client = common.connection.client()?.fail_fast();
            let acquire = acquire_and_describe(&client, lock, session.as_ref(), common);
            let outcome = single_threaded()?.block_on(acquire);
            output::print(common.json, outcome, |error| {
                to_failure_of_acquire(error, to_failure)
            })
        }
        Command::Extend(args) => single_threaded()?.block_on(holder::extend(args)),
        Command::Release(args) => single_threaded()?.block_on(holder::release(args)),
        Command::List(args) => {
            let list = async |client: &Client| list::held(client, args).await;
            args.scope.run(list, to_failure)
        }
        Command::History(args) => history::run(args, to_failure),
        Command::Waiters(args) => {
            let list = async |client: &Client| admin::waiters(client, args).await;
            args.target.scope.run(list, to_failure)
        }
        Command::Evict(args) => {
            let evict = async |client: &Client| admin::evict(client, args).await;
            args.target.scope.run(evict, to_failure_of_force)
        }
        Command::Limit(args) => {
            let change = async |client: &Client| admin::set_limit(client, args).await;
            args.target.scope.run(change, to_failure_of_force)
        }
    }
}

async fn acquire_and_describe(
    client: &Client,
    lock: &AcquireArgs,
    session: Option<&String>,
    common: &ClientArgs,
) -> Result<Output, Error> {
    let mut request = lock.request();
    if session.is_some() {
        // Without --owner, the lock inherits the session's owner.
        request.lease_ms = None;
        request.session = session.cloned();
    } else if request.owner.is_none() {
        request.owner = owner::unless_jwt(&common.connection, parent_id());
    }
    let response = acquire(client, &request).await?;
    let grant = response.value;
    let fence = grant.fence_from;
    let fence = fence.map_or_else(String::new, |from| format!("fence  from {from}\n"));
    let text = format!(
        "acquired {}\nuuid   {}\ntoken  {}\n{fence}{}",
        grant_file::keys(&grant.config).join(", "),
        grant.config.uuid,
        grant.fencing_token,
        lock_text::lease_line(grant.expires_in_ms, grant.no_expiry)
    );
    let mut json = response.body;
    if common.json {
        json = grant_file::with_origin(client, json).await;
    }
    Ok(Output { json, text })
}

/// Acquires a lock, with a message on stderr if that takes long.
async fn acquire(client: &Client, request: &AcquireRequest) -> Result<Response<Grant>, Error> {
    // Every attempt has the same uuid, so that it finds a grant whose response was lost.
    let mut request = request.clone();
    let uuid = request
        .uuid
        .get_or_insert_with(evermind_client::new_uuid)
        .clone();
    let attempt = async |request: &AcquireRequest| client.acquire(request).await;
    let outcome = waiting::acquire(client, &request, attempt).await;
    if outcome.as_ref().is_err_and(Error::is_outcome_unknown) {
        say!("evermind: if the lock is granted, its uuid is {uuid}");
    }
    outcome
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        lock: AcquireArgs,
    }

    #[test]
    fn the_default_lease_fits_the_maximum_hold() {
        for (line, lease_s) in [
            ("acquire k", 30),
            ("acquire k --max-hold 5s", 5),
            ("acquire k --max-hold 1h", 30),
            ("acquire k --lease 3s", 3),
        ] {
            let lock = Cli::parse_from(line.split(' ')).lock;
            let lease = lock.lease(RUN_LEASE);
            assert_eq!(lease.as_secs(), lease_s, "{line}");
        }
    }

    #[test]
    fn a_wait_has_the_fewest_retries_unless_they_are_given() {
        let wait = |line: &str| Cli::parse_from(line.split(' ')).lock.request().wait();
        for (line, expected) in [
            ("acquire k", (1, 5_000)),
            ("acquire k --wait 2h", (120, 60_000)),
            ("acquire k --retry-attempts 3", (3, 500)),
            ("acquire k --retry-delay 1s", (10, 1_000)),
        ] {
            let wait = wait(line);
            assert_eq!(
                (wait.retry_attempts, wait.retry_delay_ms),
                expected,
                "{line}"
            );
        }
    }
}
