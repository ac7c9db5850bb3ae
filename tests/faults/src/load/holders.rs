//! Real clients with default settings, which keep one lock each for a whole row.

mod library_lock;
mod summary;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use evermind_harness::holders::Job;

use self::library_lock::LibraryLock;
pub(crate) use self::summary::Summary;
use crate::cluster::Cluster;
use crate::load::libraries::Driver;
use crate::load::{Load, StopAtEnd};

const JOBS: usize = 3;
/// The jobs start while the libraries wait for their first renewal, which takes 3.3 s.
const JOB_STAGGER: Duration = Duration::from_millis(1_500);
const LIBRARY_STAGGER: Duration = Duration::from_millis(200);
const POLL: Duration = Duration::from_millis(500);

/// The time from a due renewal to the deadline, less one attempt interval.
const LIBRARY_TOLERANCE: Duration = Duration::from_millis(17_700);
/// `lock run` sends SIGTERM 5 s earlier.
const JOB_TOLERANCE: Duration = Duration::from_millis(12_700);
/// An outage explains a loss this long after its end: `lock run` tries a release before it exits.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// A time in which an injected fault left no working majority.
pub(crate) type Outage = Range<Instant>;

enum Holder<'a> {
    Job(Job),
    Library(LibraryLock<'a>),
}

#[derive(Default)]
pub(crate) struct Holders<'a> {
    /// Each holder, with the time at which it was seen to have stopped.
    all: Vec<(Holder<'a>, Option<Instant>)>,
    summary: Summary,
}

impl<'a> Holders<'a> {
    /// Returns once every holder has a lease of 30 s.
    pub(crate) fn start(cluster: &Cluster, load: &Load, drivers: &'a [Driver<'a>]) -> Self {
        let key = |name: &str| {
            let key = format!("holder-{name}");
            load.recorder
                .with(|history| history.unrecorded.insert(key.clone()));
            key
        };
        let mut locks = Vec::new();
        for driver in drivers {
            let in_session = key(&format!("{}-session", driver.language));
            locks.push(LibraryLock::with_lease(driver, key(&driver.language)));
            locks.push(LibraryLock::in_session(driver, in_session));
            thread::sleep(LIBRARY_STAGGER);
        }
        let mut holders = Self::default();
        for number in 0..JOBS {
            if number > 0 {
                thread::sleep(JOB_STAGGER);
            }
            let key = key(&format!("lock-run-{number}"));
            let job = Job::start(&|| cluster.deployment.command(), key);
            holders.all.push((Holder::Job(job), None));
        }
        for lock in locks {
            lock.await_renewal();
            holders.all.push((Holder::Library(lock), None));
        }
        holders
    }

    /// Runs `faults`, and meanwhile notes the time that the holders have left.
    pub(crate) fn watch<R>(&mut self, faults: impl FnOnce() -> R) -> R {
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let _stop = StopAtEnd(&is_over);
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    self.poll();
                    thread::sleep(POLL);
                }
            });
            faults()
        })
    }

    fn poll(&mut self) {
        for (holder, stopped_at) in &mut self.all {
            let has_stopped = match holder {
                Holder::Job(job) => job.has_stopped(),
                Holder::Library(lock) => {
                    let left = lock.remaining();
                    self.summary.note_left(left.as_millis().try_into().ok());
                    left.is_zero()
                }
            };
            if has_stopped {
                stopped_at.get_or_insert_with(Instant::now);
            }
        }
    }

    /// Checks and releases every lock. Returns the losses that no outage explains, too.
    pub(crate) fn finish(self, cluster: &Cluster, outages: &[Outage]) -> (Summary, Vec<String>) {
        let cli = || cluster.deployment.command();
        let mut summary = self.summary;
        let mut failures = Vec::new();
        for (holder, stopped_at) in self.all {
            let (result, tolerance) = match holder {
                Holder::Job(job) => (job.finish(&cli), JOB_TOLERANCE),
                Holder::Library(lock) => (lock.finish(&cli), LIBRARY_TOLERANCE),
            };
            summary.holders += 1;
            let Err(error) = result else { continue };
            summary.lost += 1;
            let lost_at = stopped_at.unwrap_or_else(Instant::now);
            if outages.iter().any(|one| explains(one, tolerance, lost_at)) {
                summary.explained += 1;
            } else {
                failures.push(format!("a holder lost its lock: {error}"));
            }
        }
        (summary, failures)
    }
}

fn explains(outage: &Outage, tolerance: Duration, lost_at: Instant) -> bool {
    let intolerable = outage.start + tolerance;
    intolerable < outage.end && (intolerable..outage.end + REPORT_DELAY).contains(&lost_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_outage_beyond_the_tolerance_explains_a_loss() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let is_explained = |end, loss| explains(&(start..at(end)), JOB_TOLERANCE, at(loss));
        assert!(is_explained(20, 15));
        assert!(!is_explained(10, 15), "the cluster recovered slowly");
        assert!(!is_explained(20, 5), "the holder gave up early");
        assert!(!is_explained(20, 40), "the loss has another cause");
    }
}
