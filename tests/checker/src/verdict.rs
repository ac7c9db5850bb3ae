//! The results of checking a history.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::check::Check;

/// A violation of one rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The violated rule.
    pub check: Check,
    /// A description of the violation, with the records involved.
    pub what: String,
}

impl Violation {
    /// A violation of `check`.
    pub fn new(check: Check, what: impl Into<String>) -> Self {
        Self {
            check,
            what: what.into(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.what)
    }
}

/// The results of one or more checks of a history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The violations found.
    pub violations: Vec<Violation>,
    /// Checks that could not be decided, with the reason. Each counts as a failure.
    pub undecided: Vec<String>,
    /// Operations that were checked.
    pub operations: u64,
    /// Operations whose clients do not know the outcome.
    pub ambiguous: u64,
    /// Ambiguous operations that the log resolved: `took_effect + without_effect`.
    pub resolved: u64,
    /// Resolved operations that took effect.
    pub took_effect: u64,
    /// Resolved operations that never reached the log, were refused, or were never granted.
    pub without_effect: u64,
    /// Number of windows that the linearizability search covered.
    pub windows: u64,
    /// Tables of running nodes that were compared with the log.
    pub live_views: u64,
    /// Coverage: the number of occurrences of each action, outcome, event and client behaviour.
    #[serde(default)]
    pub reached: BTreeMap<String, u64>,
}

impl Verdict {
    /// Merges the results of another check of the same history, without recounting operations.
    pub fn merge(&mut self, other: Self) {
        self.violations.extend(other.violations);
        self.undecided.extend(other.undecided);
        self.operations = self.operations.max(other.operations);
        self.ambiguous = self.ambiguous.max(other.ambiguous);
        self.resolved = self.resolved.max(other.resolved);
        self.took_effect = self.took_effect.max(other.took_effect);
        self.without_effect = self.without_effect.max(other.without_effect);
        self.windows += other.windows;
        self.live_views += other.live_views;
        self.reach(other.reached);
    }

    /// Increments a coverage counter.
    pub(crate) fn count_reached(&mut self, name: &str) {
        *self.reached.entry(name.to_owned()).or_default() += 1;
    }

    pub(crate) fn reach(&mut self, more: BTreeMap<String, u64>) {
        for (name, count) in more {
            *self.reached.entry(name).or_default() += count;
        }
    }

    /// Adds the findings of another history. All counts add up.
    pub fn add(&mut self, other: Self) {
        self.violations.extend(other.violations);
        self.undecided.extend(other.undecided);
        self.operations += other.operations;
        self.ambiguous += other.ambiguous;
        self.resolved += other.resolved;
        self.took_effect += other.took_effect;
        self.without_effect += other.without_effect;
        self.windows += other.windows;
        self.live_views += other.live_views;
        self.reach(other.reached);
    }

    /// Returns `true` if there are no violations and nothing is undecided.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty() && self.undecided.is_empty()
    }

    /// The number of violations of `check`.
    pub fn count(&self, check: Check) -> usize {
        self.violations
            .iter()
            .filter(|violation| violation.check == check)
            .count()
    }

    /// Panics with all findings unless [`Self::is_clean`].
    #[track_caller]
    pub fn assert_clean(&self) {
        assert!(self.is_clean(), "{self}");
    }
}

/// Maximum number of violations printed per rule. Further ones rarely add information.
const SHOWN_PER_RULE: usize = 5;

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} operations checked ({} without a known outcome: {} took effect, {} did not), {} windows searched, \
             {} live tables compared, {} violations, {} undecided",
            self.operations,
            self.ambiguous,
            self.took_effect,
            self.without_effect,
            self.windows,
            self.live_views,
            self.violations.len(),
            self.undecided.len()
        )?;
        for check in Check::ALL {
            let broken = self.count(check);
            if broken == 0 {
                continue;
            }
            writeln!(f, "{broken:>6}  {check}")?;
            let shown = self.violations.iter().filter(|v| v.check == check);
            for violation in shown.take(SHOWN_PER_RULE) {
                writeln!(f, "    {}", violation.what)?;
            }
            if broken > SHOWN_PER_RULE {
                writeln!(f, "    and {} more", broken - SHOWN_PER_RULE)?;
            }
        }
        for reason in self.undecided.iter().take(SHOWN_PER_RULE) {
            writeln!(f, "undecided: {reason}")?;
        }
        if self.undecided.len() > SHOWN_PER_RULE {
            let more = self.undecided.len() - SHOWN_PER_RULE;
            writeln!(f, "undecided: {more} more")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(check: Check, times: usize) -> Verdict {
        Verdict {
            violations: vec![Violation::new(check, "two at once"); times],
            operations: 10,
            ambiguous: 2,
            ..Verdict::default()
        }
    }

    #[test]
    fn checks_of_one_history_do_not_count_its_operations_twice() {
        let mut verdict = found(Check::MutualExclusion, 1);
        verdict.merge(found(Check::Reads, 2));
        assert_eq!((verdict.operations, verdict.ambiguous), (10, 2));
        assert_eq!(verdict.violations.len(), 3);
        verdict.add(found(Check::Reads, 0));
        assert_eq!((verdict.operations, verdict.ambiguous), (20, 4));
    }

    #[test]
    fn an_undecided_check_is_not_clean() {
        let mut verdict = found(Check::MutualExclusion, 0);
        assert!(verdict.is_clean());
        verdict.undecided.push("too long".to_owned());
        assert!(!verdict.is_clean());
    }

    #[test]
    fn the_report_names_each_broken_rule_and_shows_a_few_violations() {
        let table = found(Check::TokenOrder, 7).to_string();
        assert_eq!(table.matches("two at once").count(), SHOWN_PER_RULE);
        assert!(table.contains("     7  F2 (increasing tokens)"), "{table}");
        assert!(table.contains("and 2 more"), "{table}");
    }

    #[test]
    fn a_verdict_survives_json() {
        let verdict = found(Check::Linearizability, 1);
        let json = serde_json::to_string(&verdict).expect("plain data");
        assert_eq!(serde_json::from_str::<Verdict>(&json).ok(), Some(verdict));
    }
}
