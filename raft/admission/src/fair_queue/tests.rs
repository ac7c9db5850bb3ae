use super::*;

type Payer = (LicenceId, KeyId);

const LONG: Duration = Duration::from_millis(10);
const SHORT: Duration = Duration::from_micros(20);

fn payer(licence: u64, key: u64) -> Payer {
    (LicenceId(licence), KeyId(key))
}

/// One thread on a simulated clock. Each job is its payer and its cost.
struct Thread {
    queue: FairQueue<(Payer, Duration)>,
    now: Instant,
}

impl Thread {
    fn new(cores: u32) -> Self {
        Self {
            queue: FairQueue::new(NonZeroU32::new(cores).unwrap()),
            now: Instant::now(),
        }
    }

    fn push(&mut self, payer: Payer, cost: Duration, count: usize) {
        for _ in 0..count {
            self.queue
                .push(payer, Priority::Normal, (payer, cost), self.now);
        }
    }

    fn run_one(&mut self) -> (Payer, Duration) {
        loop {
            match self.queue.next(self.now) {
                Next::Wait(until) => self.now = until.expect("a job waits"),
                Next::Run(id, (payer, cost)) => {
                    self.now += cost;
                    self.queue.finish(id, cost);
                    return (payer, cost);
                }
            }
        }
    }

    /// Returns the number of jobs of others that run before the next `count` jobs of `payer` are done.
    fn others_before(&mut self, payer: Payer, mut count: usize) -> usize {
        let mut others = 0;
        while count > 0 {
            if self.run_one().0 == payer {
                count -= 1;
            } else {
                others += 1;
            }
        }
        others
    }
}

#[test]
fn a_licence_leaves_half_of_the_threads_to_the_others() {
    for (cores, threads) in [(1, 2), (4, 2), (32, 16)] {
        let mut busy = Thread::new(cores);
        busy.push(payer(1, 1), LONG, 100);
        let running = (0..100).filter(|_| busy.queue.next(busy.now) != Next::Wait(None));
        assert_eq!(2 * running.count(), threads);
        assert_eq!(busy.queue.thread_count() as usize, threads);
        busy.push(payer(2, 2), SHORT, 1);
        assert_eq!(busy.run_one().0, payer(2, 2));
    }
}

#[test]
fn a_licence_gets_a_quarter_of_each_core() {
    for (cores, recovery_ms) in [(1, 3_200), (4, 800), (32, 100)] {
        let Thread { mut queue, now } = Thread::new(cores);
        let [first, second] = [1, 2]
            .map(|key| queue.push(payer(1, key), Priority::Normal, (payer(1, key), LONG), now));
        queue.next(now);
        queue.finish(first, Duration::from_millis(800));
        let resumes = now + Duration::from_millis(recovery_ms).saturating_sub(BURST);
        assert_eq!(queue.next(now), Next::Wait(Some(resumes)));
        assert!(matches!(queue.next(resumes), Next::Run(id, _) if id == second));
    }
}

/// With 64 cores no licence reaches its share, so only the order decides.
#[test]
fn short_jobs_wait_for_as_much_time_of_long_ones_as_they_use() {
    for hostile in [payer(1, 2), payer(2, 2)] {
        let mut thread = Thread::new(64);
        thread.push(hostile, LONG, 100);
        thread.run_one();
        thread.push(payer(1, 1), SHORT, 1_000);
        assert!(thread.others_before(payer(1, 1), 1_000) <= 2);
    }
}

#[test]
fn a_high_priority_overtakes_only_the_jobs_of_its_own_key() {
    let mut thread = Thread::new(64);
    let [own, other] = [payer(1, 1), payer(1, 2)];
    thread.push(own, SHORT, 100);
    thread.push(other, SHORT, 1);
    for _ in 0..2 {
        thread
            .queue
            .push(own, Priority::High, (own, LONG), thread.now);
    }
    let order = [(); 4].map(|()| thread.run_one());
    assert_eq!(
        order,
        [(own, LONG), (other, SHORT), (own, LONG), (own, SHORT)]
    );
}

#[test]
fn a_thousand_keys_count_as_their_licence() {
    let mut thread = Thread::new(64);
    (0..1_000).for_each(|key| thread.push(payer(1, key), LONG, 1));
    thread.push(payer(2, 1_000), SHORT, 1_000);
    assert!(thread.others_before(payer(2, 1_000), 1_000) <= 2);
}

#[test]
fn a_key_that_sends_one_job_at_a_time_keeps_its_debt() {
    let mut thread = Thread::new(64);
    thread.push(payer(1, 1), LONG, 1);
    thread.run_one();
    thread.push(payer(1, 1), LONG, 1);
    thread.push(payer(1, 2), SHORT, 400);
    assert_eq!(thread.others_before(payer(1, 2), 400), 0);
}

#[test]
fn an_idle_key_saves_up_no_time() {
    let mut thread = Thread::new(64);
    thread.push(payer(1, 1), LONG, 101);
    thread.others_before(payer(1, 1), 100);
    thread.push(payer(1, 2), LONG, 100);
    assert!(thread.others_before(payer(1, 1), 1) <= 2);
}

#[test]
fn a_licence_that_has_paused_saves_up_no_time() {
    let mut thread = Thread::new(4);
    let paused = payer(1, 1);
    thread.push(paused, Duration::ZERO, 1);
    let Next::Run(id, _) = thread.queue.next(thread.now) else {
        panic!("the job does not run");
    };
    // Its only thread is busy, while the other licence advances the virtual time.
    thread.push(paused, LONG, 100);
    thread.push(payer(2, 2), LONG, 101);
    thread.others_before(payer(2, 2), 100);
    thread.queue.finish(id, Duration::ZERO);
    assert!(thread.others_before(payer(2, 2), 1) <= 2);
}

#[test]
fn removed_jobs_and_deleted_keys_leave_a_bounded_trace() {
    let Thread { mut queue, now } = Thread::new(1);
    for key in 0..10 * API_KEYS_PER_LICENCE_MAX as u64 {
        let id = queue.push(payer(1, key), Priority::Normal, (payer(1, key), LONG), now);
        assert!(queue.remove(id).is_some() && queue.remove(id).is_none());
    }
    assert_eq!(queue.next(now), Next::Wait(None));
    let licence = &queue.licences[&LicenceId(1)];
    assert!(licence.jobs.is_empty());
    assert!(licence.order.start_tags.len() <= 2 * API_KEYS_PER_LICENCE_MAX);
}
