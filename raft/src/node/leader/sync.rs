//! The primitives of [`super::deadline_waker`]. Its model test replaces them with loom's.

pub(crate) use std::sync::atomic::{AtomicU64, Ordering, fence};
pub(crate) use tokio::sync::Notify;
