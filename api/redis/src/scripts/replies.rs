//! The replies of scripts, where no command has the same.

use evermind_lock::conditional::Compared;
use evermind_lock::limits::NO_EXPIRY;

use crate::commands::stored_value;
use crate::lock_command::{changed_count, remaining_ms};
use crate::resp::Reply;

/// Renders the number of keys that are equal.
pub(super) fn equal_count(compared: &Compared) -> Reply {
    Reply::Integer(compared.equal.into())
}

/// Renders 1 if the key is equal and has an expiry, and otherwise 0.
pub(super) fn one_if_expiring(compared: &Compared) -> Reply {
    Reply::Integer((compared.equal > 0 && compared.left_ms != NO_EXPIRY).into())
}

/// Renders 1 if the key was changed, and otherwise -1.
pub(super) fn one_or_minus_one(compared: &Compared) -> Reply {
    Reply::Integer(if compared.changed > 0 { 1 } else { -1 })
}

/// Renders Lua's `true` if the key was changed, and otherwise `false` or `nil`.
pub(super) fn one_or_null(compared: &Compared) -> Reply {
    if compared.changed > 0 {
        Reply::Integer(1)
    } else {
        Reply::Null
    }
}

/// Renders -1 for a free lock, and otherwise the number of keys that were changed.
pub(super) fn minus_one_if_absent(compared: &Compared) -> Reply {
    if compared.absent > 0 {
        Reply::Integer(-1)
    } else {
        changed_count(compared)
    }
}

pub(super) fn ok_if_all_equal(compared: &Compared) -> Reply {
    if_all_equal(compared, Reply::OK, Reply::Null)
}

pub(super) fn remaining_or_minus_three(compared: &Compared) -> Reply {
    if_all_equal(compared, remaining_ms(compared), Reply::Integer(-3))
}

pub(super) fn remaining_or_null(compared: &Compared) -> Reply {
    if_all_equal(compared, finite_ms(compared), Reply::Null)
}

pub(super) fn remaining_or_zero(compared: &Compared) -> Reply {
    if_all_equal(compared, finite_ms(compared), Reply::Integer(0))
}

/// Renders the replies of `GET` and `PTTL`.
pub(super) fn value_and_remaining(compared: &Compared) -> Reply {
    Reply::Array(vec![stored_value(compared), remaining_ms(compared)])
}

fn if_all_equal(compared: &Compared, reply: Reply, otherwise: Reply) -> Reply {
    if compared.absent + compared.different == 0 {
        reply
    } else {
        otherwise
    }
}

/// Renders the remaining time in ms, or 0 without an expiry.
fn finite_ms(compared: &Compared) -> Reply {
    // Only `NO_EXPIRY` is too large.
    Reply::Integer(i64::try_from(compared.left_ms).unwrap_or(0))
}
