//! The clients in Python, Go and Java. Each has a script `tasks.sh` that runs the tools of its
//! language; `sdk/README.md` lists the tasks.

use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::process;
use crate::stages::need::{self, Need};
use crate::workspace::Workspace;

/// A port of the client to another language.
pub(crate) struct Port {
    /// The name of its directory in `sdk/`.
    pub(crate) name: &'static str,
    /// The toolchain of its language.
    pub(crate) needs: &'static [Need],
}

pub(crate) const PYTHON: Port = Port {
    name: "python",
    needs: &[need::PYTHON],
};
pub(crate) const GO: Port = Port {
    name: "go",
    needs: &[need::GO],
};
pub(crate) const JAVA: Port = Port {
    name: "java",
    needs: &[need::JDK, need::MAVEN],
};
pub(crate) const PORTS: [Port; 3] = [PYTHON, GO, JAVA];

impl Port {
    /// Returns `true` if the toolchain of the language is installed.
    pub(crate) fn is_usable(&self, workspace: &Workspace) -> bool {
        self.needs.iter().all(|need| need.is_met(workspace))
    }

    /// Returns the path of `tasks.sh`, from the root of a working tree.
    pub(crate) fn script(&self) -> String {
        format!("sdk/{}/tasks.sh", self.name)
    }

    /// Builds the conformance driver of the working tree at `root`, and returns its command.
    pub(crate) fn driver(&self, root: &Path) -> Result<Vec<OsString>> {
        let mut build = Command::new(root.join(self.script()));
        build.arg("driver").stdin(Stdio::null());
        let words: Vec<OsString> = process::output(build)?.lines().map(Into::into).collect();
        ensure!(!words.is_empty(), "{} printed no driver", self.script());
        Ok(words)
    }
}
