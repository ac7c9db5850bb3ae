//! Local checks of a node: its settings, disk, resource limits and certificate.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use evermind_server::tls::{Certificate, Chain};
use evermind_server::{check_settings, connections_max};
use evermind_storage::data_dir::DataDir;
use evermind_storage::disk::{Disk as _, DryRunDisk, RealDisk};
use evermind_storage::preflight;
use nix::sys::resource::{Resource, getrlimit};

use super::finding::{Finding, Severity};

/// Size of each test write: about one small log batch.
const WRITE_BYTES: usize = 4_096;
/// Number of test writes: enough to estimate the 95th percentile.
const WRITES: usize = 100;
/// Ends the test writes early, so that a slow disk does not hold up the report.
const WRITES_TIME: Duration = Duration::from_secs(3);
/// The p95 fsync latency at which a disk is reported as slow. The alert for a slow disk has the
/// same threshold.
const SLOW: Duration = Duration::from_millis(50);

/// Free space below which a node logs warnings.
const LOW_BYTES: u64 = 1 << 30;
/// Free space below which the next log segment may not fit.
const FULL_BYTES: u64 = 32 << 20;

/// A certificate that expires within this time triggers a warning.
const EXPIRES_SOON: Duration = Duration::from_hours(14 * 24);

pub(super) fn check(dir: &Path) -> Vec<Finding> {
    vec![identity(dir), room(dir), speed(dir), open_files(dir)]
}

pub(super) fn settings(file: Option<&Path>, data_dir: Option<&Path>) -> Finding {
    const CHECK: &str = "settings";
    const FLAGS: &str = "if the node also has flags, pass them to `evermind serve --check`";
    let file = file.filter(|file| !file.as_os_str().is_empty());
    match check_settings(file, data_dir, crate::serve::parse_url) {
        Ok(()) => Finding::ok(CHECK, "valid"),
        Err(failure) => {
            let hint = failure.hint.map_or_default(|hint| hint + "; ");
            Finding::error(CHECK, failure.message, hint + FLAGS)
        }
    }
}

fn identity(dir: &Path) -> Finding {
    const CHECK: &str = "data";
    let shown = dir.display();
    if !dir.is_dir() {
        let hint =
            format!("check --data-dir, and whether its disk is mounted: findmnt --target {shown}");
        return Finding::error(CHECK, format!("{shown} is not a directory"), hint);
    }
    match preflight::check(&DryRunDisk, dir).and_then(|()| DataDir::cluster_of(&RealDisk, dir)) {
        Ok(Some(_)) => Finding::ok(CHECK, format!("{shown} belongs to a cluster member")),
        Ok(None) => Finding::error(
            CHECK,
            format!(
                "{shown} is not initialised: the node is new, or its disk was lost or replaced"
            ),
            "check --data-dir, and use findmnt to check that its disk is mounted. If the disk was lost, check with `evermind cluster` that \
             the other nodes have a leader, start this node as always, and run `evermind cluster wait`",
        ),
        Err(error) => {
            let hint = error.hint();
            let hint = hint.unwrap_or_else(|| "run this command as the node's user".to_owned());
            Finding::error(CHECK, error.to_string(), hint)
        }
    }
}

fn room(dir: &Path) -> Finding {
    const CHECK: &str = "disk space";
    match RealDisk.free_bytes(dir) {
        Some(free) => of_free(free, dir),
        None => Finding::error(
            CHECK,
            format!("cannot read the free space of {}", dir.display()),
            "check that the directory exists and that this user can read it",
        ),
    }
}

fn of_free(free: u64, dir: &Path) -> Finding {
    const CHECK: &str = "disk space";
    let finding = format!("{} MiB free", free >> 20);
    let hint = format!("check the disk usage: du -xsh {}/*", dir.display());
    match severity_of_free(free) {
        Severity::Error => Finding::error(CHECK, finding + ": the node cannot write its log", hint),
        Severity::Warning => Finding::warning(CHECK, finding + ", but a node needs 1 GiB", hint),
        Severity::Ok | Severity::Note => Finding::ok(CHECK, finding),
    }
}

