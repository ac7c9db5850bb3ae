//! Values that only the program around the server knows.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::page::Page;
use super::table::{BACKUP_FAILURES, BACKUP_INTERVAL, BACKUP_LAST, CERTIFICATE_EXPIRY, DISK_FREE};

/// What the program knows of its surroundings. A value that was never set is left out.
#[derive(Debug, Default)]
pub struct Gauges {
    disk_free_bytes: AtomicU64,
    certificate_expiry_s: AtomicU64,
    backup_last_s: AtomicU64,
    backup_interval_s: AtomicU64,
    backup_failures: AtomicU64,
}

impl Gauges {
    /// The free space of the file system with the data.
    pub fn set_disk_free(&self, bytes: u64) {
        // 0 is for what is unknown.
        self.disk_free_bytes.store(bytes.max(1), Ordering::Relaxed);
    }

    /// When the TLS certificate of this node expires.
    pub fn set_certificate_expiry(&self, expiry: SystemTime) {
        self.certificate_expiry_s
            .store(seconds(expiry), Ordering::Relaxed);
    }

    /// A regular backup was saved, or the first is awaited. `interval` is the time to the next one.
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
