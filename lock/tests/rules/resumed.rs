//! Waits that are resumed after their ticket has expired.

use evermind_lock::outcome::{Event, HeldReason, Outcome, Refusal};

use crate::support::log::Log;

impl Log {
    fn at(&mut self, now_ms: u64) -> &mut Self {
        self.now_ms = now_ms;
        self
    }

    fn used(&self) -> u64 {
        let licences = self.table.licences(None, 10, 0);
        licences.iter().map(|licence| licence.usage.used).sum()
    }
}

/// Runs a wait on node 2, which is detached at 4 s. Its ticket expires at 7 s, and it is resumed at
/// 9 s. Returns the attempts charged before the resume.
fn resumed(log: &mut Log, retry_attempts: u32) -> u32 {
    let holder = log.run("acquire job holder lease=100000");
    assert!(matches!(holder, Outcome::Granted(_)));
    let wait = format!("job waiter lease=100000 window=60000 retries={retry_attempts}");
    assert_eq!(log.run_on(2, &format!("acquire {wait}")).0, Outcome::Queued);
    log.at(4_000).own("detach-node 2 1");
    let (_, events) = log.at(7_100).own("expire");
    let [
        Event::WaitEnded {
            outcome:
                Outcome::Refused(Refusal::LockHeld {
                    reason: HeldReason::Detached,
                    attempts,
                    ..
                }),
            ..
        },
    ] = &*events
    else {
        panic!("{events:?}");
    };
    let resume = format!("resume {wait} waited=9000 attempts={attempts}");
    let queued = log.at(9_000).run_on(2, &resume).0;
    assert_eq!(queued, Outcome::Queued);
    *attempts
}

#[test]
fn a_resumed_wait_is_charged_as_if_it_had_never_been_interrupted() {
    let mut log = Log::new();
    let attempts = resumed(&mut log, 60);
    // Its ticket expired at 7 s, however late an entry removed it.
    assert_eq!(attempts, 8);
    let (_, events) = log.at(20_000).run_on(1, "release job holder");
    let [
        Event::WaitEnded {
            outcome: Outcome::Granted(granted),
            ..
        },
    ] = &*events
    else {
        panic!("{events:?}");
    };
    assert_eq!((granted.attempts, granted.waited_ms), (21, 20_000));
    // One of the holder, and these.
    assert_eq!(log.used(), 1 + 21);
    log.table.check_invariants();
}

#[test]
fn the_window_of_a_resumed_wait_stays_and_no_attempt_is_charged_twice() {
    for retry_attempts in [0, 1, 2, 60] {
        let mut log = Log::new();
        resumed(&mut log, retry_attempts);
        let (_, events) = log.at(59_999).own("expire");
        assert!(events.is_empty(), "{events:?}");
        let (_, events) = log.at(60_001).own("expire");
        assert!(
            matches!(&*events, [Event::WaitEnded { outcome: Outcome::Refused(Refusal::LockHeld {
                reason: HeldReason::WindowPassed,
                attempts,
                ..
            }), .. }] if *attempts == 1 + retry_attempts),
            "{events:?}"
        );
        assert_eq!(log.used(), 1 + 1 + u64::from(retry_attempts));
        log.table.check_invariants();
    }
}

#[test]
fn a_resume_without_an_operation_is_ignored() {
    assert_eq!(Log::new().own("resume job x").0, Outcome::Stale);
}
