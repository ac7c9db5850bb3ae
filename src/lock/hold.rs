//! `evermind lock hold` and `unhold`: a lock that a person takes, and a colleague can end.

use std::os::unix::process::parent_id;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use evermind_client::{
    AcquireRequest, Client, Code, Error, HoldRequest, LONG_LEASE_MS_MAX, Metadata, Wait,
};
use evermind_process::exit::{Failure, NOT_HELD};
use evermind_process::runtime::single_threaded;
use evermind_process::say;

use super::admin::{Applies, Target};
use super::explain::command;
use super::{acquire, owner, show};
use crate::cli::client_error::to_failure;
use crate::cli::duration;
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};

const REASON_BYTES_MAX: usize = 256;

/// Hold a lock without a running process, for example to freeze deployments
///
/// Clients that are refused see the owner and the reason. The hold lasts until --until, or until
/// someone runs `evermind lock unhold`.
///
/// Needs an API key with the permission `hold`, or the admin token and --identity.
#[derive(Debug, clap::Args)]
pub(super) struct Hold {
    /// Reason, shown to other clients; up to 256 bytes
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    reason: String,
    /// End of the hold, within 366 days: a time from now (3d), a date (2027-01-31, meaning midnight
    /// UTC) or a timestamp (2027-01-31T09:00:00+01:00) [default: no expiry]
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    until: Option<SystemTime>,
    /// Maximum time to wait if the lock is held, or `forever`; not with --identity, which never waits
    #[arg(long, value_parser = duration::parse_or_forever, value_name = "TIME")]
    #[arg(default_value = "5s", conflicts_with = "identity")]
    wait: Duration,
    /// Owner label shown to other clients; defaults to user@host:pid, or the subject of a JWT
    #[arg(long, value_name = "TEXT")]
    owner: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// End your own hold, or a colleague's
///
/// Never releases the lock of a running job: `evermind lock break` does that.
///
/// Needs an API key with the permissions `read` and `hold`, or the admin token and --identity.
#[derive(Debug, clap::Args)]
pub(super) struct Unhold {
    /// Reason, recorded in the audit log
    #[arg(long, value_name = "TEXT", default_value = "the hold was ended")]
    reason: String,
    #[command(flatten)]
    target: Target,
}

fn parse_reason(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.len() > REASON_BYTES_MAX || text.contains(char::is_control) {
        return Err(format!(
            "expected one line of 1 to {REASON_BYTES_MAX} bytes"
        ));
    }
    Ok(text.to_owned())
}

fn parse_end(text: &str) -> Result<SystemTime, &'static str> {
    let now = SystemTime::now();
    let left = match evermind_api::parse_date(text) {
        Some(wall_ms) => {
            let end = UNIX_EPOCH + Duration::from_millis(wall_ms);
            end.duration_since(now).unwrap_or_default()
        }
        None => humantime::parse_duration(text).or(Err(
            "expected a time such as 3d, 2027-01-31 or 2027-01-31T09:00:00+01:00",
        ))?,
    };
    match duration::as_ms(left) {
        0 => Err("must be in the future"),
        1..=LONG_LEASE_MS_MAX => Ok(now + left),
        _ => Err("must be within 366 days; omit --until for no expiry"),
    }
}

impl Hold {
    /// Returns the lease that ends at `--until`, or `None` for no expiry.
    fn lease(&self) -> Option<Duration> {
        let left = self.until?.duration_since(SystemTime::now());
        Some(left.unwrap_or_default().max(Duration::from_millis(1)))
    }

