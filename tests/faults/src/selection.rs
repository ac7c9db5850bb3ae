//! Selects the rows to run from the command-line options.

use std::str::FromStr;

use crate::Cli;
use crate::matrix::{ELSEWHERE, ROWS, Row};
use crate::report::Report;

/// One of several parts of the matrix, for one of as many machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shard {
    /// From 1 to `count`.
    number: usize,
    count: usize,
}

impl Shard {
    /// Returns `true` if this shard runs the row at `position`. Neighbouring rows take about
    /// equally long, so they go to different shards.
    fn has(self, position: usize) -> bool {
        position % self.count == self.number - 1
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/');
        let parsed = parts.and_then(|(number, count)| {
            let (number, count) = (number.parse().ok()?, count.parse().ok()?);
            (1..=count)
                .contains(&number)
                .then_some(Self { number, count })
        });
        parsed.ok_or_else(|| "expected I/N, for example 1/3".to_owned())
    }
}

/// The rows to run. Notes in the report which of them belong to another shard.
pub(crate) fn rows(cli: &Cli, report: &mut Report) -> Result<Vec<Row>, String> {
    if let Some(unknown) = cli.row.iter().find(|n| !is_row(**n)) {
        return Err(unknown_row(*unknown));
    }
    let mut rows = Vec::new();
    for (position, row) in ROWS.iter().enumerate() {
        let is_named = cli.row.is_empty() || cli.row.contains(&row.number);
        if !is_named || (cli.ci && row.setup.ci_seconds.is_none()) {
            continue;
        }
        if cli.shard.is_none_or(|shard| shard.has(position)) {
            rows.push(*row);
        } else {
            report.omit(row.number, row.fault, "in another shard".to_owned());
        }
    }
    Ok(rows)
}

fn is_row(number: u32) -> bool {
    ROWS.iter().any(|row| row.number == number)
}

fn unknown_row(number: u32) -> String {
    if let Some(row) = ELSEWHERE.iter().find(|row| row.number == number) {
        return format!("row {number} ({}) is run by `{}`", row.fault, row.command);
    }
    let known: Vec<String> = ROWS.iter().map(|row| row.number.to_string()).collect();
    format!("no row {number}\nhint: the rows are {}", known.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_in_exactly_one_shard() {
        let shards: Vec<Shard> = ["1/3", "2/3", "3/3"]
            .iter()
            .map(|text| text.parse().expect("a valid shard"))
            .collect();
        for position in 0..ROWS.len() {
            let parts = shards.iter().filter(|shard| shard.has(position));
            assert_eq!(parts.count(), 1, "{position}");
        }
    }

    #[test]
    fn a_shard_outside_the_matrix_is_invalid() {
        for text in ["0/3", "4/3", "1/0", "1", "a/b", "-1/3"] {
            assert!(text.parse::<Shard>().is_err(), "{text}");
        }
    }
}
