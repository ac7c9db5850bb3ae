//! The limiter that shares threads by CPU time. It has no clock and no threads of its own.
//!
//! One job can cost a thousand times as much as another, so round-robin scheduling would give
//! nearly all the time to the key with the longest jobs. The queue therefore uses hierarchical
//! start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996): it first chooses the licence that
//! has used the least time, and then that licence's API key that has used the least.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use evermind_lock::command::{KeyId, LicenceId};
use evermind_lock::limits::{API_KEYS_PER_LICENCE_MAX, LICENCES_MAX};

/// A licence gets one part in this many of each core that the node uses.
const CPU_SHARE_DIVISOR: u32 = 4;
/// The time by which a licence may be ahead of its share, so that a pipeline needs no pauses.
const BURST: Duration = Duration::from_millis(50);

/// The jobs that wait for a thread. A licence can use half of the threads, and a quarter of the
/// node's CPU time.
///
/// The queue has no limit of its own. A caller that leaves must [remove](Self::remove) its job, so
/// that the limits on the callers bound the queue.
pub struct FairQueue<J> {
    parallelism: u32,
    order: Flows<LicenceId>,
    /// Licences are never deleted, and their number is bounded.
    licences: BTreeMap<LicenceId, Licence<J>>,
    last_number: u64,
}

struct Licence<J> {
    order: Flows<KeyId>,
    jobs: BTreeMap<(KeyId, Priority, u64), J>,
    running: u32,
    /// The time until which the licence has used its share: a theoretical arrival time of GCRA.
    used_until: Instant,
}

/// The rank of a job among the jobs of its API key. It has no effect on other keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// The job runs before the key's normal jobs.
    High,
    /// The job runs once the key has no job of high priority.
    Normal,
}

/// Identifies a job of a [`FairQueue`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobId {
    licence: LicenceId,
    key: KeyId,
    priority: Priority,
    number: u64,
}

/// The next step of an idle thread.
#[derive(Debug, PartialEq, Eq)]
pub enum Next<J> {
    /// The thread runs the job, and then calls [`FairQueue::finish`].
    Run(JobId, J),
    /// The thread waits for a new job, but no longer than until this time, if there is one.
    Wait(Option<Instant>),
}

impl<J> FairQueue<J> {
    /// Creates the queue of a node that uses `parallelism` cores.
    pub fn new(parallelism: NonZeroU32) -> Self {
        Self {
            parallelism: parallelism.get(),
            order: Flows::new(LICENCES_MAX),
            licences: BTreeMap::new(),
            last_number: 0,
        }
    }

    /// Returns twice the number of threads that one licence needs for its share.
    pub fn thread_count(&self) -> u32 {
        2 * self.parallelism.div_ceil(CPU_SHARE_DIVISOR)
    }

    /// Returns `true` if an idle thread could run a job, now or after a pause.
    pub fn has_work(&self) -> bool {
        self.candidates().next().is_some()
    }

    /// Adds a job behind the other jobs of its API key and its priority.
    pub fn push(
        &mut self,
        (licence, key): (LicenceId, KeyId),
        priority: Priority,
        job: J,
        now: Instant,
    ) -> JobId {
        self.last_number += 1;
        let number = self.last_number;
        let own = self.licences.entry(licence).or_insert_with(|| Licence {
            order: Flows::new(API_KEYS_PER_LICENCE_MAX),
            jobs: BTreeMap::new(),
            running: 0,
            used_until: now,
        });
        own.jobs.insert((key, priority, number), job);
        own.order.arrive(key);
        self.order.arrive(licence);
        JobId {
            licence,
            key,
            priority,
            number,
        }
    }

    /// Takes a job out of the queue. Returns `None` if it has already left.
    pub fn remove(&mut self, id: JobId) -> Option<J> {
        let own = self.licences.get_mut(&id.licence)?;
        let job = own.jobs.remove(&(id.key, id.priority, id.number))?;
        if own.first_job(id.key).is_none() {
            own.order.leave(id.key);
        }
        if own.jobs.is_empty() {
            self.order.leave(id.licence);
        }
        Some(job)
    }

