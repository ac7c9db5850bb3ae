mod freezes;
mod jobs;
mod limits;
mod runs;
mod search;

use evermind_lock::claim::LockMode;
use evermind_lock::command::Description;
use evermind_lock::lock_event::LockChange::{
    DelayEnded, Downgraded, Expired, Extended, Granted, Queued, Released, WaitEnded,
};
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent, WaitEnd};
use evermind_lock::names::{Key, Owner, Resource, TenantId};

use super::*;

const DAY_MS: u64 = 86_400_000;

/// A node that applies one log entry each millisecond.
struct Node {
    history: SharedHistory,
    last: LogPoint,
    owner: Option<Owner>,
}

fn event(tenant: &str, key: &str, change: LockChange) -> LockEvent {
    LockEvent {
        resource: Resource {
            tenant: TenantId::new(tenant).unwrap(),
            key: Key::new(key).unwrap(),
        },
        change,
        at_ms: 0,
        held_ms: None,
        details: None,
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    }
}

/// Selects a key, or a prefix if `name` ends with `*`.
fn query(tenant: &str, name: &str) -> Query {
    let prefix = name.strip_suffix('*');
    Query {
        tenant: TenantId::new(tenant).unwrap(),
        key: prefix.is_none().then(|| Key::new(name).unwrap()),
        prefix: prefix.unwrap_or_default().to_owned(),
        filter: Filter::default(),
        limit: 1_000,
        after: None,
    }
}

impl Node {
    fn new() -> Self {
        Self {
            history: SharedHistory::default(),
            last: LogPoint::default(),
            owner: None,
        }
    }

    fn apply(&mut self, events: impl IntoIterator<Item = LockEvent>) {
        self.last.log_index += 1;
        self.last.at.cluster_ms += 1;
        let stamped = |mut event: LockEvent| {
            event.at_ms = self.last.at.cluster_ms;
            let client = self.owner.clone().map(|owner| {
                let (owner, metadata) = (Some(owner), None);
                Box::new(evermind_lock::lock_event::EventDetails::Client(
                    Description { owner, metadata },
                    LockMode::Exclusive,
                ))
            });
            event.details = event.details.or(client);
            Note::event(self.last, &event)
        };
        let notes: Vec<_> = events.into_iter().filter_map(stamped).collect();
        self.history.apply(&notes);
    }

    /// Applies one entry for each change of a lock of the tenant `a`.
    fn change(&mut self, key: &str, changes: &[LockChange]) {
        for change in changes {
            self.apply([event("a", key, *change)]);
        }
    }

    /// Grants and releases a lock in one entry. The fencing token equals the time.
    fn cycle(&mut self, tenant: &str, key: &str) {
        let token = self.last.at.cluster_ms + 1;
        let granted = event(tenant, key, Granted(token, None));
        let released = LockEvent {
            change: Released(token),
            ..granted.clone()
        };
        self.apply([granted, released]);
    }

    fn finish(&self, mut reading: Reading) -> Page {
        loop {
            if let Some(page) = self.history.step(&mut reading) {
                return page;
            }
        }
    }

    fn read(&self, query: Query) -> Page {
        self.finish(self.history.begin(query))
    }
}

