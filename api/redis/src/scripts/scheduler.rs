//! Decides whose script runs next. Has no clock and no threads.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use evermind_lock::command::{KeyId, LicenceId};

/// A licence's scripts get one part in this many of each core that the node uses.
const CPU_SHARE_DIVISOR: u32 = 4;
/// The time by which a licence may be ahead of its share, so that a pipeline needs no pauses.
const BURST: Duration = Duration::from_millis(50);

struct Licence<J> {
    /// The API keys that have jobs, in the order of their turns.
    jobs: VecDeque<(KeyId, VecDeque<J>)>,
    running: u32,
    /// The time until which the licence has used its share: a theoretical arrival time of GCRA.
    used_until: Instant,
}

/// The next step of an idle thread.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next<J> {
    /// Runs the job, and then calls [`Scheduler::finish`].
    Run(LicenceId, J),
    /// Waits for a new job, but no longer than until this time, if there is one.
    Wait(Option<Instant>),
}

/// The queues of jobs. The licence that has used the least of its share runs first, and a licence beyond
/// its share waits. No licence gets more than half of the threads. Its API keys take turns.
pub(super) struct Scheduler<J> {
    parallelism: u32,
    /// Licences are never deleted, and their number is bounded.
    licences: BTreeMap<LicenceId, Licence<J>>,
    /// The licences that have a job and may use another thread, by their `used_until`.
    ready: BTreeSet<(Instant, LicenceId)>,
}

impl<J> Scheduler<J> {
    /// Creates the queues of a node that uses `parallelism` cores.
    pub(super) fn new(parallelism: NonZeroU32) -> Self {
        Self {
            parallelism: parallelism.get(),
            licences: BTreeMap::new(),
            ready: BTreeSet::new(),
        }
    }

    /// Returns twice the number of threads that one licence needs for its share.
    pub(super) fn thread_count(&self) -> u32 {
        2 * self.parallelism.div_ceil(CPU_SHARE_DIVISOR)
    }

    pub(super) fn has_ready_licence(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn push(&mut self, licence: LicenceId, key: KeyId, job: J, now: Instant) {
        self.change(licence, now, |own| {
            match own.jobs.iter_mut().find(|(id, _)| *id == key) {
                Some((_, jobs)) => jobs.push_back(job),
                None => own.jobs.push_back((key, [job].into())),
            }
        });
    }

    pub(super) fn next(&mut self, now: Instant) -> Next<J> {
        let Some((used_until, licence)) = self.ready.first().copied() else {
            return Next::Wait(None);
        };
        if used_until > now + BURST {
            return Next::Wait(used_until.checked_sub(BURST));
        }
        let job = self.change(licence, now, |own| {
            own.running += 1;
            own.used_until = own.used_until.max(now);
            let (key, mut jobs) = own.jobs.pop_front()?;
            let job = jobs.pop_front();
            if !jobs.is_empty() {
                own.jobs.push_back((key, jobs));
            }
            job
        });
        Next::Run(licence, job.expect("a ready licence has a job"))
    }

    /// Charges a licence the CPU time that its job has used.
    pub(super) fn finish(&mut self, licence: LicenceId, cpu: Duration, now: Instant) {
        let recovery = cpu * CPU_SHARE_DIVISOR / self.parallelism;
        self.change(licence, now, |own| {
            own.running -= 1;
            own.used_until += recovery;
        });
    }

    fn change<T>(
        &mut self,
        licence: LicenceId,
        now: Instant,
        change: impl FnOnce(&mut Licence<J>) -> T,
    ) -> T {
        let running_max = self.thread_count() / 2;
        let own = self.licences.entry(licence).or_insert(Licence {
            jobs: VecDeque::new(),
            running: 0,
            used_until: now,
        });
        self.ready.remove(&(own.used_until, licence));
        let result = change(own);
        if !own.jobs.is_empty() && own.running < running_max {
            self.ready.insert((own.used_until, licence));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a scheduler in which the licence has 100 jobs.
    fn busy(cores: u32, now: Instant) -> (Scheduler<()>, LicenceId) {
        let mut scheduler = Scheduler::new(NonZeroU32::new(cores).unwrap());
        let licence = LicenceId(1);
        (0..100).for_each(|_| scheduler.push(licence, KeyId(1), (), now));
        (scheduler, licence)
    }

    #[test]
    fn a_licence_leaves_half_of_the_threads_to_the_others() {
        let now = Instant::now();
        for (cores, threads) in [(1, 2), (4, 2), (32, 16)] {
            let (mut scheduler, _) = busy(cores, now);
            let running = (0..100)
                .filter(|_| scheduler.next(now) != Next::Wait(None))
                .count();
            assert_eq!(
                (2 * running, scheduler.thread_count() as usize),
                (threads, threads)
            );
            let other = LicenceId(2);
            scheduler.push(other, KeyId(2), (), now);
            assert_eq!(scheduler.next(now), Next::Run(other, ()));
        }
    }

    #[test]
    fn the_api_keys_of_a_licence_take_turns() {
        let now = Instant::now();
        let mut scheduler = Scheduler::new(NonZeroU32::MIN);
        let licence = LicenceId(1);
        for key in [1, 1, 1, 2] {
            scheduler.push(licence, KeyId(key), key, now);
        }
        for key in [1, 2, 1, 1] {
            assert_eq!(scheduler.next(now), Next::Run(licence, key));
            scheduler.finish(licence, Duration::ZERO, now);
        }
    }

    #[test]
    fn a_licence_gets_a_quarter_of_each_core() {
        let now = Instant::now();
        for (cores, recovery_ms) in [(1, 3_200), (4, 800), (32, 100)] {
            let (mut scheduler, licence) = busy(cores, now);
            scheduler.next(now);
            scheduler.finish(licence, Duration::from_millis(800), now);
            let resumes = now + Duration::from_millis(recovery_ms).saturating_sub(BURST);
            assert_eq!(scheduler.next(now), Next::Wait(Some(resumes)));
            assert_eq!(scheduler.next(resumes), Next::Run(licence, ()));
        }
    }
}
