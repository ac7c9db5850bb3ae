//! Runs a full-screen command on a pseudo-terminal, and reads the screen.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Child, Command, ExitStatus};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use nix::pty::{Winsize, openpty};

use super::until::until_or;

/// A command that runs on its own pseudo-terminal. Dropping it kills the command.
pub struct Screen {
    child: Child,
    terminal: File,
    shown: Arc<Mutex<vt100::Parser>>,
}

impl Screen {
    #[track_caller]
    pub fn start(program: &Command, width: u16, height: u16) -> Self {
        let size = Winsize {
            ws_row: height,
            ws_col: width,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let pty = openpty(Some(&size), None).expect("a pseudo-terminal");
        let (terminal, other_end) = (File::from(pty.master), File::from(pty.slave));
        // Without a new session, the command would read the size of the test runner's terminal.
        let mut command = Command::new("setsid");
        command
            .args(["--wait", "--ctty"])
            .arg(program.get_program());
        command
            .args(program.get_args())
            .env("TERM", "xterm-256color");
        for (name, value) in program.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let copy = || other_end.try_clone().expect("a descriptor");
        command.stdin(copy()).stdout(copy()).stderr(copy());
        let child = command.spawn().expect("setsid is installed");
        let rows = height.try_into().expect("a screen has rows");
        let columns = width.try_into().expect("a screen has columns");
        let shown = Arc::new(Mutex::new(vt100::Parser::new(rows, columns, 0)));
        let (mut reader, parser) = (
            terminal.try_clone().expect("a descriptor"),
            Arc::clone(&shown),
        );
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = reader.read(&mut bytes) {
                parser.lock().unwrap().process(&bytes[..count]);
            }
        });
        Self {
            child,
            terminal,
            shown,
        }
    }

    pub fn text(&self) -> String {
        self.shown.lock().unwrap().screen().contents()
    }

    /// Waits until this text is on the screen.
    #[track_caller]
    pub fn see(&self, text: &str, within: Duration) {
        let seen = until_or(within, || self.text().contains(text).then_some(()));
        assert!(
            seen.is_some(),
            "no {text:?} within {within:?}:\n{}",
            self.text()
        );
    }

    /// Types `keys`.
    pub fn press(&self, keys: &str) {
        (&self.terminal)
            .write_all(keys.as_bytes())
            .expect("an open terminal");
    }

    /// Types `keys`, and waits for the command to exit. Returns `None` after the timeout.
    pub fn end(mut self, keys: &str, within: Duration) -> Option<ExitStatus> {
        self.press(keys);
        until_or(within, || self.child.try_wait().expect("its own child"))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
