//! The log checker accepts the replies of a correct server, and names the rule that a faulty one
//! breaks.
#![allow(clippy::unwrap_used)]

mod acceptances;
mod accepted;
mod actions;
mod deadlocks;
mod durability;
mod events;
mod exactly_once;
mod freeze_events;
mod freezes;
mod full_lease;
mod latency;
mod lock_history;
mod queue_order;
mod queued;
mod random;
mod reads;
mod real_time;
mod redis;
mod replica_agreement;
mod resumed;
mod scenario;
mod specified_result;
mod stored;
