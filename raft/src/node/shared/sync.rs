//! Synchronisation types for [`super::deadline_waker`]. The loom test substitutes its own.

pub(crate) use std::sync::atomic::{AtomicU64, Ordering, fence};
pub(crate) use tokio::sync::Notify;
