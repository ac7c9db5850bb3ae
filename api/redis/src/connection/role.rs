//! Tells a holder's command from a poller's, without running it. Pure.
//!
//! A wrong guess changes only the lane in which the command waits. The rate limits and the quota
//! count what the command really does.

use evermind_api::Intent;
use evermind_lock::conditional::TargetState;

use crate::commands::Command;
use crate::data::Data;
use crate::resp::{integer, is};

/// The most keys of a script that are looked up. Redisson renews up to 100 locks in one script, and
/// may just have released the first.
const KEYS_CHECKED_MAX: usize = 4;

/// The presumed sender of a command on keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The command tries to acquire a lock.
    Poller,
    /// The command renews or releases a lock, or reads it, which many holders do first.
    Holder,
}

impl Role {
    /// Returns the role of the command `words`; `None` if it is invalid or uses no keys. `state_of`
    /// looks up a Redis key.
    pub(super) fn of(
        words: &[&[u8]],
        state_of: impl Fn(&[u8]) -> Option<TargetState>,
    ) -> Option<Self> {
        let (name, args) = words.split_first()?;
        let is_try = if is(name, "EVALSHA") || is(name, "EVAL") {
            // Every library passes the holder's token to the scripts that renew and release.
            let count = usize::try_from(integer(args.get(1)?).ok()?).ok()?;
            let (keys, args) = args[2..].split_at_checked(count)?;
            let is_own = |key: &&[u8]| match state_of(key) {
                Some(TargetState::Stored { value, .. }) => {
                    args.contains(&Data::decode(&value).holder())
                }
                _ => false,
            };
            !keys.iter().take(KEYS_CHECKED_MAX).any(is_own)
        } else if is(name, "SET") {
            args.get(2..)?.iter().any(|option| is(option, "NX"))
        } else if is(name, "WATCH") || is(name, "EXEC") {
            false
        } else {
            Command::find(name, args.len()).ok()?.intent == Intent::Acquire
        };
        Some(if is_try { Self::Poller } else { Self::Holder })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_recognised_by_its_command_or_its_token() {
        let state_of = |key: &[u8]| {
            let data = match key {
                b"string" => Data::String(b"me"),
                b"hash" => Data::Hash {
                    field: b"me",
                    value: b"1",
                },
                _ => return Some(TargetState::Free),
            };
            Some(TargetState::Stored {
                fencing_token: 1,
                value: data.encode(None).unwrap(),
                expires_at_ms: 900,
            })
        };
        for (line, expected) in [
            ("set string me px 900 nx", Some(Role::Poller)),
            ("SETNX free me", Some(Role::Poller)),
            ("EVALSHA sha 1 string you 900", Some(Role::Poller)),
            ("EVALSHA sha 1 hash 1 you", Some(Role::Poller)),
            ("EVAL source 1 free me", Some(Role::Poller)),
            ("EVAL source 0", Some(Role::Poller)),
            ("EVALSHA sha 1 string me 900", Some(Role::Holder)),
            ("EVAL source 2 free hash 900 me", Some(Role::Holder)),
            ("SET nx nx IFEQ me PX 900", Some(Role::Holder)),
            ("PEXPIRE string 900", Some(Role::Holder)),
            ("GET string", Some(Role::Holder)),
            ("EXEC", Some(Role::Holder)),
            ("PING", None),
            ("SET string", None),
            ("EVAL source", None),
            ("EVAL source 2 string", None),
        ] {
            let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
            assert_eq!(Role::of(&words, state_of), expected, "{line}");
        }
    }
}
