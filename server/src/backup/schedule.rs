//! Scheduled backups, which the leader writes.
//!
//! A node scans the backup directory when it starts, when it becomes the leader, and at each
//! interval in which it does not lead. So the leader knows the newest backup in a shared directory
//! or a bucket, whichever node saved it, and a follower with wrong settings is reported early.
//! A new leader continues from that backup, so changes of the leader cannot postpone the next one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use evermind_api::Gauges;
use evermind_process::exit::Failure;
use evermind_raft::api::Role;
use evermind_raft::node::Node;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::retention::Retention;
use super::{bucket, child};
use crate::at_least::AtLeast;

/// The default of `--backup-every`. A restore loses the changes since the last backup.
const DEFAULT_INTERVAL: Duration = Duration::from_hours(1);
/// Keeps the addition of an interval to an `Instant` from overflowing.
const INTERVAL_MAX: Duration = Duration::from_hours(24 * 3_650);
const KEEP: u32 = 48;
/// Delay before the first backup. It is short, so that a misconfiguration shows up early.
const FIRST_AFTER: Duration = Duration::from_mins(1);
/// Delay after a failed attempt. It doubles with each further failure, up to the interval.
const RETRY_AFTER: Duration = Duration::from_secs(15);
/// Timeout of one backup, unless the backup interval is shorter.
const SAVE_TIMEOUT: Duration = Duration::from_mins(10);
/// Bounds a listing of the backups, so that a destination that hangs cannot stop the schedule.
const SCAN_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) type Every = AtLeast<60>;

#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    dir: PathBuf,
    every: Duration,
    /// 0 turns retention off.
    keep: usize,
}

impl Schedule {
    pub(crate) fn new(
        dir: Option<PathBuf>,
        every: Option<Every>,
        keep: Option<u32>,
    ) -> Result<Option<Self>, Failure> {
        let Some(dir) = dir else {
            if every.is_some() || keep.is_some() {
                return Err(Failure::usage("--backup-dir is required")
                    .hint("example: --backup-dir /var/backups/evermind --backup-every 1h"));
            }
            return Ok(None);
        };
        bucket::parse(&dir)?;
        let keep = keep.unwrap_or(KEEP);
        Ok(Some(Self {
            dir,
            every: every.map_or(DEFAULT_INTERVAL, |every| every.0),
            keep: usize::try_from(keep).unwrap_or(usize::MAX),
        }))
    }

    /// Returns the time until the next attempt, after this many `failures` in a row.
    fn pause(&self, failures: u32) -> Duration {
        let every = self.every.min(INTERVAL_MAX);
        match failures.checked_sub(1) {
            Some(retries) => every.min(RETRY_AFTER * 2_u32.saturating_pow(retries)),
            None => every,
        }
    }

    /// Returns the time until a new leader's first backup, if the newest that it sees has this age.
    fn pause_after_election(&self, age: Option<Duration>) -> Duration {
        let left = self.pause(0).saturating_sub(age.unwrap_or(Duration::MAX));
        left.max(FIRST_AFTER)
    }

    /// Runs until the node stops. A failed backup is logged, counted and retried.
    pub(crate) async fn run(self, node: Node, gauges: Arc<Gauges>) {
        let worker = Worker::new();
        let report = |result: Result<(), Failure>| {
            gauges.record_backup_attempt(result.is_ok());
            let Err(failure) = result else { return };
            tracing::warn!(
                error = %failure.message,
                "scheduled backup failed; hint: {}",
                failure.hint.as_deref().unwrap_or("the node tries again by itself")
            );
        };
        gauges.set_backup_interval(self.every);
        report(self.scan(&node, &worker, &gauges).await.map(drop));
        // If the scan failed, the stale-backup alert counts from now.
        gauges.expect_backups_since(SystemTime::now());
        let (mut due, mut led_term) = (Instant::now() + FIRST_AFTER.min(self.every), 0);
        let mut failures = 0;
        loop {
            let is_due = tokio::select! {
                biased;
                () = sleep_until(due) => true,
                term = node.leads_after(led_term) => {
                    led_term = term;
                    false
                }
            };
            let result = if is_due && node.status().role == Role::Leader {
                self.save(&node, &worker, Arc::clone(&gauges)).await
            } else {
                let scanned = self.scan(&node, &worker, &gauges).await;
                // A failed scan counts as an empty one, so that the next attempt comes soon.
                let newest = scanned.as_ref().ok().copied().flatten();
                let age = newest.map(|saved| saved.elapsed().unwrap_or_default());
                due = due.min(Instant::now() + self.pause_after_election(age));
                scanned.map(drop)
            };
            if is_due {
                // An attempt can fail after it has saved its backup. Retrying it would add backups,
                // and push the older ones out.
                let is_saved = result
                    .as_ref()
                    .err()
                    .is_none_or(|failure| failure.code == child::NOT_PRUNED);
                failures = if is_saved { 0 } else { failures + 1 };
                due = Instant::now() + self.pause(failures);
            }
            report(result);
        }
    }

