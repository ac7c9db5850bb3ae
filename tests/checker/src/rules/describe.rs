//! Formats grants, requests, writes and times for violation messages.

use crate::history::freezes::FreezeCall;
use crate::history::grants::Grant;
use crate::history::redis::RedisCall;
use crate::history::{Moment, Record, Write};

/// Seconds since the history began, to the microsecond.
pub(crate) fn at(moment: Moment) -> String {
    let us = moment.0 / 1_000;
    format!("{}.{:06} s", us / 1_000_000, us % 1_000_000)
}

pub(crate) fn grant(grant: &Grant<'_>) -> String {
    format!(
        "{:?} holds {:?} with token {} ({:?}): requested at {}, granted by {}, believed until {}",
        grant.uuid,
        grant.key,
        grant.token,
        grant.mode,
        at(grant.asked),
        at(grant.acked),
        at(grant.believed_until),
    )
}

pub(crate) fn record(record: &Record) -> String {
    let entry = record
        .log_index
        .map_or_else(String::new, |index| format!(", log entry {index}"));
    format!(
        "[client {} to node {}, {:?} as {:?}: {:?} at {} -> {:?} at {}{entry}]",
        record.client,
        record.node,
        record.key,
        record.uuid,
        record.op,
        at(record.invoked),
        record.reply,
        at(record.returned),
    )
}

pub(crate) fn redis_call(call: &RedisCall) -> String {
    format!(
        "[{} to node {}: {} {:?} at {} -> {:?} at {}, between entries {:?}]",
        call.client,
        call.node,
        call.key,
        call.op,
        at(call.invoked),
        call.reply,
        at(call.returned),
        call.applied,
    )
}

pub(crate) fn freeze_call(call: &FreezeCall) -> String {
    format!(
        "[{:?} of {:?} in {} at {} -> {:?} {} at {}, between entries {:?}]",
        call.op,
        call.target,
        call.tenant,
        at(call.invoked),
        call.status,
        call.body,
        at(call.returned),
        call.applied,
    )
}

pub(crate) fn write(write: &Write) -> String {
    let done = if write.accepted {
        "accepted"
    } else {
        "rejected"
    };
    format!(
        "[write of {:?} to the store of {:?} with token {}, {done} at {}]",
        write.uuid,
        write.key,
        write.token,
        at(write.at)
    )
}
