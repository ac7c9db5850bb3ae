//! `evermind top`: a live view of the cluster and its busiest locks.

mod draw;
mod picture;

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use evermind_client::{Client, Error, Watch};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use parking_lot::Mutex;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{MissedTickBehavior, interval, sleep};

use self::draw::draw;
use self::picture::Picture;
use crate::admin::cluster::views::query_all;
use crate::cli::client_error::to_failure;
use crate::cli::status_connection::StatusConnection;

const EVERY: Duration = Duration::from_secs(1);
const LOCKS_MAX: u32 = 1_000;

/// Show a live view of the cluster and its busiest locks
///
/// The admin token is enough for the nodes; the locks need an API key. Press q to quit.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    connection: StatusConnection,
    /// Show only locks whose names start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
}

struct Clients {
    status: Client,
    /// True if `status` has the admin token.
    is_operator: bool,
    /// An error if there is no API key.
    locks: Result<Client, Failure>,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    if !std::io::stdout().is_terminal() {
        return Err(Failure::usage("top needs a terminal")
            .hint("for scripts, use `evermind cluster --json` and `evermind lock list --json`"));
    }
    let (status, is_operator) = args.connection.client_of_all()?;
    let with_key = &args.connection.with_key;
    let watcher = with_key.client();
    let clients = Clients {
        status,
        is_operator,
        // Show an outage immediately instead of retrying.
        locks: with_key.client_of_all().map(Client::fail_fast),
    };
    single_threaded()?.block_on(async {
        // Report an invalid API key before the screen is cleared.
        if let (false, Ok(client)) = (is_operator, &clients.locks) {
            let first = client.list(&args.prefix, None, Some(1), true).await;
            first.map_err(to_failure)?;
        }
        let mut terminal = ratatui::init();
        let ended = show(args, &clients, watcher.ok(), &mut terminal).await;
        ratatui::restore();
        ended
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn show(
    args: &Args,
    clients: &Clients,
    watcher: Option<Client>,
    terminal: &mut ratatui::DefaultTerminal,
) -> Result<(), Failure> {
    let (keys, mut pressed) = channel(1);
    std::thread::spawn(move || read_keys(&keys));
    let picture = Arc::new(Mutex::new(Picture::default()));
    if let Some(watcher) = watcher {
        tokio::spawn(follow(watcher, args.prefix.clone(), Arc::clone(&picture)));
    }
    tokio::spawn(count_seconds(Arc::clone(&picture)));
    let mut ticks = interval(EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = pressed.recv() => return Ok(()),
            _ = ticks.tick() => {}
        }
        tokio::select! {
            _ = pressed.recv() => return Ok(()),
            shown = renew(&picture, args, clients, terminal) => shown?,
        }
    }
}

/// Fetches the node status and then the held locks, redrawing the screen after each step.
async fn renew(
    picture: &Mutex<Picture>,
    args: &Args,
    clients: &Clients,
    terminal: &mut ratatui::DefaultTerminal,
) -> Result<(), Failure> {
    let mut show = || {
        let picture = picture.lock();
        let drawn = terminal.draw(|frame| draw(frame, &picture));
        drawn.map_err(|error| Failure::new(format!("cannot write to the terminal: {error}")))?;
        Ok::<_, Failure>(())
    };
    let nodes = query_all(&clients.status, clients.is_operator).await;
    {
        let mut picture = picture.lock();
        picture.nodes = nodes;
    }
    let client = match &clients.locks {
        Ok(client) => client,
        Err(failure) => {
            picture.lock().trouble = Some(format!("locks are not shown: {}", failure.message));
            return show();
        }
    };
    show()?;
    let before = Instant::now();
    let page = client
        .list(&args.prefix, None, Some(LOCKS_MAX), false)
        .await;
    {
        let mut picture = picture.lock();
        picture.trouble = page.as_ref().err().map(Error::to_string);
        if let Ok(page) = page {
            picture.read(page.value, before.elapsed());
        }
    }
    show()
}

/// Adds a bucket to the grants-per-second chart every second, even if a slow node delays redraws.
async fn count_seconds(picture: Arc<Mutex<Picture>>) {
    let mut seconds = interval(Duration::from_secs(1));
    loop {
        seconds.tick().await;
        picture.lock().begin();
    }
}

async fn follow(client: Client, prefix: String, picture: Arc<Mutex<Picture>>) {
    loop {
        let mut events = client.watch(Watch {
            prefix: prefix.clone(),
            ..Watch::default()
        });
        while let Ok(event) = events.next().await {
            picture.lock().see(&event.value);
        }
        // The API key was refused. The screen already shows that.
        sleep(EVERY).await;
    }
}

/// Waits for a quit key. Ignores resize events: the next refresh handles them.
fn read_keys(ended: &Sender<()>) {
    while let Ok(event) = event::read() {
        let Event::Key(key) = event else { continue };
        let is_interrupt =
            key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
        if is_interrupt || matches!(key.code, KeyCode::Char('q') | KeyCode::Esc) {
            let _ = ended.blocking_send(());
            return;
        }
    }
}