    /// Places the hold with an API key, and returns the response.
    async fn as_client(&self, client: &Client) -> Result<String, Error> {
        let key = &self.target.key;
        let lease = self.lease().unwrap_or(Duration::MAX);
        let reason = ("reason".to_owned(), self.reason.clone().into());
        let default_owner = || owner::unless_jwt(&self.target.scope.connection, parent_id());
        let request = AcquireRequest {
            hold: true,
            fifo: true,
            owner: self.owner.clone().or_else(default_owner),
            metadata: Some(Metadata::from_iter([reason])),
            ..AcquireRequest::new(key, lease).with_wait(Wait::lasting(self.wait.min(lease)))
        };
        let grant = acquire(client, &request).await?;
        // The lease counts from the grant, so a wait has moved its end.
        if let Some(left) = self.lease()
            && lease.saturating_sub(left) > Duration::from_secs(1)
            && let Err(error) = client.set_lease(key, &grant.value.config.uuid, left).await
        {
            say!("warning: the hold may outlast --until by the time that it waited: {error}");
        }
        Ok(grant.body)
    }

    /// Places the hold with the admin token, and returns the response.
    async fn as_operator(&self, client: &Client, identity: &str) -> Result<String, Error> {
        let request = HoldRequest {
            key: self.target.key.clone(),
            reason: self.reason.clone(),
            owner: self.owner.clone().or_else(|| owner::of(parent_id())),
            lease_ms: self.lease().map(duration::as_ms),
            soft_fail: false,
        };
        let hold = client.hold(identity, &request);
        Ok(progress::wait_for(client, NO_RESPONSE_YET, hold)
            .await?
            .body)
    }
}

pub(super) fn hold(args: &Hold) -> Result<ExitCode, Failure> {
    let Target { key, scope } = &args.target;
    let place = async |client: &Client| {
        let json = match &scope.identity {
            Some(identity) => args.as_operator(client, identity).await?,
            None => args.as_client(client).await?,
        };
        let time = match args.until {
            Some(end) => format!("until {}", humantime::format_rfc3339_seconds(end)),
            None => "with no expiry".to_owned(),
        };
        let unhold = command(&args.target, "unhold", key);
        let text = format!("holding {key} {time}\nto end the hold: {unhold}\n");
        Ok(Output { json, text }.into())
    };
    scope.run(place, failure)
}

pub(super) fn unhold(args: &Unhold) -> Result<ExitCode, Failure> {
    let Unhold { target, reason } = args;
    let Target { key, scope } = target;
    let client = scope.client()?.fail_fast();
    let runtime = single_threaded()?;
    let print = |outcome| runtime.block_on(scope.search().print(scope.json, outcome, failure));
    let read = progress::wait_for(&client, NO_RESPONSE_YET, client.lock_of(target.lock()));
    let lock = match runtime.block_on(read) {
        Ok(lock) => lock.value,
        Err(error) => return print(Err(error)),
    };
    let holder = show::holder(&lock);
    if !lock.hold {
        let force = command(target, "break --reason TEXT", key);
        return Err(
            Failure::new(format!("{key} has no hold: it is in use by {holder}"))
                .hint(format!(
                    "`{force}` releases the lock, but does not stop its holder"
                ))
                .code(NOT_HELD),
        );
    }
    let release = target.force(&client, Applies::ToHeldLock, async |client, of| {
        client.force_release(of, lock.fencing_token, reason).await
    });
    let released = runtime.block_on(progress::wait_for(&client, NO_RESPONSE_YET, release));
    print(released.map(|response| {
        let text = format!("ended the hold on {key} by {holder}\n");
        Output {
            json: response.body,
            text,
        }
        .into()
    }))
}

fn failure(error: Error) -> Failure {
    let hint = match (&error, error.code()) {
        (Error::MaybeCreated { .. }, _) | (_, Some(Code::OutcomeUnknown)) => {
            "`evermind lock show` reports whether the lock is held, and `evermind lock unhold` ends a hold"
        }
        (Error::Refused(problem), Some(Code::Forbidden)) if !problem.is_outside_prefix => {
            "`evermind keys create --allow acquire --allow read --allow hold` creates an API key for holds"
        }
        (_, Some(Code::LockNotFound)) => {
            "nothing was changed: `evermind lock list` shows the held locks"
        }
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}
