//! The controlling terminal. A job with a process group of its own can read the terminal only while
//! that group is in the foreground.

use std::fs::File;
use std::io::{self, IsTerminal as _};

use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};

pub(super) struct Terminal(File);

impl Terminal {
    /// Returns `None` if this process has no controlling terminal.
    pub(super) fn open() -> Option<Self> {
        File::open("/dev/tty").ok().map(Self)
    }

    /// Returns `true` if this process is in the foreground, and not part of a pipeline.
    pub(super) fn is_interactive(&self) -> bool {
        io::stdin().is_terminal() && io::stdout().is_terminal() && self.belongs_to(getpgrp())
    }

    /// Moves the group `to` into the foreground if the group `from` is there, and returns `true`
    /// if it did. SIGTTOU must be blocked or ignored.
    pub(super) fn pass(&self, from: Pid, to: Pid) -> bool {
        self.belongs_to(from) && tcsetpgrp(&self.0, to).is_ok()
    }

    fn belongs_to(&self, group: Pid) -> bool {
        tcgetpgrp(&self.0) == Ok(group)
    }
}
