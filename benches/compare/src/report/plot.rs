//! The chart of a comparison: cycles per second and latency over the number of clients.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use plotters::coord::Shift;
use plotters::prelude::*;
use serde::Deserialize;

use super::table::whole;
use crate::results::{Sample, Spread};
use crate::systems::Kind;

const SIZE: (u32, u32) = (800, 380);
/// The size of one legend entry in pixels. The legend is above both charts, three entries per row.
const LEGEND: (i32, i32) = (250, 22);
const FONT: (&str, u32) = ("sans-serif", 18);
/// The rows that are shown: the services whose locks are on disk. People with colour blindness can
/// tell their colours apart (Okabe and Ito, 2008).
const ROWS: [(Kind, &str, RGBColor); 5] = [
    (Kind::Evermind, "Evermind", RGBColor(0, 114, 178)),
    (
        Kind::Redlock,
        "Redlock, with fsync",
        RGBColor(204, 121, 167),
    ),
    (Kind::Zookeeper, "ZooKeeper", RGBColor(0, 158, 115)),
    (Kind::Etcd, "etcd", RGBColor(213, 94, 0)),
    (Kind::Consul, "Consul", RGBColor(90, 90, 90)),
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
        // A background of its own keeps the chart legible on a dark page.
        area.fill(&WHITE)?;
        let (above, charts) = area.split_vertically(2 * LEGEND.1 + 12);
        legend(&above, samples)?;
        let (left, right) = charts.split_horizontally(SIZE.0 / 2);
        lines(
            &left,
            samples,
            "Acquire and release, cycles per second",
            |sample| sample.cycles_per_second,
        )?;
        lines(
            &right,
            samples,
            "Latency of an acquire, p99 in ms",
            |sample| f64::from(u32::try_from(sample.acquire_p99).unwrap_or(u32::MAX)) / 1e3,
        )?;
        area.present()?;
    }
    Ok(text)
}

fn legend(area: &Area<'_>, samples: &[Sample]) -> Drawn {
    let is_there = |system: Kind| samples.iter().any(|sample| sample.system == system);
    let rows = ROWS.into_iter().filter(|(system, ..)| is_there(*system));
    for (number, (_, name, color)) in (0..).zip(rows) {
        let at = (50 + number % 3 * LEGEND.0, 18 + number / 3 * LEGEND.1);
        let line = [at, (at.0 + 20, at.1)];
        area.draw(&PathElement::new(line, color.stroke_width(4)))?;
        area.draw(&Text::new(name, (at.0 + 28, at.1 - 7), FONT))?;
    }
    Ok(())
}

/// Draws a line for each system: the median over all rounds.
fn lines(area: &Area<'_>, samples: &[Sample], what: &str, value: fn(&Sample) -> f64) -> Drawn {
    let mut counts: Vec<u32> = samples.iter().map(|sample| sample.clients).collect();
    counts.sort_unstable();
    counts.dedup();
    let lines = ROWS.map(|(system, _, color)| {
        let own = samples.iter().filter(|sample| sample.system == system);
        let points = counts.iter().filter_map(|count| {
            let same = own.clone().filter(|sample| sample.clients == *count);
            Some((f64::from(*count), Spread::of(same.map(value))?.median))
        });
        let width = if system == Kind::Evermind { 4 } else { 2 };
        (points.collect::<Vec<_>>(), color, width)
    });
    let points = lines.iter().flat_map(|(points, ..)| points);
    let most = points.map(|point| point.1).fold(1.0, f64::max);
    let counts: Vec<f64> = counts.into_iter().map(f64::from).collect();
    let most_clients = counts.iter().copied().fold(2.0, f64::max);
    let clients = (1.0..most_clients).log_scale().with_key_points(counts);
    let mut chart = ChartBuilder::on(area)
        .caption(what, FONT)
        .margin(10)
        .margin_right(25)
        .x_label_area_size(45)
        .y_label_area_size(60)
        .build_cartesian_2d(clients, 0.0..most * 1.1)?;
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .label_style(FONT)
        .y_labels(6)
        .x_label_formatter(&|clients| whole(*clients))
        .y_label_formatter(&|value| whole(*value))
        .x_desc("concurrent clients")
        .draw()?;
    for (points, color, width) in lines {
        let dots = points.iter().map(|at| Circle::new(*at, 4, color.filled()));
        chart.draw_series(dots)?;
        chart.draw_series(LineSeries::new(points, color.stroke_width(width)))?;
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
            sample(Kind::Etcd, 1, 900.0),
        ];
        let svg = svg(&samples).expect("drawn");
        for text in ["Evermind", "etcd", "cycles per second", "p99"] {
            assert!(svg.contains(text), "{text}: {svg}");
        }
        assert!(!svg.contains("Redlock") && !svg.contains("NaN"), "{svg}");
    }
}
