//! The index of event subscribers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use evermind_lock::freeze::FreezeTarget;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::names::TenantId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ring::EventPosition;

#[derive(Debug, Default)]
pub(super) struct Signal {
    /// The position before the first unread event; `None` if everything was read.
    unread: Mutex<Option<EventPosition>>,
    notify: Notify,
    has_optional: bool,
}

impl Signal {
    pub(super) fn set(&self, position: EventPosition) {
        let mut unread = self.unread.lock();
        if unread.is_none() {
            *unread = Some(position);
            drop(unread);
            self.notify.notify_one();
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.unread.lock().is_some()
    }

    pub(super) fn take(&self) -> Option<EventPosition> {
        self.unread.lock().take()
    }

    /// Waits until the subscriber has unread events. Cancel-safe.
    pub(super) async fn wait(&self) {
        while self.unread.lock().is_none() {
            self.notify.notified().await;
        }
    }
}

/// Subscribers indexed by filter, so that an event's cost does not depend on unrelated subscribers.
#[derive(Debug, Default)]
pub(super) struct Subscribers {
    next: u64,
    /// The subscribers that watch the locks of all tenants (operators with the admin token).
    all: Signals,
    pub(super) of_tenant: HashMap<TenantId, ByPrefix>,
}

type Signals = HashMap<u64, Arc<Signal>>;

/// One tenant's subscribers, grouped by prefix length and then by prefix. An event costs one
/// lookup per length in use.
#[derive(Debug, Default)]
pub(super) struct ByPrefix(BTreeMap<usize, BTreeMap<Box<str>, Signals>>);

impl ByPrefix {
    fn signals(&self) -> impl Iterator<Item = &Signals> {
        self.0.values().flat_map(BTreeMap::values)
    }

    /// Wakes the subscribers that watch any key of `target`. Freezes are rare, so this compares
    /// every prefix of the tenant, of which there are at most as many as the node has subscribers.
    fn wake_overlapping(&self, target: &FreezeTarget, position: EventPosition) {
        let prefixes = self.0.values().flatten();
        let overlapping = prefixes.filter(|(prefix, _)| target.overlaps(prefix));
        for signal in overlapping.flat_map(|(_, signals)| signals.values()) {
            signal.set(position);
        }
    }
}

impl Subscribers {
    pub(super) fn add(
        &mut self,
        tenant: Option<&TenantId>,
        prefix: &str,
        has_optional: bool,
    ) -> (u64, Arc<Signal>) {
        self.next += 1;
        let number = self.next;
        let signal = Arc::new(Signal {
            has_optional,
            ..Signal::default()
        });
        let signals = match tenant {
            None => &mut self.all,
            Some(tenant) => {
                let by_prefix = self.of_tenant.entry(tenant.clone()).or_default();
                let prefixes = by_prefix.0.entry(prefix.len()).or_default();
                prefixes.entry(prefix.into()).or_default()
            }
        };
        signals.insert(number, Arc::clone(&signal));
        (number, signal)
    }

    pub(super) fn remove(&mut self, number: u64, tenant: Option<&TenantId>, prefix: &str) {
        let Some(tenant) = tenant else {
            self.all.remove(&number);
            return;
        };
        let Some(by_prefix) = self.of_tenant.get_mut(tenant) else {
            return;
        };
        let Some(prefixes) = by_prefix.0.get_mut(&prefix.len()) else {
            return;
        };
        let Some(signals) = prefixes.get_mut(prefix) else {
            return;
        };
        signals.remove(&number);
        if signals.is_empty() {
            prefixes.remove(prefix);
        }
        if prefixes.is_empty() {
            by_prefix.0.remove(&prefix.len());
        }
        if by_prefix.0.is_empty() {
            self.of_tenant.remove(tenant);
        }
    }

    /// Wakes the subscribers that may want `event`. `position` is just before it.
    pub(super) fn wake(&self, event: &LockEvent, is_optional: bool, position: EventPosition) {
        let resource = &event.resource;
        let wants = |signal: &&Arc<Signal>| signal.has_optional || !is_optional;
        for signal in self.all.values().filter(wants) {
            signal.set(position);
        }
        let Some(by_prefix) = self.of_tenant.get(&resource.tenant) else {
            return;
        };
        if let Some(freeze) = event.freeze() {
            by_prefix.wake_overlapping(&freeze.target, position);
            return;
        }
        let key = resource.key.as_str();
        for (length, prefixes) in &by_prefix.0 {
            // Not a prefix if it is longer, or ends within a character.
            let Some(prefix) = key.get(..*length) else {
                continue;
            };
            for signal in prefixes
                .get(prefix)
                .into_iter()
                .flat_map(HashMap::values)
                .filter(wants)
            {
                signal.set(position);
            }
        }
    }

    /// Wakes all subscribers, to notify them that the events after `position` were discarded.
    pub(super) fn wake_all(&self, position: EventPosition) {
        let of_tenant = self.of_tenant.values();
        let of_tenant = of_tenant.flat_map(ByPrefix::signals);
        for signal in of_tenant.flat_map(HashMap::values).chain(self.all.values()) {
            signal.set(position);
        }
    }
}
