//! The costs of one tenant, in bounded memory however many locks it has.

use super::settings::{Cost, RetrySettings};

/// Maximum cost rows per tenant. Above this, the two rows with the most similar keys are merged.
const ROWS_MAX: usize = 32;
/// Maximum number of distinct retry settings per tenant. It is less than `ROWS_MAX`, so a full
/// table always has two rows that share their settings and can be merged.
const SETTINGS_MAX: usize = 16;

struct Row {
    settings: RetrySettings,
    /// Length in bytes of the row's common key prefix, which is a prefix of `cost.key`.
    prefix_bytes: usize,
    cost: Cost,
}

impl Row {
    fn prefix(&self) -> &[u8] {
        &self.cost.key.as_str().as_bytes()[..self.prefix_bytes]
    }

    fn shared_bytes(&self, other: &Self) -> Option<usize> {
        let bytes = self.prefix().iter().zip(other.prefix());
        (self.settings == other.settings).then(|| bytes.take_while(|(a, b)| a == b).count())
    }
}

/// Wait costs, ordered by retry settings and key prefix. Similar keys are merged into one row.
#[derive(Default)]
pub(super) struct CostsByPrefix(Vec<Row>);

impl CostsByPrefix {
    pub(super) fn add(&mut self, settings: RetrySettings, cost: Cost) {
        let is_new = self.0.iter().all(|row| row.settings != settings);
        if is_new && self.0.chunk_by(|a, b| a.settings == b.settings).count() >= SETTINGS_MAX {
            return;
        }
        let prefix_bytes = cost.key.as_str().len();
        self.insert(Row {
            settings,
            prefix_bytes,
            cost,
        });
        if self.0.len() > ROWS_MAX {
            let pairs = self.0.windows(2).zip(0..);
            let shared = pairs.filter_map(|(pair, at)| Some((pair[0].shared_bytes(&pair[1])?, at)));
            let (prefix_bytes, at) = shared
                .max()
                .expect("a full table has two rows with the same retry settings");
            for row in [self.0.remove(at), self.0.remove(at)] {
                self.insert(Row {
                    prefix_bytes,
                    ..row
                });
            }
        }
    }

    fn insert(&mut self, new: Row) {
        match self
            .0
            .binary_search_by(|row| (row.settings, row.prefix()).cmp(&(new.settings, new.prefix())))
        {
            Ok(at) => self.0[at].cost.add(&new.cost),
            Err(at) => self.0.insert(at, new),
        }
    }

    pub(super) fn under(&self, prefix: &str) -> impl Iterator<Item = (RetrySettings, &Cost)> {
        let rows = self
            .0
            .iter()
            .filter(|row| row.prefix().starts_with(prefix.as_bytes()));
        rows.map(|row| (row.settings, &row.cost))
    }
}

#[cfg(test)]
mod tests {
    use evermind_lock::names::Key;

    use super::*;

    #[test]
    fn many_locks_of_one_kind_do_not_hide_the_others() {
        let mut costs = CostsByPrefix::default();
        let mut wait = |attempts, key: &str| {
            let settings = RetrySettings {
                attempts,
                delay_ms: 500,
                jitter_ms: 0,
            };
            let key = Key::new(key).expect("valid");
            costs.add(
                settings,
                Cost {
                    waits: 1,
                    refused: 0,
                    attempts: 3,
                    advised_attempts: 2,
                    key,
                },
            );
        };
        for kind in ["jobs", "users"] {
            (0..5_000).for_each(|number| wait(1, &format!("{kind}/{number}")));
        }
        (1..100).for_each(|attempts| wait(attempts, "mail"));
        let waits = |prefix| costs.under(prefix).map(|(_, cost)| cost.waits).sum::<u64>();
        assert_eq!(
            ["", "jobs/", "users/", "mail", "mails"].map(waits),
            [10_016, 5_000, 5_000, 16, 0]
        );
        assert!(costs.0.len() <= ROWS_MAX);
    }
}
