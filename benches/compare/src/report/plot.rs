//! The chart of a comparison: cycles per second and latency over the number of clients.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use plotters::coord::Shift;
use plotters::prelude::*;
use serde::Deserialize;

use crate::results::{Sample, Spread};
use crate::systems::Kind;

const SIZE: (u32, u32) = (960, 420);
/// The size of one legend entry in pixels. The legend is above both charts, three entries per row.
const LEGEND: (i32, i32) = (320, 20);
const FONT: (&str, u32) = ("sans-serif", 14);
/// The rows that are shown, with colours that people with colour blindness can tell apart (Okabe
/// and Ito, 2008).
const ROWS: [(Kind, RGBColor); 6] = [
    (Kind::Limit, RGBColor(150, 150, 150)),
    (Kind::Evermind, RGBColor(0, 114, 178)),
    (Kind::Redlock, RGBColor(204, 121, 167)),
    (Kind::Zookeeper, RGBColor(0, 158, 115)),
    (Kind::Etcd35, RGBColor(213, 94, 0)),
    (Kind::Etcd, RGBColor(230, 159, 0)),
];

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Drawn = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// The part of `compare.json` that is drawn.
#[derive(Deserialize)]
struct Results {
    samples: Vec<Sample>,
}

/// Draws the chart from the results of an earlier run.
pub(crate) fn again(dir: &Path) -> Result<()> {
    let file = dir.join("compare.json");
    let text = fs::read(&file).with_context(|| format!("reading {}", file.display()))?;
    let values: Results = serde_json::from_slice(&text).context("parsing compare.json")?;
    write(dir, &values.samples)
}

/// Writes `compare.svg`, unless there is nothing to draw.
pub(crate) fn write(dir: &Path, samples: &[Sample]) -> Result<()> {
    if samples.is_empty() {
        return Ok(());
    }
    let file = dir.join("compare.svg");
    let picture = svg(samples).map_err(|error| anyhow!("drawing: {error}"))?;
    fs::write(&file, picture).with_context(|| format!("writing {}", file.display()))?;
    eprintln!("the chart is {}", file.display());
    Ok(())
}

fn svg(samples: &[Sample]) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let mut text = String::new();
    {
        let area = SVGBackend::with_string(&mut text, SIZE).into_drawing_area();
        area.fill(&WHITE)?;
        let (above, charts) = area.split_vertically(2 * LEGEND.1 + 8);
        legend(&above, samples)?;
        let (left, right) = charts.split_horizontally(SIZE.0 / 2);
        lines(&left, samples, "cycles per second", |sample| {
            sample.cycles_per_second
        })?;
        lines(&right, samples, "acquire, p99, ms", |sample| {
            f64::from(u32::try_from(sample.acquire_p99).unwrap_or(u32::MAX)) / 1e3
        })?;
        area.present()?;
    }
    Ok(text)
}

fn legend(area: &Area<'_>, samples: &[Sample]) -> Drawn {
    let is_there = |system: Kind| samples.iter().any(|sample| sample.system == system);
    let rows = ROWS.into_iter().filter(|(system, _)| is_there(*system));
    for (number, (system, color)) in (0..).zip(rows) {
        let at = (20 + number % 3 * LEGEND.0, 14 + number / 3 * LEGEND.1);
        let line = [at, (at.0 + 20, at.1)];
        area.draw(&PathElement::new(line, color.stroke_width(4)))?;
        area.draw(&Text::new(system.title(), (at.0 + 28, at.1 - 7), FONT))?;
    }
    Ok(())
}

/// Draws a line for each system: the median over all rounds.
fn lines(area: &Area<'_>, samples: &[Sample], what: &str, value: fn(&Sample) -> f64) -> Drawn {
    let clients = samples.iter().map(|sample| f64::from(sample.clients));
    let most_clients = clients.fold(2.0, f64::max);
    let values = || samples.iter().map(value).filter(|value| *value > 0.0);
    let (least, most) = (
        values().fold(f64::MAX, f64::min),
        values().fold(0.0, f64::max),
    );
    let mut chart = ChartBuilder::on(area)
        .margin(10)
        .margin_right(25)
        .x_label_area_size(40)
        .y_label_area_size(65)
        .build_cartesian_2d(
            (1.0..most_clients).log_scale().base(2.0),
            (least / 1.2..most * 1.2).log_scale(),
        )?;
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .label_style(FONT)
        .y_labels(6)
        .x_label_formatter(&|clients| format!("{clients:.0}"))
        .y_label_formatter(&|value| format!("{}", (value * 10.0).round() / 10.0))
        .x_desc("clients")
        .y_desc(what)
        .draw()?;
    for (system, color) in ROWS {
        let own = samples.iter().filter(|sample| sample.system == system);
        let mut counts: Vec<u32> = own.clone().map(|sample| sample.clients).collect();
        counts.sort_unstable();
        counts.dedup();
        let line = counts.iter().filter_map(|count| {
            let same = own.clone().filter(|sample| sample.clients == *count);
            Some((f64::from(*count), Spread::of(same.map(value))?.median))
        });
        let line: Vec<_> = line.collect();
        if line.is_empty() {
            continue;
        }
        let width = if system == Kind::Evermind { 4 } else { 2 };
        chart.draw_series(LineSeries::new(line, color.stroke_width(width)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::sample;

    #[test]
    fn every_system_has_a_line() {
        let samples = [
            sample(Kind::Evermind, 1, 1500.0),
            sample(Kind::Evermind, 2, 1700.0),
            sample(Kind::Etcd35, 1, 900.0),
        ];
        let svg = svg(&samples).expect("drawn");
        for text in ["Evermind", "etcd 3.5", "cycles per second", "p99"] {
            assert!(svg.contains(text), "{text}: {svg}");
        }
        assert!(!svg.contains("Redlock") && !svg.contains("NaN"), "{svg}");
    }
}
