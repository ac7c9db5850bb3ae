//! Sleeps that count the time for which the machine is suspended.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::clock::Moment;

/// The maximum lateness of a sleep after a suspend.
const TICK: Duration = Duration::from_millis(200);
/// A smaller difference between the two clocks is noise from reading them one after the other.
const SUSPEND_MIN: Duration = Duration::from_millis(10);

/// Tokio's timers stop during a suspend, but leases do not. One task detects a suspend for all
/// sleepers, so that no lease needs a periodic timer.
#[derive(Debug, Default)]
pub(crate) struct Timer {
    resumed: watch::Sender<()>,
    detector: Mutex<Option<JoinHandle<()>>>,
}

impl Timer {
    pub(crate) async fn sleep_until(self: &Arc<Self>, moment: Moment) {
        let mut resumed = self.resumed.subscribe();
        while Moment::now() < moment {
            self.start_detector();
            let _ = tokio::time::timeout(moment.left(), resumed.changed()).await;
        }
    }

    fn start_detector(self: &Arc<Self>) {
        let mut detector = self.detector.lock();
        if detector.as_ref().is_none_or(JoinHandle::is_finished) {
            let detect = Arc::clone(self).detect((Moment::now(), Instant::now()));
            *detector = Some(tokio::spawn(detect));
        }
    }

    /// Compares the two clocks with their readings `before`, until no sleeper is left.
    async fn detect(self: Arc<Self>, mut before: (Moment, Instant)) {
        loop {
            tokio::time::sleep(TICK).await;
            let now = (Moment::now(), Instant::now());
            if now.0.since(before.0) > now.1 - before.1 + SUSPEND_MIN {
                self.resumed.send_replace(());
            }
            before = now;
            let mut detector = self.detector.lock();
            if self.resumed.is_closed() {
                *detector = None;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_suspend_wakes_the_sleepers() {
        let timer = Arc::new(Timer::default());
        let mut resumed = timer.resumed.subscribe();
        let before = Moment::now().minus(Duration::from_secs(10));
        tokio::spawn(timer.detect((before, Instant::now())));
        let woken = tokio::time::timeout(Duration::from_secs(30), resumed.changed());
        assert!(matches!(woken.await, Ok(Ok(()))));
    }
}
