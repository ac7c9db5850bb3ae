//! Divides the open file limit among clients, peers and the node itself.

use std::ops::RangeInclusive;

use evermind_api::{CLOSING_CONNECTIONS_MAX, HEALTH_CONNECTIONS_MAX, Limits};
use evermind_process::exit::Failure;

/// File descriptors reserved for peer connections.
const PEERS: usize = 256 + 32;

/// File descriptors reserved for the log, the state, snapshots, listeners and the runtime.
const OWN: usize = 128;

/// File descriptors that are unavailable to client connections.
const RESERVED: usize = PEERS + OWN + HEALTH_CONNECTIONS_MAX + CLOSING_CONNECTIONS_MAX;

/// The range of `--max-connections`.
pub(crate) const CONNECTIONS: RangeInclusive<usize> = 128..=1_000_000;

/// The open file limit counts as low if it allows fewer connections than this.
const CONNECTIONS_ADVISED: usize = 10_000;

/// Returns the limit on client connections: `configured` or else 50,000, but no more than
/// `open_files_max` descriptors allow. If they allow fewer than `configured` or else 10,000, also
/// returns the open file limit that would allow that many. Fails if they allow fewer than 128.
pub fn connections_max(
    open_files_max: u64,
    configured: Option<usize>,
) -> Result<(usize, Option<usize>), Failure> {
    let open_files = usize::try_from(open_files_max).unwrap_or(usize::MAX);
    let least = RESERVED + CONNECTIONS.start();
    let advised = RESERVED + configured.unwrap_or(CONNECTIONS_ADVISED);
    if open_files < least {
        return Err(Failure::new(format!(
            "the open file limit is {open_files}, but a node needs at least {least}"
        ))
        .hint(format!(
            "raise the limit, for example with `ulimit -n {advised}` or systemd's LimitNOFILE=; a node needs one file per connection plus {RESERVED}"
        )));
    }
    let requested = configured.unwrap_or(Limits::default().connections_max);
    let is_low = open_files < advised;
    Ok((
        requested.min(open_files - RESERVED),
        is_low.then_some(advised),
    ))
}

#[cfg(test)]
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
        let requested = Limits::default().connections_max;
        assert_eq!(
            connections_max(value("LimitNOFILE="), None).unwrap(),
            (requested, None)
        );
        assert!(value("TimeoutStopSec=") > shutdown::TIMEOUT.as_secs() + 1);
    }

    #[test]
    fn connections_never_use_the_reserved_files() {
        assert_eq!(connections_max(1 << 20, None).unwrap(), (50_000, None));
        assert_eq!(connections_max(20_512, None).unwrap(), (20_000, None));
        assert_eq!(connections_max(1024, None).unwrap(), (512, Some(10_512)));
        let failure = connections_max(600, None).unwrap_err();
        assert!(failure.hint.unwrap().contains("ulimit -n"));
    }

    #[test]
    fn a_configured_limit_is_reduced_to_its_files() {
        assert_eq!(connections_max(1024, Some(500)).unwrap(), (500, None));
        assert_eq!(connections_max(1 << 20, Some(90_000)).unwrap().0, 90_000);
        assert_eq!(connections_max(1024, Some(513)).unwrap(), (512, Some(1025)));
    }
}
