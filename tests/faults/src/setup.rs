//! The environment of a row's nodes.

use std::ffi::OsString;
use std::path::Path;

/// Directories of the preloaded libraries; Debian's depend on the architecture.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu",
    "/usr/lib/aarch64-linux-gnu",
    "/usr/lib",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clocks {
    /// Every clock has the machine's time.
    True,
    /// Each node's wall clock follows a file (libfaketime). The monotonic clock is right.
    Wall,
    /// Each node's clocks run at its rate in [`RATES`] for the life of the process: libfaketime
    /// makes clocks jump if a rate changes.
    Rates,
}

/// The rate of each node's clocks under [`Clocks::Rates`].
pub(crate) const RATES: [(u64, &str); 3] = [(1, "1.1"), (2, "0.9"), (3, "1.0")];

/// The row's expectation, in addition to the checks of every row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expect {
    /// Operations may fail with an error.
    NoViolation,
    /// No operation fails whose client follows the contract.
    NoFailure,
    /// There is no fault, so no operation is retried either.
    NoRetry,
    /// The negative control: an acknowledged operation is lost, and the checks find it.
    Loss,
}

#[derive(Debug, Clone, Copy)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "they are independent settings"
)]
pub(crate) struct Setup {
    pub(crate) voters: u64,
    /// Clients and peers use TLS.
    pub(crate) tls: bool,
    pub(crate) clients: u64,
    /// Duration of the faults.
    pub(crate) seconds: u64,
    /// Duration of the faults under `--ci`; `None` skips the row.
    pub(crate) ci_seconds: Option<u64>,
    /// Each node has its own network namespace, and links that can fail.
    pub(crate) network: bool,
    /// nftables drops packets in these namespaces.
    pub(crate) firewall: bool,
    /// The nodes address each other by host name, through a DNS server that can fail.
    pub(crate) dns: bool,
    /// Each node's data is on its own file system of this size.
    pub(crate) image_mib: Option<u64>,
    pub(crate) log_bytes_kept: Option<u64>,
    pub(crate) clocks: Clocks,
    /// `fsync` and related calls do nothing (libeatmydata).
    pub(crate) fsync_off: bool,
    /// `strace` changes system calls of the nodes.
    pub(crate) traced: bool,
    pub(crate) expect: Expect,
    /// The largest deviation of the nodes' clock rates, in thousandths.
    pub(crate) rate_per_mille: u64,
    /// Panics that are expected: texts that their messages contain.
    pub(crate) panics: &'static [&'static str],
}

impl Setup {
    /// Three nodes on loopback, with TLS.
    pub(crate) const DEFAULT: Self = Self {
        voters: 3,
        tls: true,
        clients: 16,
        seconds: 20,
        ci_seconds: None,
        network: false,
        firewall: false,
        dns: false,
        image_mib: None,
        log_bytes_kept: None,
        clocks: Clocks::True,
        fsync_off: false,
        traced: false,
        expect: Expect::NoViolation,
        rate_per_mille: 0,
        panics: &[],
    };

    /// Environment variables of each node; `{node}` is replaced by its id.
    pub(crate) fn variables(&self, dir: &Path) -> Vec<(String, OsString)> {
        let mut variables = Vec::new();
        let mut set = |name: &str, value: OsString| variables.push((name.to_owned(), value));
        if self.fsync_off {
            set("LD_PRELOAD", library("libeatmydata.so", "eatmydata"));
        }
        if self.clocks != Clocks::True {
            set(
                "LD_PRELOAD",
                library("faketime/libfaketimeMT.so.1", "libfaketime"),
            );
            set(
                "FAKETIME_TIMESTAMP_FILE",
                dir.join("clock-{node}").into_os_string(),
            );
        }
        if self.clocks == Clocks::Wall {
            // Reads the file on each use of a clock, so that a jump takes effect at once.
            set("FAKETIME_NO_CACHE", "1".into());
            set("FAKETIME_DONT_FAKE_MONOTONIC", "1".into());
            set("DONT_FAKE_MONOTONIC", "1".into());
        }
        variables
    }
}

fn library(name: &str, package: &str) -> OsString {
    let found = LIBRARIES
        .iter()
        .map(|dir| Path::new(dir).join(name))
        .find(|path| path.exists());
    found
        .unwrap_or_else(|| panic!("no {name}; to install it: apt-get install {package}"))
        .into_os_string()
}
