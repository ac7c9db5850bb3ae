//! The tables of a comparison.

use std::fmt::Write as _;

use crate::results::{Sample, Spread, ratio};
use crate::systems::Kind;

/// A column: its heading, its value and the format of the value.
type Column = (&'static str, fn(&Sample) -> f64, fn(f64) -> String);

/// Marks a result in which another lock service does better than Evermind.
pub(crate) const OTHER_WINS: &str = "▼";
pub(crate) const OTHER_WINS_MEANS: &str = "▼ the other lock service does better than Evermind\n\n";

const COLUMNS: [Column; 8] = [
    ("cycles/s", |sample| sample.cycles_per_second, whole),
    ("acquire p50 ms", |sample| ms(sample.acquire_p50), fine),
    ("acquire p99 ms", |sample| ms(sample.acquire_p99), fine),
    ("release p50 ms", |sample| ms(sample.release_p50), fine),
    ("release p99 ms", |sample| ms(sample.release_p99), fine),
    (
        "server CPU s per 1,000",
        |sample| sample.server_cpu_seconds_per_1000,
        finer,
    ),
    (
        "client CPU s per 1,000",
        |sample| sample.client_cpu_seconds_per_1000,
        finer,
    ),
    ("leader MB", |sample| sample.leader_peak_mb, whole),
];

/// Returns a progress line.
pub(crate) fn progress(sample: &Sample, rounds: u32) -> String {
    let mut line = format!(
        "round {}/{rounds}  {:18} {:>4} clients  {:>8} cycles/s  acquire {} / {} ms",
        sample.round,
        sample.system.name(),
        sample.clients,
        whole(sample.cycles_per_second),
        fine(ms(sample.acquire_p50)),
        fine(ms(sample.acquire_p99)),
    );
    for (why, count) in &sample.failures {
        let _ = write!(line, "  FAILED {count} x {why}");
    }
    line
}

/// Returns the tables of all cycles.
pub(crate) fn cycles(kinds: &[Kind], clients: &[u32], samples: &[Sample]) -> String {
    let mut text = String::new();
    for &count in clients {
        let heading = if count == 1 {
            "1 client".to_owned()
        } else {
            format!("{count} clients")
        };
        let _ = writeln!(text, "{heading}: median (min–max)\n");
        text += &values(kinds, count, samples);
        text.push('\n');
    }
    for above in [Kind::Evermind, Kind::EvermindShared, Kind::Limit] {
        if kinds.contains(&above) && kinds.len() > 1 {
            let _ = writeln!(
                text,
                "{} ÷ others, cycles/s: median (min–max)\n",
                above.title()
            );
            text += &ratios(kinds, clients, samples, above);
            text.push('\n');
        }
    }
    text
}

fn values(kinds: &[Kind], clients: u32, samples: &[Sample]) -> String {
    let mut rows = vec![vec![String::new()]];
    rows[0].extend(COLUMNS.iter().map(|(head, ..)| (*head).to_owned()));
    for &kind in kinds {
        let mut row = vec![kind.title().to_owned()];
        for (_, value, show) in COLUMNS {
            let of_kind = samples
                .iter()
                .filter(|sample| sample.system == kind && sample.clients == clients);
            row.push(cell(Spread::of(of_kind.map(value)), show));
        }
        rows.push(row);
    }
    markdown(&rows)
}

fn ratios(kinds: &[Kind], clients: &[u32], samples: &[Sample], above: Kind) -> String {
    let mut rows = vec![vec![String::new()]];
    rows[0].extend(clients.iter().map(|count| format!("C={count}")));
    for &below in kinds.iter().filter(|kind| **kind != above) {
        let mut row = vec![below.title().to_owned()];
        for &count in clients {
            let ratio = ratio(samples, count, above, below);
            let is_below_1 = ratio.is_some_and(|ratio| ratio.median < 1.0);
            let other_wins = above != Kind::Limit && below.is_other_system() && is_below_1;
            row.push(marked(cell(ratio, fine), other_wins));
        }
        rows.push(row);
    }
    markdown(&rows)
}

/// Adds the mark if another lock service does better.
pub(crate) fn marked(cell: String, other_wins: bool) -> String {
    if other_wins {
        format!("{cell} {OTHER_WINS}")
    } else {
        cell
    }
}

pub(crate) fn cell(spread: Option<Spread>, show: impl Fn(f64) -> String) -> String {
    match spread {
        None => "–".to_owned(),
        Some(Spread { median, min, max }) => match [median, min, max].map(&show) {
            [median, min, max] if min == max => median,
            [median, min, max] => format!("{median} ({min}–{max})"),
        },
    }
}

/// Formats a table. The first row is the heading.
pub(crate) fn markdown(rows: &[Vec<String>]) -> String {
    let columns = rows[0].len();
    let width = |column: usize| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut text = String::new();
    for (number, row) in rows.iter().enumerate() {
        for (column, cell) in row.iter().enumerate() {
            let width = widths[column];
            let _ = if column == 0 {
                write!(text, "| {cell:width$} ")
            } else {
                write!(text, "| {cell:>width$} ")
            };
        }
        text.push_str("|\n");
        if number == 0 {
            for (column, width) in widths.iter().enumerate() {
                let dashes = "-".repeat(*width);
                let colon = if column == 0 { '-' } else { ':' };
                let _ = write!(text, "| {dashes}{colon}");
            }
            text.push_str("|\n");
        }
    }
    text
}

#[allow(clippy::cast_precision_loss, reason = "a minute has 6e7 microseconds")]
fn ms(micros: u64) -> f64 {
    micros as f64 / 1e3
}

/// Formats `12345` as `12,345`.
pub(crate) fn whole(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn fine(value: f64) -> String {
    format!("{value:.2}")
}

fn finer(value: f64) -> String {
    format!("{value:.3}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::sample;

    #[test]
    fn numbers_are_written_for_people() {
        assert_eq!(whole(999.6), "1,000");
        assert_eq!(whole(1_234_567.0), "1,234,567");
        assert_eq!(whole(12.0), "12");
        assert_eq!(fine(ms(265)), "0.27");
    }

    #[test]
    fn another_system_that_wins_is_marked() {
        let kinds = [
            Kind::Evermind,
            Kind::EvermindRaw,
            Kind::Limit,
            Kind::Etcd,
            Kind::Redlock,
        ];
        let mut samples = Vec::new();
        for (kind, cycles_per_second) in kinds
            .into_iter()
            .zip([1500.0, 3000.0, 6000.0, 500.0, 2000.0])
        {
            samples.push(sample(kind, 1, cycles_per_second));
            samples.push(sample(kind, 2, cycles_per_second * 2.0));
        }
        let text = cycles(&kinds, &[8], &samples);
        assert!(text.contains("2,250 (1,500–3,000)"), "{text}");
        let marked: Vec<&str> = text.lines().filter(|line| line.contains('▼')).collect();
        assert_eq!(marked.len(), 1, "{text}");
        assert!(marked[0].contains("Redlock") && marked[0].contains("0.75 ▼"));
        assert!(
            text.contains(" 0.50 |") && text.contains(" 0.25 |"),
            "{text}"
        );
    }
}
