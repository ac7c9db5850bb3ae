//! The tools that checks need, and how to install them.

use crate::process;
use crate::site;
use crate::workspace::Workspace;

/// A tool that a check needs.
pub(crate) struct Need {
    /// The name of the executable.
    pub(crate) program: &'static str,
    /// The command that installs it.
    pub(crate) install: &'static str,
    /// A shell command that fails if the installed tool is too old or incomplete.
    probe: Option<&'static str>,
}

impl Need {
    const fn new(program: &'static str, install: &'static str) -> Self {
        Self {
            program,
            install,
            probe: None,
        }
    }

    const fn with_probe(mut self, probe: &'static str) -> Self {
        self.probe = Some(probe);
        self
    }

    /// Returns `true` if the tool is installed and usable.
    pub(crate) fn is_met(&self, workspace: &Workspace) -> bool {
        let passes = |probe| process::output(workspace.program("sh", &["-c", probe])).is_ok();
        workspace.has(self.program) && self.probe.is_none_or(passes)
    }
}

pub(crate) const CARGO_DENY: Need =
    Need::new("cargo-deny", "cargo install --locked cargo-deny@0.19.0");
pub(crate) const CHROMIUM: Need = Need::new("chromium", "apt-get install chromium");
pub(crate) const CLIPPY: Need = Need::new("cargo-clippy", "rustup component add clippy");
pub(crate) const CURL: Need = Need::new("curl", "apt-get install curl");
pub(crate) const DOCKER_COMPOSE: Need =
    Need::new("docker-compose", "apt-get install docker-compose");
pub(crate) const GIT: Need = Need::new("git", "apt-get install git");
/// From 1.21 on, Go downloads the toolchain that a module requires.
pub(crate) const GO: Need =
    Need::new("go", "https://go.dev/doc/install (1.21 or newer)").with_probe("go list slices");
pub(crate) const JDK: Need = Need::new(
    "javac",
    "apt-get install default-jdk-headless (17 or newer)",
)
.with_probe("javac --release 17 --version");
pub(crate) const JQ: Need = Need::new("jq", "apt-get install jq");
pub(crate) const LYCHEE: Need = Need::new("lychee", "cargo install --locked lychee@0.23.0");
pub(crate) const MAVEN: Need = Need::new("mvn", "apt-get install maven");
pub(crate) const MDBOOK: Need = Need::new("mdbook", site::INSTALL);
pub(crate) const NODE: Need = Need::new("node", "apt-get install nodejs (20.19 or newer)");
pub(crate) const NPM: Need = Need::new("npm", "apt-get install npm");
pub(crate) const PROMETHEUS: Need = Need::new("prometheus", "apt-get install prometheus");
pub(crate) const PROMTOOL: Need = Need::new("promtool", "apt-get install prometheus");
/// The database server itself is not in the path. This command is, and is installed with the
/// server.
pub(crate) const POSTGRESQL: Need = Need::new("pg_createcluster", "apt-get install postgresql");
/// Debian's `python3` cannot create a virtual environment by itself.
pub(crate) const PYTHON: Need =
    Need::new("python3", "apt-get install python3-venv (3.11 or newer)")
        .with_probe("python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))'");
/// Debian 12's rclone has no `serve s3`.
pub(crate) const RCLONE: Need = Need::new(
    "rclone",
    "micromamba install -c conda-forge rclone (1.65 or newer)",
);
pub(crate) const RUSTFMT: Need = Need::new("rustfmt", "rustup component add rustfmt");
pub(crate) const SHELLCHECK: Need = Need::new("shellcheck", "apt-get install shellcheck");
pub(crate) const SYSTEMD: Need = Need::new("systemd-analyze", "apt-get install systemd");
pub(crate) const TAR: Need = Need::new("tar", "apt-get install tar");
pub(crate) const TYPOS: Need = Need::new("typos", "pip install typos==1.53.0");
