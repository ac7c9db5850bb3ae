//! One cell of the matrix: the accident, and an operator who follows the hints.

use std::fmt;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use evermind_harness::data_files::{below, matching};
use evermind_harness::until::until_or;
use nix::sys::signal::Signal;
use serde_json::json;

use super::machine::{Machine, TIMEOUT};
use super::template::{LEASE_MS, Template};

/// A node checks its files every 2 s.
const NOTICED_WITHIN: Duration = Duration::from_millis(2_500);
/// The lock that is granted once the disk has its fault, so that only the log may have it.
const LATE_LOCK: &str = "granted-just-before-the-accident";
/// A start opens fewer files than this, so the cells run out of descriptors at each of its steps.
const OPENS_MAX: u64 = 41;
const SEGMENT_BYTES: u64 = 16 << 20;
const CANNOT_SAVE: &str = "cannot save its state";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The last path that matches a pattern of `data_files`.
    Newest(&'static str),
    OldestSegment,
    DataDir,
}

/// A directory is emptied by deleting its contents, and is halved or damaged file by file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    Deleted,
    Emptied,
    Halved,
    Damaged,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disk {
    Normal,
    Full,
    OverQuota,
    ReadOnly,
    FewDescriptors,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Stopped,
    /// SIGTERM follows at once.
    BeforeRestart,
    /// The node runs on for a moment, and grants another lock if it can.
    BeforeKill,
}

impl Damage {
    pub(super) const ALL: [Self; 4] = [Self::Deleted, Self::Emptied, Self::Halved, Self::Damaged];
}

impl Disk {
    pub(super) const ALL: [Self; 5] = [
        Self::Normal,
        Self::Full,
        Self::OverQuota,
        Self::ReadOnly,
        Self::FewDescriptors,
    ];
}

impl Moment {
    pub(super) const ALL: [Self; 3] = [Self::Stopped, Self::BeforeRestart, Self::BeforeKill];
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Cell {
    pub(super) number: u64,
    pub(super) target: Target,
    pub(super) damage: Damage,
    pub(super) disk: Disk,
    pub(super) moment: Moment,
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = match self.target {
            Target::Newest(pattern) => pattern,
            Target::OldestSegment => "oldest segment",
            Target::DataDir => "data directory",
        };
        write!(
            f,
            "[{target}] {:?} {:?} {:?}",
            self.damage, self.disk, self.moment
        )
    }
}

/// The state of a cell while it runs.
struct Incident {
    cell: Cell,
    machine: Machine,
    /// The acknowledged locks, with their fencing tokens.
    locks: Vec<(&'static str, u64)>,
    /// The remedies that the hints have asked for.
    steps: Vec<&'static str>,
}

impl Cell {
    /// Returns the steps that led to the whole state, or the reason why the cell fails.
    pub(super) fn run(self, template: &Template) -> Result<String, String> {
        let mut incident = Incident {
            cell: self,
            machine: Machine::new(template),
            locks: vec![template.lock],
            steps: Vec::new(),
        };
        incident.happen()?;
        incident.restart()?;
        Ok(incident.steps.join(", "))
    }

    /// Returns `true` if the node may stop, or may need more than a working disk to start.
    fn loses_data(self) -> bool {
        !matches!(self.target, Target::Newest(pattern) if !["node", "member", "peers", "wal", "wal/*.wal"].contains(&pattern))
    }

    fn leaves_no_copy(self) -> bool {
        self.target == Target::DataDir && self.moment == Moment::Stopped
    }

    fn path(self, dir: &Path) -> PathBuf {
        let found = match self.target {
            Target::Newest(pattern) => matching(dir, pattern).pop(),
            Target::OldestSegment => matching(dir, "wal/*.wal").into_iter().next(),
            Target::DataDir => Some(dir.to_owned()),
        };
        found.unwrap_or_else(|| panic!("{self}: the node has no such file"))
    }

