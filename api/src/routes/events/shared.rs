//! Encodes each event once for all its watchers.

use std::collections::HashMap;
use std::sync::Arc;

use evermind_raft::node::{EventBatch, EventPosition};
use parking_lot::Mutex;
use serde_json::value::{RawValue, to_raw_value};

use crate::contract::events::{self, EventCursor};

/// The size at which the cache starts again, in bytes: about 5,000 plain events. Watchers take
/// turns, so those that keep up are at most a few batches apart.
const BYTES_MAX: usize = 2 << 20;
/// Estimated size of an entry in bytes, excluding its JSON text.
const ENTRY_BYTES: usize = 192;

pub(super) struct EncodedEvent {
    pub(super) cursor: String,
    pub(super) json: Box<RawValue>,
}

/// The events that this node has recently sent.
#[derive(Default)]
pub(crate) struct EncodedEvents(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    /// The flag is `true` for an operator's form of the event, which names the tenant.
    events: HashMap<(EventPosition, bool), Arc<EncodedEvent>>,
    bytes: usize,
}

impl EncodedEvents {
    pub(super) fn of(
        &self,
        batch: &EventBatch,
        cluster: &[u8; 16],
        is_for_operator: bool,
    ) -> Vec<Arc<EncodedEvent>> {
        let Cache { events, bytes } = &mut *self.0.lock();
        if *bytes > BYTES_MAX {
            events.clear();
            *bytes = 0;
        }
        let encoded = batch.events.iter().map(|(at, event)| {
            let encode = || {
                let cursor = EventCursor::new(cluster, *at).text();
                let json = to_raw_value(&events::change(event, cursor.clone(), is_for_operator));
                let json = json.expect("response types always serialize to JSON");
                *bytes += ENTRY_BYTES + json.get().len();
                Arc::new(EncodedEvent { cursor, json })
            };
            Arc::clone(events.entry((*at, is_for_operator)).or_insert_with(encode))
        });
        encoded.collect()
    }
}

#[cfg(test)]
mod tests {
    use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent};
    use evermind_lock::names::{Key, Resource, TenantId};

    use super::*;

    fn encode(cache: &EncodedEvents, log_index: u64, is_for_operator: bool) -> Arc<EncodedEvent> {
        let event = LockEvent {
            resource: Resource {
                tenant: TenantId::new("acme").unwrap(),
                key: Key::new("k").unwrap(),
            },
            change: LockChange::Released(log_index),
            at_ms: 0,
            held_ms: None,
            details: None,
            asked: AcquireParams::default(),
            outcome: None,
            api_key: None,
        };
        let upto = EventPosition::after_entry(log_index);
        let events = vec![(upto, event)];
        let mut encoded = cache.of(&EventBatch { events, upto }, &[0; 16], is_for_operator);
        encoded.remove(0)
    }

    #[test]
    fn watchers_share_one_encoding_and_operators_another() {
        let cache = EncodedEvents::default();
        let [own, operators] = [false, true].map(|is_operator| encode(&cache, 1, is_operator));
        assert!(Arc::ptr_eq(&own, &encode(&cache, 1, false)));
        assert!(Arc::ptr_eq(&operators, &encode(&cache, 1, true)));
        assert!(operators.json.get().contains("acme") && !own.json.get().contains("acme"));
    }

    #[test]
    fn the_cache_is_bounded() {
        let cache = EncodedEvents::default();
        let first = encode(&cache, 0, false);
        for log_index in 1..=BYTES_MAX / ENTRY_BYTES {
            encode(&cache, log_index as u64, false);
        }
        assert_eq!(Arc::strong_count(&first), 1);
    }
}
