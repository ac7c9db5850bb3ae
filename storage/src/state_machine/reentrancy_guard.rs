//! Detects a nested read of the lock table.
//!
//! A waiting writer blocks new readers, so a thread that reads twice can wait for itself. That needs
//! a writer on another thread at the right moment, which a test would rarely have.

use std::cell::RefCell;

thread_local! {
    /// The addresses of the locks that this thread reads. A test can compare several tables.
    static HELD: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// Marks a lock as held by this thread, until the end of the scope.
pub(super) struct ReentrancyGuard(());

impl ReentrancyGuard {
    /// Marks `lock`. Panics if this thread has already marked it.
    pub(super) fn enter<T>(lock: &T) -> Self {
        let address = std::ptr::from_ref(lock).addr();
        HELD.with_borrow_mut(|held| {
            assert!(
                !held.contains(&address),
                "a nested read of the lock table can deadlock"
            );
            held.push(address);
        });
        Self(())
    }
}

impl Drop for ReentrancyGuard {
    fn drop(&mut self) {
        HELD.with_borrow_mut(Vec::pop);
    }
}