    fn strike(self, path: &Path) {
        match self.damage {
            Damage::Deleted => delete(path),
            Damage::Emptied if path.is_dir() => below(path).iter().for_each(|path| delete(path)),
            _ if path.is_dir() => below(path)
                .iter()
                .filter(|path| path.is_file())
                .for_each(|path| self.strike(path)),
            Damage::Emptied => open(path).set_len(0).unwrap(),
            Damage::Halved => open(path)
                .set_len(path.metadata().unwrap().len() / 2)
                .unwrap(),
            Damage::Damaged => {
                let bytes = fs::read(path).unwrap();
                // A segment ends with zeros.
                let written = bytes
                    .chunks(512)
                    .rposition(|sector| sector != &[0; 512][..sector.len()]);
                let end = written.map_or(bytes.len(), |last| bytes.len().min(512 * (last + 1)));
                let mut offsets = vec![end / 2];
                // A node that is allowed to stop can still save the lock whose entry is damaged.
                if self.moment == Moment::BeforeRestart {
                    let from = end.saturating_sub(1 << 16);
                    let key = bytes[from..end]
                        .windows(LATE_LOCK.len())
                        .position(|text| text == LATE_LOCK.as_bytes());
                    offsets.extend(key.map(|at| from + at));
                }
                for offset in offsets {
                    let byte = bytes.get(offset).copied().unwrap_or_default();
                    open(path).write_all_at(&[!byte], offset as u64).unwrap();
                }
            }
        }
    }
}

impl Incident {
    /// Lets the accident happen. The node has ended afterwards.
    fn happen(&mut self) -> Result<(), String> {
        let cell = self.cell;
        let dir = self.machine.node.data_dir.clone();
        self.machine.start();
        let has_files = || {
            let spare = dir.join("wal/spare.tmp").metadata();
            spare.is_ok_and(|spare| spare.len() == SEGMENT_BYTES) && dir.join("addresses").exists()
        };
        let started = until_or(TIMEOUT, || {
            (self.machine.is_ready() && has_files()).then_some(())
        });
        started.ok_or("the node does not start before the accident")?;
        assert!(self.take("early"));
        add_issuer_keys(&dir);
        if cell.moment == Moment::Stopped {
            self.machine.node.signal(Signal::SIGTERM);
            assert!(self.machine.node.exit(TIMEOUT).unwrap().success());
            cell.strike(&cell.path(&dir));
            return Ok(());
        }
        if cell.disk != Disk::ReadOnly {
            self.machine.set_disk(cell.disk, 0);
        }
        if !self.take(LATE_LOCK) {
            return Err("the node stops serving because of the disk alone".to_owned());
        }
        // Otherwise the node would race with the accident.
        self.machine.node.signal(Signal::SIGSTOP);
        until_or(TIMEOUT, || self.machine.node.is_stopped().then_some(()));
        // Damage needs no room in reality, but does in a hole of a sparse file.
        self.machine.set_disk(Disk::Normal, 0);
        cell.strike(&cell.path(&dir));
        self.machine.set_disk(cell.disk, 0);
        if cell.moment == Moment::BeforeRestart {
            self.machine.node.signal(Signal::SIGTERM);
        }
        self.machine.node.signal(Signal::SIGCONT);
        self.watch()
    }

    /// Watches the node after the accident, ends it, and follows the hint of a node that has stopped.
    fn watch(&mut self) -> Result<(), String> {
        let cell = self.cell;
        let node = &self.machine.node;
        let has_ended =
            || (!node.is_running() || node.log_text().contains(CANNOT_SAVE)).then_some(());
        let mut is_serving = false;
        if cell.moment == Moment::BeforeKill {
            is_serving = until_or(NOTICED_WITHIN, has_ended).is_none() && self.take("last");
        }
        let node = &self.machine.node;
        let has_ended =
            || (!node.is_running() || node.log_text().contains(CANNOT_SAVE)).then_some(());
        if !is_serving && until_or(TIMEOUT, has_ended).is_none() {
            return Err(format!(
                "the node neither serves nor stops: {}",
                self.hint()
            ));
        }
        let log = node.log_text();
        let is_clean = is_serving
            || node
                .exit(Duration::ZERO)
                .is_some_and(|status| status.success());
        if !is_clean && !cell.loses_data() && cell.disk != Disk::ReadOnly {
            return Err(format!(
                "the node stops, but has lost no data: {}",
                last_line(&log)
            ));
        }
        let backup = self.machine.elsewhere("backup");
        if log.contains("has saved its state in") {
            self.steps.push("copy rescued.backup");
            fs::copy(node.data_dir.join("rescued.backup"), &backup).unwrap();
        } else if log.contains(CANNOT_SAVE) && self.hint().contains("backup save") {
            self.steps.push("backup save");
            self.machine
                .operate(&format!("backup save {}", backup.display()))?;
        } else if log.contains(CANNOT_SAVE) {
            return Err(format!(
                "the state cannot leave the machine: {}",
                self.hint()
            ));
        }
        self.machine.node.kill();
        if backup.exists() {
            self.steps.push("restore");
            self.machine.set_disk(Disk::Normal, 0);
            let dir = &self.machine.node.data_dir;
            delete(dir);
            let restore = format!(
                "backup restore --from {} --data-dir {}",
                backup.display(),
                dir.display()
            );
            self.machine.operate(&restore)?;
        }
        Ok(())
    }