/// Judges the free space of a node's disk, in bytes.
pub(super) fn severity_of_free(free: u64) -> Severity {
    match free {
        ..FULL_BYTES => Severity::Error,
        FULL_BYTES..LOW_BYTES => Severity::Warning,
        LOW_BYTES.. => Severity::Ok,
    }
}

/// Measures `fdatasync` latency. Every lock grant waits for one sync.
fn speed(dir: &Path) -> Finding {
    const CHECK: &str = "disk speed";
    match sync_times(dir) {
        Ok(times) => of_times(times),
        Err(error) => Finding::error(
            CHECK,
            format!("cannot write to {}: {error}", dir.display()),
            "check the file system and its permissions, and run this command as the node's user",
        ),
    }
}

fn sync_times(dir: &Path) -> std::io::Result<Vec<Duration>> {
    // Removed when it is closed.
    let mut file = tempfile::tempfile_in(dir)?;
    let start = Instant::now();
    let mut times = Vec::new();
    while times.len() < WRITES && start.elapsed() < WRITES_TIME {
        let before = Instant::now();
        file.write_all(&[0; WRITE_BYTES])?;
        file.sync_data()?;
        times.push(before.elapsed());
    }
    Ok(times)
}

fn of_times(mut times: Vec<Duration>) -> Finding {
    const CHECK: &str = "disk speed";
    times.sort_unstable();
    let at = |percent: usize| times.get(times.len() * percent / 100).or(times.last());
    let [median, slow] = [50, 95].map(|percent| at(percent).copied().unwrap_or_default());
    let ms = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1_000.0);
    let finding = format!("fsync latency: median {}, p95 {}", ms(median), ms(slow));
    if slow < SLOW {
        return Finding::ok(CHECK, finding);
    }
    Finding::warning(
        CHECK,
        finding + "; every lock operation waits for an fsync",
        "move --data-dir to a local SSD, or look for other writers on this disk: iostat -x 1",
    )
}

/// Checks the hard limit on open files: the running node's limit, or else this process's limit.
fn open_files(dir: &Path) -> Finding {
    const CHECK: &str = "open files";
    let (whose, hard) = limit_of_node(dir).map_or_else(
        || {
            let own = getrlimit(Resource::RLIMIT_NOFILE);
            ("of this shell", own.map_or(u64::MAX, |(_, hard)| hard))
        },
        |hard| ("of the node", hard),
    );
    match connections_max(hard, None) {
        Ok((connections, None)) => Finding::ok(
            CHECK,
            format!("the open file limit {whose} allows {connections} connections"),
        ),
        Ok((connections, Some(advised))) => Finding::warning(
            CHECK,
            format!(
                "the limit {whose} is {hard} open files, which allows only {connections} connections"
            ),
            format!(
                "raise it with ulimit -n {advised}, or LimitNOFILE={advised} in the systemd unit"
            ),
        ),
        Err(failure) => {
            let hint = failure.hint.unwrap_or_default();
            Finding::error(CHECK, failure.message, hint)
        }
    }
}

/// Returns the hard open file limit of the process that has locked `dir`. See proc(5).
fn limit_of_node(dir: &Path) -> Option<u64> {
    let inode = std::fs::metadata(dir.join("lock")).ok()?.ino();
    let inode = format!(":{inode}");
    let locks = std::fs::read_to_string("/proc/locks").ok()?;
    let mut locks = locks
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    let lock = locks.find(|lock| {
        let file = lock.get(5);
        lock.get(1) == Some(&"FLOCK") && file.is_some_and(|file| file.ends_with(&inode))
    })?;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", lock.get(4)?)).ok()?;
    let files = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"))?;
    files.split_whitespace().nth(1)?.parse().ok()
}