/// Formats each record as its key and its events, each with its time.
fn lines(page: &Page) -> Vec<String> {
    let line = |entry: &Entry| {
        let parts = [
            Some(entry.key.to_string()),
            (entry.queued).map(|(ticket, ms)| format!("ticket {ticket}@{ms}")),
            (entry.fencing_token).map(|token| format!("token {token}")),
            entry.granted_ms.map(|ms| format!("granted@{ms}")),
            entry.downgraded_ms.map(|ms| format!("downgraded@{ms}")),
            entry
                .ended
                .map(|(end, at)| format!("{end:?}@{}", at.cluster_ms)),
            entry.delay_ended_ms.map(|ms| format!("open@{ms}")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    page.entries.iter().map(line).collect()
}

#[test]
fn a_record_has_the_wait_and_the_grant_of_one_request() {
    let mut node = Node::new();
    let gave_up = WaitEnded(2, WaitEnd::SessionEnded);
    node.change("k", &[Granted(1, None), Queued(1), Queued(2), Extended(1)]);
    node.change("k", &[Expired(1), gave_up, DelayEnded(1)]);
    node.change("k", &[Granted(2, Some(1)), Downgraded(2), Granted(3, None)]);
    node.change("k", &[Queued(3), Released(3)]);
    node.apply(["k2", "other"].map(|key| event("a", key, Granted(4, None))));
    node.cycle("b", "k");
    let expected = [
        "k2 token 4 granted@13",
        "k ticket 3@11",
        "k ticket 1@2 token 2 granted@8 downgraded@9",
        "k token 3 granted@10 Released@12",
        "k ticket 2@3 NotGranted(SessionEnded)@6",
        "k token 1 granted@1 Expired@5 open@7",
    ];
    assert_eq!(lines(&node.read(query("a", "k*"))), expected);
    assert_eq!(lines(&node.read(query("a", "k"))), expected[1..]);
    let recent = Query {
        filter: Filter {
            since_ms: 6,
            ..Filter::default()
        },
        ..query("a", "k")
    };
    assert_eq!(lines(&node.read(recent)), expected[1..5]);
}

#[test]
fn a_gap_keeps_ended_records_and_later_ends_infer_their_starts() {
    let mut node = Node::new();
    node.cycle("a", "k");
    node.change("k", &[Granted(2, None)]);
    node.last.at.cluster_ms = 100;
    node.last.log_index += 1;
    node.history.apply(&[Note::gap(node.last)]);
    let changes = [
        (Released(7), Some(60), 0),
        (Released(8), None, 0),
        (WaitEnded(5, WaitEnd::LimitLowered), None, 50),
        (Granted(9, Some(6)), None, 70),
    ];
    node.apply(changes.map(|(change, held_ms, since_ms)| {
        let mut event = event("a", "k", change);
        (event.held_ms, event.asked.since_ms) = (held_ms, since_ms);
        event
    }));
    let page = node.read(query("a", "k"));
    let expected = [
        "k ticket 6@70 token 9 granted@101",
        "k ticket 5@50 NotGranted(LimitLowered)@101",
        "k token 8 Released@101",
        "k token 7 granted@41 Released@101",
        "k token 1 granted@1 Released@1",
    ];
    assert_eq!(lines(&page), expected);
    assert_eq!(page.complete_since.cluster_ms, 101);
}

#[test]
fn all_pages_show_one_moment_on_any_node() {
    let mut nodes = [Node::new(), Node::new()];
    for node in &mut nodes {
        node.change("k", &[Granted(1, None), Released(1), Granted(2, None)]);
        node.change("k", &[Queued(1), Queued(2)]);
    }
    let whole = nodes[0].read(query("a", "*"));
    let one = |after| Query {
        limit: 1,
        after,
        ..query("a", "*")
    };
    let reading = nodes[0].history.begin(one(None));
    for node in &mut nodes {
        // These events have the same time as the last event before the reading.
        node.last.at.cluster_ms -= 1;
        let changes = [Released(2), Granted(3, Some(1)), Queued(3)];
        node.apply(changes.map(|change| event("a", "k", change)));
    }
    let mut page = nodes[0].finish(reading);
    let mut entries = page.entries.clone();
    while page.next.is_some() {
        page = nodes[entries.len() % 2].read(one(page.next));
        assert_eq!(page.log_index, whole.log_index);
        entries.extend(page.entries.clone());
    }
    assert_eq!((entries.len(), entries), (4, whole.entries));
}

#[test]
fn wall_times_survive_the_time_that_a_failover_loses() {
    let mut node = Node::new();
    for (cluster_ms, wall_ms) in [(10, 1_000_010), (20, 1_000_025), (30, 9_000_030)] {
        (node.last.at.cluster_ms, node.last.at.wall_ms) = (cluster_ms - 1, wall_ms);
        node.cycle("a", "k");
    }
    let entries = node.read(query("a", "k")).entries;
    let dates: Vec<_> = entries.iter().map(|entry| entry.started_wall_ms).collect();
    assert_eq!(dates, [9_000_030, 1_000_025, 1_000_010]);
}
