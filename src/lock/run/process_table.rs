//! The processes of the machine, read from /proc or from ps(1).

use std::fs;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use evermind_client::Moment;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;

use super::platform::Platform;
use super::processes::Process;

/// Maximum time to wait for ps(1).
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time to wait for it before a job is terminated. A process that this list misses escapes.
pub(super) const LAST_READ_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProcessStat {
    pub(super) process: Process,
    pub(super) parent: Pid,
    pub(super) group: Pid,
    pub(super) is_stopped: bool,
    /// True for a zombie, unless only its main thread has exited.
    pub(super) has_exited: bool,
}

impl ProcessStat {
    pub(super) fn pid(&self) -> Pid {
        Pid::from_raw(self.process.pid)
    }

    fn of(pid: i32) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The kernel truncates a name even within a character.
        Self::parse_proc(&String::from_utf8_lossy(&stat))
    }

    /// Parses `/proc/PID/stat`; see proc(5). The process name may itself contain parentheses.
    fn parse_proc(stat: &str) -> Option<Self> {
        let (pid, rest) = stat.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let mut fields = rest.split(' ');
        let (state, parent, group) = (fields.next()?, fields.next()?, fields.next()?);
        let threads: u32 = fields.nth(14)?.parse().ok()?;
        Some(Self {
            process: Process {
                pid: pid.parse().ok()?,
                name: name.to_owned(),
            },
            parent: Pid::from_raw(parent.parse().ok()?),
            group: Pid::from_raw(group.parse().ok()?),
            is_stopped: state == "T",
            has_exited: matches!(state, "Z" | "X") && threads <= 1,
        })
    }

    fn parse_ps(line: &str) -> Option<Self> {
        let mut fields = line.split_whitespace();
        let mut number = || fields.next()?.parse().ok();
        let (pid, parent, group) = (number()?, number()?, number()?);
        let state = fields.next()?;
        let name = fields.collect::<Vec<_>>().join(" ");
        Some(Self {
            process: Process { pid, name },
            parent: Pid::from_raw(parent),
            group: Pid::from_raw(group),
            is_stopped: state.starts_with('T'),
            has_exited: state.starts_with('Z') && !state.contains('l'),
        })
    }
}

/// Returns all processes, or none if they cannot be read within `timeout`.
pub(super) fn read(platform: Platform, timeout: Duration) -> Vec<ProcessStat> {
    if platform == Platform::Posix {
        return ps(&["-A"], timeout).unwrap_or_default();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| ProcessStat::of(entry.file_name().to_str()?.parse().ok()?))
        .collect()
}

/// Returns `None` if the state of the process cannot be read within `timeout`.
pub(super) fn is_stopped(platform: Platform, pid: Pid, timeout: Duration) -> Option<bool> {
    let stat = match platform {
        Platform::Linux => ProcessStat::of(pid.as_raw()),
        Platform::Posix => ps(&["-p", &pid.to_string()], timeout).ok()?.pop(),
    };
    Some(stat.is_some_and(|stat| stat.is_stopped))
}

fn ps(selection: &[&str], timeout: Duration) -> io::Result<Vec<ProcessStat>> {
    let until = Moment::now().plus(timeout);
    let (reader, writer) = io::pipe()?;
    let columns = ["pid=", "ppid=", "pgid=", "stat=", "ucomm="];
    let mut child = Command::new("/bin/ps")
        .args(selection)
        .args(columns.into_iter().flat_map(|column| ["-o", column]))
        .env_clear()
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(writer)
        .stderr(Stdio::null())
        .spawn()?;
    // A `ps` that hangs is not waited for: it may hang in the kernel.
    let output = read_to_end(reader, until).inspect_err(|_| drop(child.kill()))?;
    child.wait()?;
    let output = String::from_utf8_lossy(&output);
    Ok(output.lines().filter_map(ProcessStat::parse_ps).collect())
}

fn read_to_end(mut reader: io::PipeReader, until: Moment) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    let mut bytes = [0; 4096];
    loop {
        let timeout = PollTimeout::try_from(until.left()).unwrap_or(PollTimeout::ZERO);
        match poll(
            &mut [PollFd::new(reader.as_fd(), PollFlags::POLLIN)],
            timeout,
        ) {
            Ok(0) => return Err(io::ErrorKind::TimedOut.into()),
            Ok(_) => match reader.read(&mut bytes)? {
                0 => return Ok(output),
                count => output.extend_from_slice(&bytes[..count]),
            },
            Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    fn from_proc(state: char, threads: u32) -> ProcessStat {
        let line = format!("12 (a) (b) c) {state} 3 4 {}{threads} 0", "0 ".repeat(14));
        ProcessStat::parse_proc(&line).unwrap()
    }

    #[test]
    fn a_name_with_parentheses_is_parsed() {
        let found = from_proc('T', 1);
        assert_eq!(found.process.to_string(), "12 (a) (b) c)");
        assert_eq!((found.parent.as_raw(), found.group.as_raw()), (3, 4));
        assert!(found.is_stopped);
        assert_eq!(
            ProcessStat::parse_ps("  12  3  4 T+  a) (b) c "),
            Some(found)
        );
        assert_eq!(ProcessStat::parse_proc("12 (a"), None);
    }

    #[test]
    fn a_process_runs_until_its_last_thread_has_exited() {
        assert!(from_proc('Z', 1).has_exited);
        assert!(!from_proc('Z', 2).has_exited);
    }

    #[test]
    fn a_silent_writer_is_not_waited_for() {
        let (reader, _writer) = io::pipe().unwrap();
        assert!(read_to_end(reader, Moment::now()).is_err());
    }
}