    /// Starts the node on the faulty disk, and follows its hints until it serves.
    fn restart(&mut self) -> Result<(), String> {
        if !self.steps.contains(&"restore") {
            self.machine
                .set_disk(self.cell.disk, self.cell.number % OPENS_MAX);
        }
        // No cell needs more than one remedy for the disk, and two for the file.
        for _ in 0..4 {
            self.machine.start();
            let machine = &self.machine;
            let is_ready = until_or(TIMEOUT, || {
                let log = machine.node.log_text();
                let waits = [
                    "snapshot is postponed",
                    "waits for a file descriptor",
                    "cluster bootstrap",
                ];
                let has_hint =
                    !machine.node.is_running() || waits.iter().any(|text| log.contains(text));
                (has_hint || machine.is_ready()).then_some(!has_hint)
            });
            match is_ready {
                None => {
                    return Err(format!(
                        "the start hangs: {}",
                        last_line(&machine.node.log_text())
                    ));
                }
                Some(true) => return self.check_locks(),
                Some(false) => {}
            }
            let followed = self.follow_hint();
            if followed.is_err() && self.cell.leaves_no_copy() {
                self.steps.push("no copy is left, and the node refuses");
                return Ok(());
            }
            followed?;
        }
        Err(format!(
            "the hints lead nowhere: {}: {}",
            self.steps.join(", "),
            self.hint()
        ))
    }

    fn follow_hint(&mut self) -> Result<(), String> {
        let hint = self.hint();
        let dir = self.machine.node.data_dir.clone();
        let says = |texts: &[&str]| texts.iter().any(|text| hint.contains(text));
        let is_about_disk = says(&["fix the error above"])
            || says(match self.machine.disk {
                Disk::Normal => &[],
                Disk::Full => &["free some space"],
                Disk::OverQuota => &["quota"],
                Disk::ReadOnly => &["mounted"],
                Disk::FewDescriptors => &["open files"],
            });
        self.machine.node.kill();
        if is_about_disk && self.machine.disk != Disk::Normal {
            self.steps.push("repair the disk");
            self.machine.set_disk(Disk::Normal, 0);
            return Ok(());
        }
        // sled panics on some damage, and the next start then discards the checkpoint.
        if says(&["replaces a damaged checkpoint"]) {
            self.steps.push("start again");
            return Ok(());
        }
        if self.cell.loses_data() && says(&["delete only this file"]) {
            self.steps.push("delete the file");
            delete(&self.cell.path(&dir));
            return Ok(());
        }
        if self.cell.loses_data() && says(&["`evermind cluster recover"]) {
            let (step, flag) = if says(&["--without-log"]) {
                ("recover --without-log", "--without-log")
            } else {
                ("recover", "")
            };
            self.steps.push(step);
            self.machine.set_disk(Disk::Normal, 0);
            return self.machine.operate(&format!(
                "cluster recover --accept-data-loss {flag} --data-dir {}",
                dir.display()
            ));
        }
        let log = self.machine.node.log_text();
        let error = log.lines().rfind(|line| line.starts_with("error"));
        Err(format!(
            "no hint recovers the state: {}: {hint}",
            error.unwrap_or(last_line(&log))
        ))
    }

    /// Returns the last hint of the node.
    fn hint(&self) -> String {
        let log = self.machine.node.log_text();
        let rest = log.rsplit_once("hint: ").map_or("", |(_, rest)| rest);
        rest.lines().next().unwrap_or_default().to_owned()
    }

    /// Returns `true` if the node grants the lock `key`.
    fn take(&mut self, key: &'static str) -> bool {
        let client = &self.machine.client;
        let request = client.request("/lock/acquire", &json!({ "key": key, "lease": LEASE_MS }));
        let grant = client
            .try_send(&request)
            .ok()
            .filter(|answer| answer.status == 200);
        grant
            .inspect(|grant| self.locks.push((key, grant.token())))
            .is_some()
    }

    fn check_locks(&mut self) -> Result<(), String> {
        for (key, token) in &self.locks {
            let lock = self.machine.client.get(&format!("/v1/locks/{key}"));
            if lock.status != 200 || lock.token() != *token {
                return Err(format!(
                    "the lock {key} is lost after [{}]: {lock}",
                    self.steps.join(", ")
                ));
            }
        }
        self.steps.push("serves");
        Ok(())
    }
}

/// Adds a file that a node writes only if it has a trust rule.
fn add_issuer_keys(dir: &Path) {
    fs::create_dir_all(dir.join("issuers")).unwrap();
    let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let keys = json!({ "fetched_s": now_s, "keys": [] });
    fs::write(dir.join("issuers/0.json"), keys.to_string()).unwrap();
}

fn delete(path: &Path) {
    if path.is_dir() {
        fs::remove_dir_all(path).unwrap();
    } else if path.exists() {
        fs::remove_file(path).unwrap();
    }
}

fn open(path: &Path) -> File {
    File::options().write(true).open(path).unwrap()
}

fn last_line(log: &str) -> &str {
    log.lines().last().unwrap_or_default()
}
