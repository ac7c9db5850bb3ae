//! Runs the protocol of `raft/src/node/shared/deadline_waker.rs` through every interleaving of its
//! two threads.
#![cfg(test)]
#![allow(
    dead_code,
    unreachable_pub,
    clippy::missing_panics_doc,
    reason = "the module is included as it is"
)]

#[path = "../../src/node/shared/deadline_waker.rs"]
mod deadline_waker;

/// The primitives of `src/node/shared/sync.rs`, under loom's control.
mod sync {
    use std::future::poll_fn;
    use std::task::Poll;

    use loom::future::AtomicWaker;
    use loom::sync::atomic::AtomicBool;
    pub(super) use loom::sync::atomic::{AtomicU64, Ordering, fence};

    /// Like tokio's `Notify`, stores a notification that has no waiter.
    pub(super) struct Notify {
        notified: AtomicBool,
        waker: AtomicWaker,
    }

    impl Notify {
        pub(super) fn new() -> Self {
            Self {
                notified: AtomicBool::new(false),
                waker: AtomicWaker::new(),
            }
        }

        pub(super) fn notify_one(&self) {
            self.notified.store(true, Ordering::Release);
            self.waker.wake();
        }

        pub(super) async fn notified(&self) {
            poll_fn(|context| {
                self.waker.register_by_ref(context.waker());
                if self.notified.load(Ordering::Acquire) {
                    self.notified.store(false, Ordering::Relaxed);
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
    }
}

/// The loop goes to sleep until 100 while an entry adds a lease that expires at 50. If the wake-up
/// were lost, loom would report a deadlock.
#[test]
fn an_earlier_deadline_is_never_slept_through() {
    loom::model(|| {
        let waker = loom::sync::Arc::new(deadline_waker::DeadlineWaker::new(Some(100)));
        let applying = loom::sync::Arc::clone(&waker);
        let apply = loom::thread::spawn(move || applying.set_next(Some(50)));
        loom::future::block_on(async {
            while waker.next_ms() != 50 {
                waker.sleep(100, 100, std::future::pending::<()>()).await;
            }
        });
        apply.join().expect("no panic");
    });
}
