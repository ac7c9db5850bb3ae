//! The fenced counter, and the rules for the libraries that increment it.

use std::time::Instant;

use crate::load::kinds::Counts;

/// One grant, as its library reported it.
#[derive(Debug, Clone)]
pub(super) struct Holding {
    pub(super) language: String,
    pub(super) token: u64,
    /// Time just before the lock was requested.
    pub(super) asked: Instant,
    /// The library considered the lock held at least from this time until `until`.
    pub(super) from: Instant,
    pub(super) until: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Judge {
    value: u64,
    /// The highest token that has read the counter.
    fence: u64,
    /// Each grant, and whether its write was accepted.
    holdings: Vec<(Holding, bool)>,
    pub(super) increments: Counts,
    pub(super) errors: Counts,
    /// Drivers that exited or hung.
    pub(super) failures: Vec<String>,
}

impl Judge {
    pub(super) fn read(&mut self, token: u64) -> u64 {
        self.fence = self.fence.max(token);
        self.value
    }

    pub(super) fn write(&mut self, holding: Holding, value: u64) {
        let is_accepted = holding.token >= self.fence;
        if is_accepted {
            self.value = value;
            *self.increments.entry(holding.language.clone()).or_default() += 1;
        }
        self.holdings.push((holding, is_accepted));
    }

    /// The languages without an increment under a lock that they requested after `since`.
    pub(super) fn idle_since(&self, since: Instant) -> Vec<String> {
        let is_idle = |language: &&String| {
            let mut own = (self.holdings.iter()).filter(|(h, _)| h.language == **language);
            !own.any(|(holding, is_accepted)| *is_accepted && holding.asked >= since)
        };
        self.increments.keys().filter(is_idle).cloned().collect()
    }

    /// Holders may overlap unless `has_true_clocks`. The fence must protect the counter even then.
    pub(super) fn violations(&self, has_true_clocks: bool) -> Vec<String> {
        let mut found = self.failures.clone();
        let increments: u64 = self.increments.values().sum();
        if self.value != increments {
            let value = self.value;
            found.push(format!(
                "the counter is {value} after {increments} increments"
            ));
        }
        let all = || self.holdings.iter().map(|(holding, _)| holding);
        for (at, a) in all().enumerate() {
            for b in all().skip(at + 1) {
                let (a, b) = if a.token <= b.token { (a, b) } else { (b, a) };
                let are_trusted = has_true_clocks && a.from < a.until && b.from < b.until;
                let what = if a.token == b.token {
                    "have the same token"
                } else if b.from < a.asked || (are_trusted && b.until <= a.from) {
                    "got the lock in the opposite order"
                } else if are_trusted && b.from < a.until {
                    "held the lock at the same time"
                } else {
                    continue;
                };
                found.push(format!(
                    "{} with token {} and {} with token {} {what}",
                    a.language, a.token, b.language, b.token
                ));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Lets go and java read, and then write. Each has a token, and holds the lock between two
    /// times in ms.
    fn judged(go: (u64, u64, u64), java: (u64, u64, u64)) -> (Judge, Instant) {
        let (mut judge, start) = (Judge::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let grants = [("go", go), ("java", java)].map(|(language, (token, from, until))| {
            judge.increments.insert(language.to_owned(), 0);
            let holding = Holding {
                language: language.to_owned(),
                token,
                asked: at(from - 1),
                from: at(from),
                until: at(until),
            };
            (holding, judge.read(token))
        });
        for (holding, value) in grants {
            judge.write(holding, value + 1);
        }
        (judge, start)
    }

    #[test]
    fn a_late_write_is_rejected_and_is_no_progress() {
        let (judge, start) = judged((1, 10, 20), (2, 20, 30));
        assert_eq!(judge.violations(true), [""; 0]);
        assert_eq!(judge.idle_since(start), ["go"]);
        let later = start + Duration::from_millis(20);
        assert_eq!(judge.idle_since(later), ["go", "java"]);
    }

    #[test]
    fn holders_may_overlap_only_with_wrong_clocks() {
        let (judge, _) = judged((1, 10, 21), (2, 20, 30));
        assert!(judge.violations(true)[0].ends_with("at the same time"));
        assert_eq!(judge.violations(false), [""; 0]);
    }

    #[test]
    fn tokens_must_increase_with_any_clocks() {
        let found = judged((2, 10, 20), (1, 20, 30)).0.violations(false);
        assert!(found[0].ends_with("opposite order"), "{found:?}");
        let found = judged((1, 10, 20), (1, 20, 30)).0.violations(false);
        assert_eq!(found[0], "the counter is 1 after 2 increments");
        assert!(found[1].ends_with("the same token"), "{found:?}");
    }
}
