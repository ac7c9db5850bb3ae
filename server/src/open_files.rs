//! Divides the open file limit among clients, peers and the node itself.

use evermind_api::{CLOSING_CONNECTIONS_MAX, HEALTH_CONNECTIONS_MAX, Limits};
use evermind_process::exit::Failure;

/// File descriptors reserved for peer connections.
const PEERS: usize = 256 + 32;

/// File descriptors reserved for the log, the state, snapshots, listeners and the runtime.
const OWN: usize = 128;

/// File descriptors that are unavailable to client connections.
const RESERVED: usize = PEERS + OWN + HEALTH_CONNECTIONS_MAX + CLOSING_CONNECTIONS_MAX;

/// A node refuses to start if it could accept fewer connections than this.
const CONNECTIONS_MIN: usize = 128;

/// Returns the number of client connections (at most 10,000) that `open_files_max` descriptors
/// allow. If that is below 10,000, also returns the open file limit that would allow 10,000. Fails
/// if it is below 128.
pub fn connections_max(open_files_max: u64) -> Result<(usize, Option<usize>), Failure> {
    let open_files = usize::try_from(open_files_max).unwrap_or(usize::MAX);
    let wanted = Limits::default().connections_max;
    let left = open_files.saturating_sub(RESERVED).min(wanted);
    if left < CONNECTIONS_MIN {
        let least = RESERVED + CONNECTIONS_MIN;
        return Err(Failure::new(format!(
            "the open file limit is {open_files}, but a node needs at least {least}"
        ))
        .hint(format!(
            "raise the limit, for example with `ulimit -n {}` or systemd's LimitNOFILE=; a node needs one file per connection plus {RESERVED}",
            RESERVED + wanted
        )));
    }
    Ok((left, (left < wanted).then_some(RESERVED + wanted)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::shutdown;

    #[test]
    fn the_systemd_unit_allows_every_connection_and_the_shutdown() {
        let unit = include_str!("../../deploy/evermind.service");
        let value = |name: &str| {
            let line = unit.lines().find_map(|line| line.strip_prefix(name));
            let digits = line.unwrap().trim_end_matches('s');
            digits.parse::<u64>().unwrap()
        };
        let wanted = Limits::default().connections_max;
        assert_eq!(
            connections_max(value("LimitNOFILE=")).unwrap(),
            (wanted, None)
        );
        assert!(value("TimeoutStopSec=") > shutdown::TIMEOUT.as_secs() + 1);
    }

    #[test]
    fn connections_never_use_the_reserved_files() {
        assert_eq!(connections_max(1 << 20).unwrap(), (10_000, None));
        assert_eq!(connections_max(1024).unwrap().0, 1024 - RESERVED);
        let failure = connections_max(600).unwrap_err();
        assert!(failure.hint.unwrap().contains("ulimit -n"));
    }
}
