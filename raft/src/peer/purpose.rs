//! The kinds of peer connection.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The kind of traffic that a peer connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// Log entries, pipelined.
    Append,
    /// Heartbeats, votes, leader transfer, read index.
    Control,
    /// The transfer of one snapshot, after which the connection is closed.
    Snapshot,
    /// Client commands that a node forwards to the leader.
    Forward,
    /// One bootstrap or join request.
    Enrol,
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Purpose::Append => "append",
            Purpose::Control => "control",
            Purpose::Snapshot => "snapshot",
            Purpose::Forward => "forward",
            Purpose::Enrol => "enrol",
        })
    }
}
