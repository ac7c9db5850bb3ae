//! The time limits of connections.

use std::time::Duration;

/// Limits in time. The default is [`PeerConfig::LAN`].
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// To connect to one IP address and complete the handshake, for the connecting side. An attempt
    /// waits as long for a DNS look-up, which continues in the background.
    pub dial: Duration,
    /// To complete the handshake, for the accepting side.
    pub handshake: Duration,
    /// The pause after the first failed attempt to connect. It doubles up to `redial_max`.
    pub redial_min: Duration,
    /// The longest pause between two attempts.
    pub redial_max: Duration,
    /// A connection that owes a reply is given up when nothing has arrived for this long. The
    /// peer's transport answers pings by itself, so this measures the network and the process, not
    /// the disk.
    pub stall: Duration,
    /// How often an idle connection is pinged.
    pub keepalive: Duration,
    /// An accepted connection is closed when nothing has arrived for this long.
    pub idle: Duration,
    /// The same for connections with forwarded commands, and the longest time that a command may be
    /// underway. Longer than `keepalive`, by which a healthy peer is heard. The same in every profile: outcomes
    /// are kept for as long as a late copy can arrive.
    pub forward_idle: Duration,
    /// A connection is closed when a write makes no progress for this long.
    pub write: Duration,
    /// An append stream fails when a reply is due and none has come for this long. Longer than a
    /// stall of the follower's disk: after a failure the same entries would be sent again.
    pub append_idle: Duration,
    /// A snapshot fails when it makes no progress for this long.
    pub snapshot_idle: Duration,
    /// To answer a read index.
    pub read_index: Duration,
}

impl PeerConfig {
    /// For nodes with a round trip of a few milliseconds.
    pub const LAN: Self = Self {
        dial: Duration::from_secs(1),
        handshake: Duration::from_secs(3),
        redial_min: Duration::from_millis(20),
        redial_max: Duration::from_millis(500),
        stall: Duration::from_secs(1),
        keepalive: Duration::from_secs(5),
        idle: Duration::from_secs(30),
        forward_idle: Duration::from_secs(8),
        write: Duration::from_secs(10),
        append_idle: Duration::from_secs(5),
        snapshot_idle: Duration::from_mins(1),
        read_index: Duration::from_secs(1),
    };

    /// For nodes with a round trip of 60 to 150 ms.
    pub const WAN: Self = Self {
        dial: Duration::from_secs(3),
        handshake: Duration::from_secs(6),
        stall: Duration::from_secs(3),
        append_idle: Duration::from_secs(10),
        read_index: Duration::from_secs(3),
        ..Self::LAN
    };
}

impl Default for PeerConfig {
    fn default() -> Self {
        Self::LAN
    }
}
