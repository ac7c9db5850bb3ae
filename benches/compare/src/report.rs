//! The report of a comparison.

pub(crate) mod table;
pub(crate) mod versions;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::results::{Measured, Part, Row, Sample, Spread};
use crate::systems::Kind;
use crate::warm_up::WarmUp;

/// The contents of `compare.json`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    pub(crate) versions: BTreeMap<&'static str, String>,
    /// The command of each system's first server.
    pub(crate) commands: BTreeMap<&'static str, String>,
    pub(crate) rounds: u32,
    /// The duration of one measurement.
    pub(crate) seconds: f64,
    pub(crate) samples: Vec<Sample>,
    pub(crate) warm_ups: Vec<WarmUp>,
    pub(crate) parts: Vec<Measured>,
    /// Rows that are left out, and why.
    pub(crate) not_measured: Vec<String>,
}

impl Report {
    /// Returns the tables as Markdown, followed by versions, warnings and failures.
    pub(crate) fn text(&self, rows: &[Kind], clients: &[u32]) -> String {
        let mut text = String::new();
        if !self.samples.is_empty() {
            text += &table::cycles(rows, clients, &self.samples);
        }
        if !self.parts.is_empty() {
            text += &self.parts(rows);
        }
        if text.contains(table::OTHER_WINS) {
            text += table::OTHER_WINS_MEANS;
        }
        for line in self.remarks() {
            text += &line;
            text.push('\n');
        }
        text
    }

    /// Returns a table with a column for each system.
    fn parts(&self, rows: &[Kind]) -> String {
        let measured = |kind: Kind| self.parts.iter().any(|part| part.system == kind);
        let mut systems: Vec<Kind> = rows.iter().map(|row| row.servers()).collect();
        systems.dedup();
        systems.retain(|system| measured(*system));
        let mut cells = vec![vec!["median (min–max)".to_owned()]];
        cells[0].extend(systems.iter().map(|system| system.title().to_owned()));
        for part in Part::ALL {
            if self.parts.iter().any(|measured| measured.part == part) {
                for index in 0..part.rows().len() {
                    cells.push(self.row(part, index, &systems));
                }
            }
        }
        table::markdown(&cells) + "\n"
    }

    /// Returns one row of a part: its title, and the results of each system.
    fn row(&self, part: Part, index: usize, systems: &[Kind]) -> Vec<String> {
        let Row { title, digits } = part.rows()[index];
        let spread = |system: Kind| {
            let of_part = self.parts.iter().filter(|measured| measured.part == part);
            let of_both = of_part.filter(|measured| measured.system == system);
            Spread::of(of_both.filter_map(|measured| measured.values.get(index).copied()))
        };
        let own = spread(Kind::Evermind);
        let cell = |system: &Kind| {
            let Some(spread) = spread(*system) else {
                return "not measured".to_owned();
            };
            let other_wins = own.is_some_and(|own| spread.median < own.median);
            let cell = table::cell(Some(spread), |value| format!("{value:.digits$}"));
            table::marked(cell, other_wins)
        };
        let mut row = vec![title.to_owned()];
        row.extend(systems.iter().map(cell));
        row
    }

    fn remarks(&self) -> Vec<String> {
        let versions = self.versions.iter();
        let versions: Vec<String> = versions
            .map(|(name, version)| format!("{name}: {version}"))
            .collect();
        let mut lines = vec![versions.join("; ")];
        for kind in Kind::ALL {
            let starts = self.warm_ups.iter().filter(|start| start.system == kind);
            lines.extend(warmed_up(kind, &starts.collect::<Vec<_>>()));
        }
        for row in &self.not_measured {
            lines.push(format!("not measured: {row}"));
        }
        for sample in &self.samples {
            for (why, count) in &sample.failures {
                let (name, clients, round) = (sample.system.name(), sample.clients, sample.round);
                lines.push(format!(
                    "failed: {name}, {clients} clients, round {round}: {count} x {why}"
                ));
            }
        }
        for part in &self.parts {
            if let Some(why) = &part.failure {
                let (name, round) = (part.system.name(), part.round);
                lines.push(format!(
                    "failed: {name}, {:?}, round {round}: {why}",
                    part.part
                ));
            }
        }
        lines
    }
}

/// Returns a remark on the warm-ups of one system, `None` if there were none.
fn warmed_up(system: Kind, starts: &[&WarmUp]) -> Option<String> {
    let title = system.title();
    let count = starts.len();
    let not_flat = starts.iter().filter(|start| !start.is_flat).count();
    let took = Spread::of(starts.iter().map(|start| start.seconds))?;
    let took = table::cell(Some(took), |seconds| format!("{seconds:.0}"));
    Some(if not_flat == 0 {
        format!("{title}: measured once its throughput was stable, after {took} s of load")
    } else {
        format!(
            "{title}: its throughput was NOT STABLE in {not_flat} of {count} starts, after {took} s of load"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::sample;

    fn part(system: Kind, part: Part, values: &[f64]) -> Measured {
        Measured {
            system,
            part,
            round: 1,
            values: values.to_vec(),
            failure: values.is_empty().then(|| "no disk".to_owned()),
        }
    }

    #[test]
    fn the_report_holds_every_system_and_every_failure() {
        let mut report = Report {
            versions: BTreeMap::from([("Linux", "6.1".into())]),
            samples: vec![
                sample(Kind::Evermind, 1, 1500.0),
                sample(Kind::Redlock, 1, 1000.0),
            ],
            warm_ups: vec![WarmUp {
                system: Kind::Zookeeper,
                seconds: 60.0,
                is_flat: false,
            }],
            not_measured: vec!["etcd: no etcd".into()],
            ..Report::default()
        };
        let text = |report: &Report| report.text(&[Kind::Evermind, Kind::Redlock], &[8]);
        let won = text(&report);
        assert!(!won.contains(table::OTHER_WINS), "{won}");
        report.samples[1].cycles_per_second = 2000.0;
        report.samples[1].failures.insert("acquire: no".into(), 3);
        let lost = text(&report);
        for part in [
            "| 0.75 ▼ |",
            "\n▼ ",
            "Linux: 6.1",
            "NOT STABLE in 1 of 1 starts, after 60 s of load",
            "not measured: etcd: no etcd",
            "failed: redlock, 8 clients, round 1: 3 x acquire: no",
        ] {
            assert!(lost.contains(part), "no {part} in {lost}");
        }
    }

    #[test]
    fn the_parts_have_a_column_for_each_system() {
        let report = Report {
            parts: vec![
                part(Kind::Evermind, Part::HandOff, &[1.0]),
                part(Kind::Evermind, Part::Failover, &[700.0]),
                part(Kind::Etcd, Part::HandOff, &[0.5]),
                part(Kind::Etcd, Part::Failover, &[]),
                part(Kind::Redlock, Part::HandOff, &[6.0]),
            ],
            ..Report::default()
        };
        let rows = [Kind::Evermind, Kind::EvermindRaw, Kind::Etcd, Kind::Redlock];
        let text = report.text(&rows, &[]);
        let row = |title: &str| {
            let row = text.lines().find(|line| line.contains(title));
            let cells = row.unwrap_or_default().split('|').map(str::trim);
            cells.skip(2).take(3).collect::<Vec<_>>()
        };
        assert_eq!(row("hand-off"), ["1.00", "0.50 ▼", "6.00"], "{text}");
        let failover = ["700", "not measured", "not measured"];
        assert_eq!(row("kill -9"), failover, "{text}");
        assert!(text.contains("failed: etcd, Failover, round 1: no disk"));
    }
}
