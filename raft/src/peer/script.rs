//! The form in which nodes exchange the Lua scripts of Redis clients.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde::{Deserialize, Serialize};

use super::limits::SCRIPT_BYTES_MAX;

/// A Lua script of a Redis client. It has no name, because the receiver computes the SHA-1 itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// The source text.
    pub source: Vec<u8>,
    /// True if a client sent the script with `SCRIPT LOAD`, and may never send it again.
    pub is_loaded: bool,
}

impl Script {
    /// Returns the SHA-1 of the source; `None` if the source is longer than 8 KiB.
    pub fn sha1(&self) -> Option<[u8; 20]> {
        if self.source.len() > SCRIPT_BYTES_MAX {
            return None;
        }
        let sha1 = digest(&SHA1_FOR_LEGACY_USE_ONLY, &self.source);
        sha1.as_ref().try_into().ok()
    }
}
