//! Recognises the Lua scripts of lock libraries, and translates their calls. No script is run.
//!
//! `tokens` gives a script its canonical text. `libraries` finds the digest of that text among the
//! scripts of known libraries, and `handwritten` matches it against the usual forms of
//! compare-and-delete and compare-and-expire. Both return a [`Script`].

#[cfg(feature = "testing")]
pub(crate) mod fuzzing;
mod handwritten;
mod libraries;
mod replies;
mod script;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::{BTreeMap, VecDeque};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use data_encoding::HEXLOWER;
use evermind_lock::names::TenantId;
use parking_lot::RwLock;

pub(crate) use self::script::Script;
use crate::error::Error;
use crate::resp::is;

/// The most SHA-1s that a node remembers for one tenant, apart from the built-in ones. Clients
/// load a script again after `NOSCRIPT`.
const LOADED_MAX: usize = 64;

/// The longest source that is read. It bounds the work for an unknown script, and is more than
/// twice as long as any known one.
const SOURCE_BYTES_MAX: usize = 4 * 1024;

/// The advice for an unknown script that has all of these strings. The first match counts.
#[rustfmt::skip]
const HINTS: [(&[&str], &str); 7] = [
    (&["hexists"], "Redisson needs hashes and pub/sub; use Evermind's Java client"),
    (&["__write__"], SYMFONY),
    // Its first script tests whether `TIME` works.
    (&["time", "set", "1", "px"], SYMFONY),
    (&["zadd"], "a semaphore needs sorted sets; use the semaphores of an Evermind client"),
    (&["lpush"], "python-redis-lock needs lists; use redis-py's Lock or Evermind's Python client"),
    (&["publish"], "releases are not published; use a lock that polls, such as Spring's SPIN_LOCK"),
    (&[], "use one of the tested Redis lock libraries, or an Evermind client"),
];
const SYMFONY: &str = "Symfony Lock needs sorted sets; use Laravel's cache lock or the HTTP API";

/// A script that is not a known lock script.
pub(crate) struct UnknownScript {
    /// The SHA-1 of its source, in hex.
    pub(crate) sha1: String,
    /// The reply.
    pub(crate) error: Error,
}

/// The SHA-1s that one tenant has loaded, oldest first.
type Loaded = VecDeque<(String, &'static Script)>;

/// The scripts that one node can find by their SHA-1.
#[derive(Default)]
pub(crate) struct Scripts {
    loaded: RwLock<BTreeMap<TenantId, Loaded>>,
}

impl Scripts {
    /// Recognises `source`, and remembers it for `tenant`. Also returns its SHA-1, in hex.
    pub(crate) fn load(
        &self,
        tenant: &TenantId,
        source: &[u8],
    ) -> Result<(String, &'static Script), UnknownScript> {
        let sha1 = HEXLOWER.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, source).as_ref());
        if let Some(script) = self.find(tenant, sha1.as_bytes()) {
            return Ok((sha1, script));
        }
        let start = &source[..source.len().min(SOURCE_BYTES_MAX)];
        let is_short = start.len() == source.len();
        let Some(script) = is_short.then(|| recognise(source)).flatten() else {
            let error = Error::invalid(format!(
                "Evermind runs no Lua, and {sha1} is not a known lock script: {}",
                hint(start)
            ));
            return Err(UnknownScript { sha1, error });
        };
        let mut tenants = self.loaded.write();
        let loaded = tenants.entry(tenant.clone()).or_default();
        if loaded.len() == LOADED_MAX {
            loaded.pop_front();
        }
        loaded.push_back((sha1.clone(), script));
        Ok((sha1, script))
    }

    /// Returns the script with this SHA-1, in hex of any case.
    pub(crate) fn find(&self, tenant: &TenantId, sha1: &[u8]) -> Option<&'static Script> {
        libraries::with_sha1(sha1).or_else(|| {
            let tenants = self.loaded.read();
            let mut loaded = tenants.get(tenant)?.iter();
            loaded.find_map(|(known, script)| is(sha1, known).then_some(*script))
        })
    }
}

fn recognise(source: &[u8]) -> Option<&'static Script> {
    let text = tokens::canonical(source)?;
    let digest = HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref());
    // A new row of `libraries` needs this digest.
    tracing::debug!(digest, "read the tokens of a script");
    libraries::with_digest(&digest).or_else(|| handwritten::parse(&text))
}

fn hint(source: &[u8]) -> &'static str {
    let has = |string: &&str| {
        let mut pieces = source.split(|byte| matches!(byte, b'"' | b'\''));
        pieces.any(|piece| is(piece, string))
    };
    let found = HINTS.iter().find(|(strings, _)| strings.iter().all(has));
    found.expect("the last hint matches every script").1
}
