//! The admissions that can explain a grant, as far as the responses to their clients show.

use super::FreezeOp;
use crate::history::options::Options;
use crate::history::{History, Moment, Record, Reply};

/// Returns the named freezes of each admission that may have made a grant by the time `acked`.
///
/// A waiter does not know its ticket. So an admission without a response may have granted any
/// waiter of its key.
pub(crate) fn passed_freezes<'a>(
    history: &'a History,
    (key, options): (&str, &Options),
    token: u64,
    acked: Moment,
) -> impl Iterator<Item = &'a [String]> {
    history.freezes.iter().filter_map(move |call| {
        let FreezeOp::Admit { freezes, .. } = &call.op else {
            return None;
        };
        let fits = call.invoked <= acked
            && (call.is_unknown() || call.body["fencingToken"] == token)
            && (call.covers(key) || options.keys.iter().any(|key| call.covers(key)));
        fits.then_some(freezes.as_slice())
    })
}

/// Returns `true` if an admission may have granted this request.
pub(crate) fn may_be_admitted(history: &History, record: &Record) -> bool {
    let Reply::Granted { token, .. } = record.reply else {
        return false;
    };
    let lock = (record.key.as_str(), &record.details.options);
    passed_freezes(history, lock, token, record.returned)
        .next()
        .is_some()
}