pub(super) fn certificate(file: &Path, authorities: Option<&Path>) -> Finding {
    let read = |option, path| evermind_process::file::read(option, path).map_err(|it| it.message);
    let chain = read("--tls-cert", file).and_then(|chain| {
        let authorities = authorities.map(|path| read("--tls-ca", path)).transpose()?;
        Chain::read(chain.as_bytes(), authorities.as_deref().map(str::as_bytes))
    });
    match chain {
        Ok(chain) => {
            let mut finding = of_expiry(chain.first_to_expire(), SystemTime::now());
            if authorities.is_none() {
                finding
                    .message
                    .push_str("; its CA is not checked without --tls-ca");
            }
            finding
        }
        Err(error) => Finding::error(
            "certificate",
            format!("cannot use {}: {error}", evermind_text::path::shown(file)),
            "get a new certificate from your CA; `evermind tls check` verifies it",
        ),
    }
}

/// Checks the CA from which a node issues its own certificates.
pub(super) fn authority(certificate: &Certificate) -> Finding {
    let mut finding = of_expiry(certificate, SystemTime::now());
    finding.message.insert_str(0, "self-issued, CA ");
    finding.hint = (finding.hint).map(|_| "replace the CA with `evermind tls rotate`".into());
    finding
}

fn of_expiry(certificate: &Certificate, now: SystemTime) -> Finding {
    const CHECK: &str = "certificate";
    const HINT: &str = "replace the files; the node reloads them without a restart";
    let (expiry, subject) = (certificate.expiry(), &certificate.subject);
    match certificate.expires.duration_since(now) {
        Err(_) => Finding::error(CHECK, format!("{subject:?} expired on {expiry}"), HINT),
        Ok(left) if left < EXPIRES_SOON => {
            Finding::warning(CHECK, format!("{subject:?} expires on {expiry}"), HINT)
        }
        Ok(_) => Finding::ok(CHECK, format!("valid until {expiry}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_is_named() {
        let ms = Duration::from_millis;
        let fast = of_times(vec![ms(2); 100]);
        assert_eq!(fast.severity, Severity::Ok);
        // One slow write in 100 is an outlier.
        let hiccup = [vec![ms(2); 99], vec![ms(900)]].concat();
        assert_eq!(of_times(hiccup).severity, Severity::Ok);
        let slow = of_times([vec![ms(2); 80], vec![ms(80); 20]].concat());
        assert_eq!(slow.severity, Severity::Warning);
        assert!(slow.message.contains("80.0 ms"), "{slow:?}");
    }

    #[test]
    fn a_full_disk_is_named() {
        let at = |free| of_free(free, "/data".as_ref()).severity;
        assert_eq!(at(2 << 30), Severity::Ok);
        assert_eq!(at(100 << 20), Severity::Warning);
        assert_eq!(at(0), Severity::Error);
    }

    #[test]
    fn a_certificate_is_named_before_and_after_it_expires() {
        let key = rcgen::generate_simple_self_signed(["n1".to_owned()]).unwrap();
        let chain = Chain::read(key.cert.pem().as_bytes(), None).unwrap();
        let certificate = chain.first_to_expire();
        let day = Duration::from_hours(24);
        let at = |now| of_expiry(certificate, now).severity;
        assert_eq!(at(certificate.expires - 15 * day), Severity::Ok);
        assert_eq!(at(certificate.expires - 13 * day), Severity::Warning);
        assert_eq!(at(certificate.expires + day), Severity::Error);
    }

    #[test]
    fn a_directory_without_a_node_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let findings = check(dir.path());
        assert_eq!(findings[0].severity, Severity::Error);
        let hint = findings[0].hint.as_deref().unwrap();
        assert!(hint.contains("evermind cluster wait"), "{hint}");
        // The measurement left nothing behind.
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        let gone = check("/no/such/place".as_ref());
        assert!(
            gone[1..3].iter().all(|f| f.severity == Severity::Error),
            "{gone:?}"
        );
    }
}