    /// Returns the next step of an idle thread.
    pub fn next(&mut self, now: Instant) -> Next<J> {
        let within_share = self
            .candidates()
            .find(|(_, own)| own.used_until <= now + BURST);
        let Some((licence, _)) = within_share else {
            let recovered = self.candidates().map(|(_, own)| own.used_until).min();
            return Next::Wait(recovered.and_then(|at| at.checked_sub(BURST)));
        };
        let own = self.licences.get_mut(&licence).expect("it was just found");
        let key = own.order.waiting().next().expect("a candidate has a job");
        let (priority, number) = own.first_job(key).expect("a waiting key has a job");
        let id = JobId {
            licence,
            key,
            priority,
            number,
        };
        own.running += 1;
        own.used_until = own.used_until.max(now);
        own.order.serve(key);
        self.order.serve(licence);
        Next::Run(id, self.remove(id).expect("it was just found"))
    }

    /// Charges the CPU time of a job that [`Self::next`] has returned.
    pub fn finish(&mut self, id: JobId, cpu: Duration) {
        let own = self.licences.get_mut(&id.licence).expect("it has run");
        own.running -= 1;
        own.used_until += cpu * CPU_SHARE_DIVISOR / self.parallelism;
        own.order.charge(id.key, cpu);
        self.order.charge(id.licence, cpu);
    }

    /// Returns the licences that have a job and may use another thread, the most deserving first.
    fn candidates(&self) -> impl Iterator<Item = (LicenceId, &Licence<J>)> {
        let waiting = self.order.waiting().map(|id| (id, &self.licences[&id]));
        waiting.filter(|(_, own)| own.running < self.thread_count() / 2)
    }
}

impl<J> Licence<J> {
    fn first_job(&self, key: KeyId) -> Option<(Priority, u64)> {
        let all = (key, Priority::High, 0)..=(key, Priority::Normal, u64::MAX);
        let (&(_, priority, number), _) = self.jobs.range(all).next()?;
        Some((priority, number))
    }
}

/// One level of the hierarchy. A flow is a licence, or an API key of one licence.
///
/// Each flow has a start tag, which grows by the time that its jobs use, and the lowest tag runs
/// next. A flow that arrives starts no earlier than the job that began last, so it cannot save up
/// time. It keeps a later tag, so it cannot shed a debt by sending one job at a time.
struct Flows<K> {
    /// The start tag of the job that began last.
    virtual_time: Duration,
    start_tags: BTreeMap<K, Duration>,
    /// The flows that have jobs, with their start tags.
    waiting: BTreeSet<(Duration, K)>,
    /// The most flows that can exist at once.
    len_max: usize,
}

impl<K: Ord + Copy> Flows<K> {
    fn new(len_max: usize) -> Self {
        Self {
            virtual_time: Duration::ZERO,
            start_tags: BTreeMap::new(),
            waiting: BTreeSet::new(),
            len_max,
        }
    }

    fn waiting(&self) -> impl Iterator<Item = K> {
        self.waiting.iter().map(|(_, flow)| *flow)
    }

    fn arrive(&mut self, flow: K) {
        // A licence can create and delete API keys for ever. An idle flow owes only its last jobs.
        if self.start_tags.len() >= 2 * self.len_max {
            let waiting = self.waiting.iter();
            self.start_tags = waiting.map(|(tag, flow)| (*flow, *tag)).collect();
        }
        let tag = self.start_tags.entry(flow).or_default();
        if !self.waiting.contains(&(*tag, flow)) {
            *tag = self.virtual_time.max(*tag);
            self.waiting.insert((*tag, flow));
        }
    }

    /// Returns `true` if the flow was waiting.
    fn leave(&mut self, flow: K) -> bool {
        let tag = self.start_tags.get(&flow);
        tag.is_some_and(|tag| self.waiting.remove(&(*tag, flow)))
    }

    fn serve(&mut self, flow: K) {
        // While a licence pauses beyond its share, the others pass it. That must earn it no credit.
        self.leave(flow);
        self.arrive(flow);
        self.virtual_time = self.start_tags[&flow];
    }

    fn charge(&mut self, flow: K, cost: Duration) {
        let was_waiting = self.leave(flow);
        let tag = self.start_tags.entry(flow).or_insert(self.virtual_time);
        *tag += cost;
        if was_waiting {
            self.waiting.insert((*tag, flow));
        }
    }
}
