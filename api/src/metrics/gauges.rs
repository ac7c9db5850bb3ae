//! Metrics that are measured outside the API and the node.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use evermind_protocol::BackupStatus;

use super::page::Page;
use super::table::{
    BACKUP_FAILING, BACKUP_FAILURES, BACKUP_INTERVAL, BACKUP_LAST, CERTIFICATE_EXPIRY, DISK_FREE,
};

/// Metrics for disk space, certificate expiry and backups. A gauge that was never set is omitted
/// from `/metrics`.
#[derive(Debug, Default)]
pub struct Gauges {
    disk_free_bytes: AtomicU64,
    certificate_expiry_s: AtomicU64,
    backup_newest_s: AtomicU64,
    backups_expected_s: AtomicU64,
    backup_interval_s: AtomicU64,
    backup_failures: AtomicU64,
    is_backup_failing: AtomicBool,
}

impl Gauges {
    /// Sets the free space of the data directory's file system, in bytes.
    pub fn set_disk_free(&self, bytes: u64) {
        // 0 means unknown.
        self.disk_free_bytes.store(bytes.max(1), Ordering::Relaxed);
    }

    pub(crate) fn disk_free(&self) -> Option<u64> {
        Some(self.disk_free_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Sets the expiry time of this node's TLS certificate.
    pub fn set_certificate_expiry(&self, expiry: SystemTime) {
        self.certificate_expiry_s
            .store(seconds(expiry), Ordering::Relaxed);
    }

    /// Sets the interval between scheduled backups.
    pub fn set_backup_interval(&self, interval: Duration) {
        self.backup_interval_s
            .store(interval.as_secs(), Ordering::Relaxed);
    }

    /// Sets the time at which the newest scheduled backup was saved; `None` if there is none.
    pub fn set_newest_backup(&self, saved: Option<SystemTime>) {
        self.backup_newest_s
            .store(saved.map_or(0, seconds), Ordering::Relaxed);
    }

    /// Sets the time that the metric of the newest backup reports while there is no backup. Only
    /// the first call has an effect.
    pub fn expect_backups_since(&self, since: SystemTime) {
        let (expected_s, order) = (&self.backups_expected_s, Ordering::Relaxed);
        let _ = expected_s.compare_exchange(0, seconds(since), order, order);
    }

    /// Records the result of a scheduled backup, or of a scan of the backup directory.
    pub fn record_backup_attempt(&self, succeeded: bool) {
        self.is_backup_failing.store(!succeeded, Ordering::Relaxed);
        self.backup_failures
            .fetch_add(u64::from(!succeeded), Ordering::Relaxed);
    }

    pub(crate) fn backups(&self) -> BackupStatus {
        let newest_s = self.backup_newest_s.load(Ordering::Relaxed);
        let age_ms = || seconds(SystemTime::now()).saturating_sub(newest_s) * 1_000;
        let interval_s = self.backup_interval_s.load(Ordering::Relaxed);
        BackupStatus {
            interval_ms: interval_s.saturating_mul(1_000),
            age_ms: (newest_s > 0).then(age_ms),
            failing: self.is_backup_failing.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn write(&self, page: &mut Page) {
        let failures = self.backup_failures.load(Ordering::Relaxed);
        page.count(BACKUP_FAILURES, &[], failures);
        let is_failing = self.is_backup_failing.load(Ordering::Relaxed);
        page.count(BACKUP_FAILING, &[], u64::from(is_failing));
        let last_s = match self.backup_newest_s.load(Ordering::Relaxed) {
            0 => &self.backups_expected_s,
            _ => &self.backup_newest_s,
        };
        for (metric, value) in [
            (DISK_FREE, &self.disk_free_bytes),
            (CERTIFICATE_EXPIRY, &self.certificate_expiry_s),
            (BACKUP_LAST, last_s),
            (BACKUP_INTERVAL, &self.backup_interval_s),
        ] {
            let value = value.load(Ordering::Relaxed);
            if value > 0 {
                page.count(metric, &[], value);
            }
        }
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}
