//! Runs Lua scripts in a transaction. A script is a client's code on a node that all licences
//! share, so its resources are limited (ADR 23).
//!
//! Licences share no interpreter, and calls share no state. Scripts run on threads of their own.

mod budget;
mod concat;
mod convert;
mod interpreter;
mod pool;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use evermind_api::Intent;

pub use self::pool::ScriptPool;
pub(crate) use self::pool::{SCRIPT_TIMEOUT, Wait};

/// The SHA-1 of a script's source.
pub(crate) type Sha1 = [u8; 20];

/// Parses a SHA-1 in hex of any case.
pub(crate) fn parse_sha1(word: &[u8]) -> Option<Sha1> {
    HEXLOWER_PERMISSIVE.decode(word).ok()?.try_into().ok()
}

pub(crate) fn sha1_of(source: &[u8]) -> Sha1 {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, source);
    hash.as_ref().try_into().expect("a SHA-1 has 20 bytes")
}

/// The source of a script, with its SHA-1.
#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) sha1: Sha1,
    pub(crate) source: Arc<[u8]>,
}

impl Script {
    /// Returns the SHA-1 in hex.
    pub(crate) fn name(&self) -> String {
        HEXLOWER.encode(&self.sha1)
    }

    /// Guesses the purpose of a call that changes nothing, such as the release of a lost lock.
    pub(crate) fn intent(&self) -> Intent {
        let mut intent = Intent::Read;
        for piece in self.source.split(|byte| matches!(byte, b'"' | b'\'')) {
            let is_any =
                |names: &[&[u8]]| names.iter().any(|name| piece.eq_ignore_ascii_case(name));
            if is_any(&[b"del", b"unlink"]) {
                return Intent::Release;
            }
            if is_any(&[b"pexpire", b"expire", b"set"]) {
                intent = Intent::Extend;
            }
        }
        intent
    }
}
