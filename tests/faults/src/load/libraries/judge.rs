//! The fenced counter, and the rules for the locks of the libraries.

use std::time::Instant;

use super::kind::{CALLERS, Kind, PERMITS};
use crate::load::kinds::Counts;

/// One grant, as its library reported it.
#[derive(Debug, Clone)]
pub(super) struct Holding {
    pub(super) language: String,
    pub(super) kind: Kind,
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
    /// Each grant, and whether its write, if any, was accepted.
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

    /// Records a grant, and the value that its holder writes, if any.
    pub(super) fn finish(&mut self, holding: Holding, value: Option<u64>) {
        let is_accepted = value.is_none() || holding.token >= self.fence;
        if is_accepted && let Some(value) = value {
            self.value = value;
            *self.increments.entry(holding.language.clone()).or_default() += 1;
        }
        self.holdings.push((holding, is_accepted));
    }

    /// Names each caller that has not used a lock that it requested after `since`, and each kind
    /// that a library has never used.
    pub(super) fn idle_since(&self, since: Instant) -> Vec<String> {
        let mut idle = Vec::new();
        for language in self.increments.keys() {
            let own = self.holdings.iter().filter_map(|(holding, is_accepted)| {
                (*is_accepted && holding.language == *language).then_some(holding)
            });
            for kinds in CALLERS {
                let is_recent = |h: &Holding| kinds.contains(&h.kind) && h.asked >= since;
                let is_unused = |kind: &&Kind| !own.clone().any(|h| h.kind == **kind);
                if !own.clone().any(is_recent) {
                    idle.push(format!("{language} used none of {kinds:?}"));
                } else if let Some(kind) = kinds.iter().find(is_unused) {
                    idle.push(format!("{language} never used {kind:?}"));
                }
            }
        }
        idle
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
                let must_not_overlap = are_trusted && a.kind.excludes(b.kind);
                let what = if a.token == b.token {
                    "have the same token"
                } else if b.from < a.asked || (must_not_overlap && b.until <= a.from) {
                    "got the lock in the opposite order"
                } else if must_not_overlap && b.from < a.until {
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
        let permits = || all().filter(|h| has_true_clocks && h.kind == Kind::Semaphore);
        for new in permits() {
            let holders = permits()
                .filter(|h| (h.from..h.until).contains(&new.from))
                .count();
            if holders > PERMITS {
                found.push(format!(
                    "{} with token {} was one of {holders} holders of {PERMITS} permits",
                    new.language, new.token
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
                kind: Kind::Exclusive,
                token,
                asked: at(from - 1),
                from: at(from),
                until: at(until),
            };
            (holding, judge.read(token))
        });
        for (holding, value) in grants {
            judge.finish(holding, Some(value + 1));
        }
        (judge, start)
    }

    #[test]
    fn a_late_write_is_rejected_and_is_no_progress() {
        let (judge, start) = judged((1, 10, 20), (2, 20, 30));
        assert_eq!(judge.violations(true), [""; 0]);
        let idle = judge.idle_since(start).join("; ");
        assert!(idle.contains("go used none of [Exclusive"), "{idle}");
        assert!(idle.contains("java never used MultiKey"), "{idle}");
        let later = start + Duration::from_millis(20);
        let idle = judge.idle_since(later).join("; ");
        assert!(idle.contains("java used none of [Exclusive"), "{idle}");
    }

    #[test]
    fn only_compatible_kinds_may_overlap() {
        let may_overlap = |kinds: &[Kind]| {
            let mut judge = Judge::default();
            let from = Instant::now();
            for (token, kind) in (1..).zip(kinds) {
                let holding = Holding {
                    language: "go".to_owned(),
                    kind: *kind,
                    token,
                    asked: from,
                    from,
                    until: from + Duration::from_secs(1),
                };
                judge.finish(holding, None);
            }
            judge.violations(true).is_empty()
        };
        assert!(may_overlap(&[Kind::Shared, Kind::Shared, Kind::Election]));
        assert!(may_overlap(&[Kind::Semaphore; PERMITS]));
        assert!(!may_overlap(&[Kind::Semaphore; PERMITS + 1]));
        assert!(!may_overlap(&[Kind::Shared, Kind::Session]));
        assert!(!may_overlap(&[Kind::Election; 2]));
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
