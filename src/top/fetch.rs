//! Reads the cluster in the background, so that a slow node never delays a key press.

use std::convert::Infallible;
use std::future::pending;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::{Duration, Instant};

use evermind_client::{Client, Error, LockOf, Watch};
use evermind_process::exit::Failure;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{interval, sleep, timeout};

use super::snapshot::Snapshot;
use crate::admin::cluster::views::query_all;
use crate::cli::freezes::under;

/// The usual pause between two reads, which limits the load that one screen puts on the cluster.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The number of locks in one request: the maximum of the API.
const PAGE_LOCKS: u32 = 1_000;
/// A page has at most about 1 MiB, so this also bounds the memory.
const PAGES_MAX: usize = 20;
/// The pause after reading all locks, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 2;
/// Caps the pause after reading all locks, so that a large table is still refreshed.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The minimum time between two reads of a queue, for example while an arrow key is held down.
const QUEUE_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two reads of the deadlocks, each of which makes a node search its waiters.
const DEADLOCKS_PAUSE: Duration = Duration::from_secs(2);
/// The pause between two reads of the freezes, which change less often than locks.
const FREEZES_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct Clients {
    pub(super) status: Client,
    /// True if `status` has the admin token.
    pub(super) is_operator: bool,
    /// An error if there is no API key.
    pub(super) locks: Result<Client, Failure>,
    pub(super) watcher: Option<Client>,
}

#[derive(Default)]
pub(super) struct Shared {
    pub(super) snapshot: Mutex<Snapshot>,
    /// Notified when the screen is out of date.
    pub(super) changed: Notify,
    /// Notified after a key press, which may have selected another lock.
    pub(super) pressed: Notify,
}

impl Shared {
    fn update(&self, change: impl FnOnce(&mut Snapshot)) {
        change(&mut self.snapshot.lock());
        self.changed.notify_one();
    }
}

/// Keeps the snapshot current, until the future is dropped.
pub(super) async fn run(clients: &Clients, prefix: &str, shared: &Shared) -> Infallible {
    let with_key = async {
        let client = match &clients.locks {
            Ok(client) => client,
            Err(failure) => {
                let trouble = format!("locks are not shown: {}", failure.message);
                shared.update(|snapshot| snapshot.trouble = Some(trouble));
                return pending().await;
            }
        };
        tokio::select! {
            never = locks(client, prefix, shared) => never,
            never = deadlocks(client, prefix, shared) => never,
            never = freezes(client, prefix, shared) => never,
            never = queue(client, shared) => never,
            never = grants(clients.watcher.as_ref().unwrap_or(client), prefix, shared) => never,
        }
    };
    tokio::select! {
        never = with_key => never,
        never = nodes(clients, shared) => never,
        never = seconds(shared) => never,
    }
}

async fn nodes(clients: &Clients, shared: &Shared) -> Infallible {
    loop {
        let nodes = query_all(&clients.status, clients.is_operator).await;
        shared.update(|snapshot| snapshot.nodes = nodes);
        sleep(REFRESH_INTERVAL).await;
    }
}

async fn locks(client: &Client, prefix: &str, shared: &Shared) -> Infallible {
    loop {
        let began = Instant::now();
        let trouble = read_pages(client, prefix, shared).await.err();
        shared.update(|snapshot| snapshot.trouble = trouble.as_ref().map(Error::to_string));
        sleep((began.elapsed() * PAUSE_FACTOR).clamp(REFRESH_INTERVAL, PAUSE_MAX)).await;
    }
}

/// Reads the locks, and shows each page as it arrives: a busy node lists them slowly.
async fn read_pages(client: &Client, prefix: &str, shared: &Shared) -> Result<(), Error> {
    let (mut cursor, mut after) = (None::<String>, String::new());
    for number in 1..=PAGES_MAX {
        let began = Instant::now();
        let page = client.list(prefix, cursor.as_deref(), Some(PAGE_LOCKS), false);
        let page = page.await?.value;
        cursor = page.cursor;
        let is_last = cursor.is_none() || number == PAGES_MAX;
        let last = page.locks.last().map_or(&after, |lock| &lock.key).clone();
        let end = if is_last { Unbounded } else { Included(&*last) };
        shared.update(|snapshot| {
            snapshot.trouble = None;
            snapshot.read(page.locks, (Excluded(&*after), end), began.elapsed());
            if is_last {
                snapshot.locks.has_more = cursor.is_some();
                snapshot.locks.is_loaded = true;
            }
        });
        if is_last {
            break;
        }
        after = last;
    }
    Ok(())
}

/// Reads the deadlocks that include a lock with this prefix. After a failure, none is shown.
async fn deadlocks(client: &Client, prefix: &str, shared: &Shared) -> Infallible {
    loop {
        let page = client.deadlocks().await;
        let found = page.map_or_default(|page| page.value.deadlocks);
        let keys = found.into_iter().filter_map(|deadlock| {
            let keys = deadlock.cycle.into_iter().map(|edge| edge.key);
            keys.filter(|key| key.starts_with(prefix)).min()
        });
        shared.update(|snapshot| snapshot.deadlocks = keys.collect());
        sleep(DEADLOCKS_PAUSE).await;
    }
}

/// Reads the freezes that cover a lock with this prefix. After a failure, the last ones stay.
async fn freezes(client: &Client, prefix: &str, shared: &Shared) -> Infallible {
    loop {
        if let Ok(list) = client.freezes(None, under(prefix)).await {
            shared.update(|snapshot| snapshot.freezes = list.value.freezes);
        }
        sleep(FREEZES_PAUSE).await;
    }
}

/// Reads the first waiters of the selected lock.
async fn queue(client: &Client, shared: &Shared) -> Infallible {
    loop {
        let selected = shared.snapshot.lock().contended_selection();
        let mut queue = None;
        if let Some(key) = selected {
            let lock = LockOf {
                identity: None,
                key: &key,
            };
            // After a failure, the screen shows only the number of waiters.
            let page = client.waiters(lock, None, None).await;
            queue = page.ok().map(|page| (key, page.value.waiters));
        }
        shared.update(|snapshot| snapshot.queue = queue);
        sleep(QUEUE_PAUSE).await;
        let _ = timeout(REFRESH_INTERVAL, shared.pressed.notified()).await;
    }
}

/// Adds a bucket to the grants-per-second chart every second.
async fn seconds(shared: &Shared) -> Infallible {
    let mut seconds = interval(Duration::from_secs(1));
    loop {
        seconds.tick().await;
        shared.update(Snapshot::begin);
    }
}

async fn grants(client: &Client, prefix: &str, shared: &Shared) -> Infallible {
    loop {
        let mut events = client.watch(Watch {
            prefix: prefix.to_owned(),
            ..Watch::default()
        });
        while let Ok(event) = events.next().await {
            shared.snapshot.lock().see(&event.value);
        }
        // The API key was refused. The screen already shows that.
        sleep(REFRESH_INTERVAL).await;
    }
}
