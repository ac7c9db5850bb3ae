//! Metrics that are measured outside the API and the node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::page::Page;
use super::table::{BACKUP_FAILURES, BACKUP_INTERVAL, BACKUP_LAST, CERTIFICATE_EXPIRY, DISK_FREE};

/// Metrics for disk space, certificate expiry and backups. A gauge that was never set is omitted
/// from `/metrics`.
#[derive(Debug, Default)]
pub struct Gauges {
    disk_free_bytes: AtomicU64,
    certificate_expiry_s: AtomicU64,
    backup_last_s: AtomicU64,
    backup_interval_s: AtomicU64,
    backup_failures: AtomicU64,
}

impl Gauges {
    /// Sets the free space of the data directory's file system, in bytes.
    pub fn set_disk_free(&self, bytes: u64) {
        // 0 means unknown.
        self.disk_free_bytes.store(bytes.max(1), Ordering::Relaxed);
    }

    /// Sets the expiry time of this node's TLS certificate.
    pub fn set_certificate_expiry(&self, expiry: SystemTime) {
        self.certificate_expiry_s
            .store(seconds(expiry), Ordering::Relaxed);
    }

    /// Sets the time of the last scheduled backup, and the interval between backups. Before the
    /// first backup, `saved` is the creation time of the backup directory.
    pub fn set_backup(&self, saved: SystemTime, interval: Duration) {
        self.backup_last_s.store(seconds(saved), Ordering::Relaxed);
        self.backup_interval_s
            .store(interval.as_secs(), Ordering::Relaxed);
    }

    /// Counts a scheduled backup that failed or timed out.
    pub fn count_backup_failure(&self) {
        self.backup_failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn write(&self, page: &mut Page) {
        let failures = self.backup_failures.load(Ordering::Relaxed);
        page.count(BACKUP_FAILURES, &[], failures);
        for (metric, value) in [
            (DISK_FREE, &self.disk_free_bytes),
            (CERTIFICATE_EXPIRY, &self.certificate_expiry_s),
            (BACKUP_LAST, &self.backup_last_s),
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
