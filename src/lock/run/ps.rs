//! A run of ps(1), which may be slow or hang.

use std::io::{self, PipeReader, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use evermind_client::Moment;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Dropping it kills the process. It is then not waited for, because it may hang in the kernel.
pub(super) struct Ps {
    child: Child,
    reader: PipeReader,
    output: Vec<u8>,
}

impl Ps {
    pub(super) fn start(selection: &[&str]) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let columns = ["pid=", "ppid=", "pgid=", "stat=", "ucomm="];
        let child = Command::new("/bin/ps")
            .args(selection)
            .args(columns.into_iter().flat_map(|column| ["-o", column]))
            .env_clear()
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(writer)
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self {
            child,
            reader,
            output: Vec::new(),
        })
    }

    /// Waits for the whole output. After the error `TimedOut`, another call resumes the wait.
    pub(super) fn output(&mut self, timeout: Duration) -> io::Result<String> {
        read_to_end(&self.reader, &mut self.output, Moment::now().plus(timeout))?;
        let _ = self.child.wait();
        Ok(String::from_utf8_lossy(&self.output).into_owned())
    }
}

impl Drop for Ps {
    fn drop(&mut self) {
        // The id of a process that has been reaped can be reused.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = self.child.kill();
        }
    }
}

fn read_to_end(mut reader: &PipeReader, output: &mut Vec<u8>, until: Moment) -> io::Result<()> {
    let mut bytes = [0; 4096];
    loop {
        let timeout = PollTimeout::try_from(until.left()).unwrap_or(PollTimeout::ZERO);
        match poll(
            &mut [PollFd::new(reader.as_fd(), PollFlags::POLLIN)],
            timeout,
        ) {
            Ok(0) => return Err(io::ErrorKind::TimedOut.into()),
            Ok(_) => match reader.read(&mut bytes)? {
                0 => return Ok(()),
                count => output.extend_from_slice(&bytes[..count]),
            },
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_silent_writer_is_not_waited_for() {
        let (reader, _writer) = io::pipe().unwrap();
        assert!(read_to_end(&reader, &mut Vec::new(), Moment::now()).is_err());
    }
}