    /// Returns the time of the newest backup.
    async fn scan(
        &self,
        node: &Node,
        worker: &Worker,
        gauges: &Gauges,
    ) -> Result<Option<SystemTime>, Failure> {
        let (dir, cluster) = (self.dir.clone(), node.cluster_id());
        let scan = move || child::scan_in_child(&dir, cluster);
        let scan = worker.run(SCAN_TIMEOUT, scan).await?;
        gauges.set_newest_backup(scan.newest);
        if let Some(created) = scan.created {
            // A restart must not silence the stale-backup alert.
            gauges.expect_backups_since(created.min(SystemTime::now()));
        }
        Ok(scan.newest)
    }

    async fn save(&self, node: &Node, worker: &Worker, gauges: Arc<Gauges>) -> Result<(), Failure> {
        let backup = node.backup().await;
        let mut backup = backup.map_err(|error| Failure::new(error.to_string()))?;
        let (dir, cluster, now) = (&self.dir, node.cluster_id(), SystemTime::now());
        let path = Retention { dir, cluster }.path(now);
        let (keep, runtime) = (self.keep, Handle::current());
        let save = move || {
            let chunks = std::iter::from_fn(|| runtime.block_on(backup.next()));
            child::store_in_child(&path, keep, chunks)?;
            // Set in the job, so that a backup that finishes after its timeout still counts.
            gauges.set_newest_backup(Some(now));
            tracing::info!(path = %path.display(), "saved a backup");
            Ok(())
        };
        worker.run(SAVE_TIMEOUT.min(self.every), save).await
    }
}

/// Runs backup directory I/O on a separate thread, because it can hang, as on a dead NFS mount. A
/// hung call cannot be cancelled, so at most one thread runs at a time, and it is never joined.
struct Worker {
    idle: Arc<Semaphore>,
}

impl Worker {
    fn new() -> Self {
        Self {
            idle: Arc::new(Semaphore::new(1)),
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        limit: Duration,
        job: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let hangs = |what: String| {
            Failure::new(what)
                .hint("check whether the file system or S3 server of --backup-dir is responding")
        };
        let permit = Arc::clone(&self.idle).try_acquire_owned();
        let permit = permit.map_err(|_| hangs("an earlier attempt is still running".to_owned()))?;
        let (done, result) = oneshot::channel();
        let thread = std::thread::Builder::new().name("backup-file".to_owned());
        let started = thread.spawn(move || {
            let result = job();
            drop(permit);
            let _ = done.send(result);
        });
        started.map_err(|error| Failure::new(format!("cannot start a thread: {error}")))?;
        match timeout(limit, result).await {
            Ok(Ok(result)) => result,
            _ => Err(hangs(format!("not finished after {limit:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_hangs_takes_one_thread_and_delays_no_shutdown() {
        let runtime = evermind_process::runtime::single_threaded().unwrap();
        let (worker, long) = (Worker::new(), Duration::from_mins(1));
        let (thaw, frozen) = std::sync::mpsc::channel::<()>();
        let hangs = worker.run(Duration::from_millis(1), move || Ok(frozen.recv()));
        let failure = runtime.block_on(hangs).unwrap_err();
        assert!(failure.message.contains("not finished"), "{failure:?}");
        let failure = runtime.block_on(worker.run(long, || Ok(()))).unwrap_err();
        assert!(failure.message.contains("earlier attempt"), "{failure:?}");
        // This would wait for a task of `spawn_blocking`.
        drop(runtime);

        drop(thaw);
        let runtime = evermind_process::runtime::single_threaded().unwrap();
        drop(runtime.block_on(worker.idle.acquire()));
        assert_eq!(runtime.block_on(worker.run(long, || Ok(7))), Ok(7));
    }

    #[test]
    fn settings_without_a_directory_are_refused() {
        let every = "5m".parse().unwrap();
        assert!(Schedule::new(None, Some(every), None).is_err());
        assert!(Schedule::new(None, None, None).unwrap().is_none());
        assert!("10s".parse::<Every>().is_err());
    }

    #[test]
    fn a_new_leader_continues_from_the_newest_backup() {
        let schedule = Schedule::new(Some("dir".into()), None, None)
            .unwrap()
            .unwrap();
        let ages = [Some(0), Some(45), Some(600), None].map(|age| age.map(Duration::from_mins));
        let seconds = ages.map(|age| schedule.pause_after_election(age).as_secs());
        assert_eq!(seconds, [3_600, 900, 60, 60]);
    }

    #[test]
    fn retries_back_off_to_the_interval() {
        let schedule = Schedule::new(Some("dir".into()), None, None)
            .unwrap()
            .unwrap();
        let seconds = [0, 1, 2, 8, 9, u32::MAX].map(|failures| schedule.pause(failures).as_secs());
        assert_eq!(seconds, [3_600, 15, 30, 1_920, 3_600, 3_600]);
    }
}
