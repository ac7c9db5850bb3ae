//! Logouts from the console.

use evermind_lock::logout::{Login, LoginGroup};
use evermind_lock::outcome::{Limit, Outcome, Refusal};
use evermind_lock::record::RecordKey;

use super::{Model, no};
use crate::records::TableRecord;

const LOGOUTS_MAX: usize = 32;
const HORIZON_MS: u64 = 24 * 3_600_000;

impl Model {
    /// A full list loses a login from the far future, or else its oldest.
    pub(super) fn log_out(&mut self, group: LoginGroup, login: Login) -> Outcome {
        let others = self.logouts.keys().filter(|other| **other != group);
        if others.count() > self.licences.len() {
            return no(Refusal::LimitReached(Limit::Licences));
        }
        let ended = self.logouts.entry(group).or_default();
        ended.insert((login.expires_ms, login.id));
        if ended.len() > LOGOUTS_MAX {
            if ended
                .iter()
                .any(|(ms, _)| *ms > login.expires_ms.saturating_add(HORIZON_MS))
            {
                ended.pop_last();
            } else {
                ended.pop_first();
            }
        }
        Outcome::Done
    }

    pub(super) fn logout_records(&self) -> impl Iterator<Item = (RecordKey, TableRecord)> {
        self.logouts.iter().map(|(group, ended)| {
            let record = TableRecord::Logouts(ended.iter().copied().collect());
            (RecordKey::Logouts(*group), record)
        })
    }
}
