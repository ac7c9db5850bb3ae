//! The descendants of a process, read from /proc.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

const LISTED_MAX: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::lock) struct Process {
    pub(super) pid: i32,
    pub(super) name: String,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.pid, self.name.escape_debug())
    }
}

/// Formats up to `LISTED_MAX` processes, followed by the count of the rest.
pub(super) fn list(processes: &[Process]) -> String {
    let named: Vec<String> = processes
        .iter()
        .take(LISTED_MAX)
        .map(ToString::to_string)
        .collect();
    let more = processes.len().saturating_sub(LISTED_MAX);
    let more = if more > 0 {
        format!(" and {more} more")
    } else {
        String::new()
    };
    named.join(", ") + &more
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProcessStat {
    pub(super) process: Process,
    pub(super) state: char,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
}

impl ProcessStat {
    /// Reads the state of a process, including a zombie. Returns `None` if it does not exist.
    pub(super) fn of(pid: i32) -> Option<Self> {
        Self::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    /// Parses `/proc/PID/stat`; see proc(5). The process name may itself contain parentheses.
    fn parse(stat: &str) -> Option<Self> {
        let (pid, rest) = stat.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let mut fields = rest.split(' ');
        let state = fields.next()?.chars().next()?;
        let mut number = || fields.next()?.parse().ok();
        Some(Self {
            process: Process {
                pid: pid.parse().ok()?,
                name: name.to_owned(),
            },
            state,
            parent: number()?,
            group: number()?,
            session: number()?,
        })
    }

    pub(super) fn pid(&self) -> Pid {
        Pid::from_raw(self.process.pid)
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }

    /// Sends a signal. Returns false if this is not permitted, as for a process started by `sudo`.
    pub(super) fn signal(&self, signal: Signal) -> bool {
        kill(self.pid(), signal) != Err(Errno::EPERM)
    }
}

/// Returns the live descendants of `top`, including reparented orphans if `top` is a subreaper.
pub(super) fn descendants(top: Pid) -> Vec<ProcessStat> {
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut children: BTreeMap<i32, Vec<ProcessStat>> = BTreeMap::new();
    for pid in pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        if let Some(found) = ProcessStat::of(pid) {
            children.entry(found.parent).or_default().push(found);
        }
    }
    let mut found = Vec::new();
    let mut parents = vec![top.as_raw()];
    while let Some(parent) = parents.pop() {
        for child in children.remove(&parent).unwrap_or_default() {
            parents.push(child.process.pid);
            if !child.has_ended() {
                found.push(child);
            }
        }
    }
    found
}

/// Returns `true` if the process group is orphaned: no shell could resume it, so the kernel does
/// not stop it on Ctrl-Z. See setpgid(2).
pub(super) fn is_orphaned(pid: Pid) -> bool {
    let Some(own) = ProcessStat::of(pid.as_raw()) else {
        return true;
    };
    let mut parent = ProcessStat::of(own.parent);
    while let Some(next) = parent {
        if next.session != own.session {
            return true;
        }
        if next.group != own.group {
            return false;
        }
        parent = ProcessStat::of(next.parent);
    }
    true
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_parentheses_is_parsed() {
        let found = ProcessStat::parse("12 (a) (b) c) S 3 4 5 6 7").unwrap();
        assert_eq!(found.process.to_string(), "12 (a) (b) c)");
        assert_eq!(
            (found.state, found.parent, found.group, found.session),
            ('S', 3, 4, 5)
        );
        assert_eq!(ProcessStat::parse("12 (a"), None);
    }

    #[test]
    fn grandchildren_are_found() {
        let mut child = std::process::Command::new("sh")
            .args(["-c", "sleep 600 & wait"])
            .spawn()
            .unwrap();
        let pid = Pid::from_raw(child.id().cast_signed());
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
        let grandchild = loop {
            if let [found] = descendants(pid).as_slice()
                && found.process.name == "sleep"
            {
                break found.clone();
            }
            assert!(std::time::Instant::now() < deadline, "no grandchild");
            std::thread::yield_now();
        };
        let is_it = |found: &ProcessStat| found.process == grandchild.process;
        assert!(descendants(Pid::this()).iter().any(is_it));
        assert!(grandchild.signal(Signal::SIGKILL));
        child.wait().unwrap();
        assert_eq!(descendants(pid), []);
    }

    #[test]
    fn a_long_list_is_shortened() {
        let process = |pid| Process {
            pid,
            name: "a".to_owned(),
        };
        let many: Vec<_> = (1..=7).map(process).collect();
        assert_eq!(list(&many), "1 (a), 2 (a), 3 (a), 4 (a), 5 (a) and 2 more");
        assert_eq!(list(&many[..1]), "1 (a)");
    }
}
