//! A run of ps(1), which may be slow or hang.

use std::io::{self, PipeReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use evermind_client::Moment;

use crate::cli::pipe::read_to_end;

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
        let until = Moment::now().plus(timeout);
        read_to_end(&self.reader, &mut self.output, usize::MAX, until)?;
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
