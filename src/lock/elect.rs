//! `evermind elect`: leader election among processes.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, EventType, LockEvent, Watch};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use humantime::parse_duration;

use super::AcquireArgs;
use super::admin::shown;
use super::run::Args as LockRun;
use super::share::ShareArgs;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Connection;
use crate::cli::help;
use crate::cli::output;

/// Elect a leader and run a command only on the leader
///
/// Run the same `evermind elect NAME -- COMMAND` on every candidate. One candidate becomes the
/// leader and starts its command; the others wait. Another candidate takes over immediately if the
/// leader exits cleanly, or within one lease if the leader's machine fails.
///
/// An election is a lock, so the rules of `evermind lock run` apply.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(after_help = format!("The command's environment has the name of the election in \
    EVERMIND_LOCK_KEY and the\nfencing token of the leader in EVERMIND_FENCING_TOKEN.\n\n{}", help::LOCK_TABLE))]
pub(crate) struct Args {
    /// Election name, also used as the lock name
    name: String,
    /// Value shown to observers, for example this candidate's address; defaults to user@host:pid
    #[arg(long, value_name = "TEXT")]
    value: Option<String>,
    /// Leader's lease: the maximum time until another candidate replaces a failed leader
    #[arg(long, value_parser = parse_duration, value_name = "TIME", default_value = "10s")]
    lease: Duration,
    /// Print the current leader and every leader change, without becoming a candidate
    #[arg(long, conflicts_with_all = ["command", "value", "lease"])]
    observe: bool,
    /// With --observe: print the server's events, one JSON object per line
    #[arg(long, requires = "observe")]
    json: bool,
    #[command(flatten)]
    connection: Connection,
    /// Command to run while this candidate is the leader, after --
    #[arg(
        last = true,
        required_unless_present = "observe",
        value_name = "COMMAND"
    )]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> Result<ExitCode, Failure> {
    if args.observe {
        return single_threaded()?.block_on(observe(&args));
    }
    let lock = AcquireArgs {
        share: ShareArgs::default(),
        keys: vec![args.name],
        lease: args.lease,
        wait: Some(Duration::MAX),
        retry_attempts: 0,
        retry_delay: Duration::ZERO,
        retry_jitter: Duration::ZERO,
        fifo: false,
        uuid: None,
        owner: args.value,
        metadata: None,
    };
    let candidate = LockRun::candidate(lock, args.command, args.connection);
    single_threaded()?.block_on(super::run::run(&candidate))
}

async fn observe(args: &Args) -> Result<ExitCode, Failure> {
    let client: Client = args.connection.client()?;
    let mut events = client.watch(Watch {
        key: Some(args.name.clone()),
        snapshot: true,
        ..Watch::default()
    });
    let mut observer = Observer::default();
    loop {
        let event = events.next().await.map_err(to_failure)?;
        if let Some(text) = observer.see(&event.value) {
            output::line(&if args.json { event.body } else { text })?;
        }
    }
}

/// Tracks the leader from the lock's events.
#[derive(Debug, Default)]
struct Observer {
    /// The latest leader's fencing token, used to ignore events that are repeated on reconnect.
    newest: u64,
    leads: Option<bool>,
    /// True if a leader was seen since the event stream started or restarted.
    is_current: bool,
}

impl Observer {
    fn see(&mut self, event: &LockEvent) -> Option<String> {
        let who = shown(event.owner.as_deref());
        let token = event.fencing_token.unwrap_or_default();
        match event.kind {
            EventType::Held | EventType::Granted => {
                self.is_current = true;
                let is_news = token > self.newest;
                if is_news {
                    (self.newest, self.leads) = (token, Some(true));
                }
                is_news.then(|| format!("{who} is the leader, with token {token}"))
            }
            EventType::Released | EventType::Expired | EventType::ForceReleased
                if token == self.newest =>
            {
                self.leads = Some(false);
                Some(format!("{who} is no longer the leader ({})", event.kind))
            }
            // A snapshot during a lock delay lists the expired holder, and `expired` is past.
            EventType::DelayEnded if token == self.newest && self.leads == Some(true) => {
                self.leads = Some(false);
                Some("no leader".to_owned())
            }
            EventType::Lagged => {
                self.is_current = false;
                None
            }
            // The snapshot contained no holder, so there is no leader.
            EventType::Progress if !self.is_current && self.leads != Some(false) => {
                self.leads = Some(false);
                Some("no leader".to_owned())
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &str, token: u64) -> LockEvent {
        let text = format!(r#"{{"type":"{kind}","fencingToken":{token},"owner":"ann"}}"#);
        serde_json::from_str(&text).expect("an event")
    }

    #[test]
    fn an_observer_knows_the_leader_after_a_gap() {
        let mut observer = Observer::default();
        let mut says = |kind, token| observer.see(&event(kind, token)).unwrap_or_default();
        assert_eq!(says("progress", 0), "no leader");
        assert_eq!(says("granted", 4), "ann is the leader, with token 4");
        // The leader did not change during the gap.
        assert_eq!(says("lagged", 0), "");
        assert_eq!(says("held", 4), "");
        assert_eq!(says("progress", 0), "");
        // The leader resigned during the gap.
        assert_eq!(says("lagged", 0), "");
        assert_eq!(says("progress", 0), "no leader");
        assert_eq!(says("released", 3), "");
        assert_eq!(says("granted", 5), "ann is the leader, with token 5");
        assert_eq!(says("expired", 5), "ann is no longer the leader (expired)");
        assert_eq!(says("delay_ended", 5), "");
        // The lease expired during a gap, and the snapshot was taken during the lock delay.
        assert_eq!(says("held", 6), "ann is the leader, with token 6");
        assert_eq!(says("delay_ended", 6), "no leader");
    }
}
