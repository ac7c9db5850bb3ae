//! Checks the files that are generated from the metrics table, and the alerts that use it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::table::{ALL, Kind, Metric};

/// Everything after this line in docs/reference/metrics.md is generated.
const MARK: &str = "<!-- Made from api/src/metrics/table.rs by UPDATE_GOLDEN=1 cargo test -p evermind-api metrics -->\n";

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

fn check(name: &str, right: &str) {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path(name), right).unwrap();
    }
    assert!(
        read(name) == right,
        "{name} does not match the table: run UPDATE_GOLDEN=1 cargo test -p evermind-api metrics"
    );
}

/// The name in Prometheus.
fn shown(metric: &Metric) -> String {
    match metric.kind {
        Kind::Counter => format!("{}_total", metric.name),
        Kind::Gauge | Kind::Histogram => metric.name.to_owned(),
    }
}

#[test]
fn every_metric_is_documented() {
    let before = read("docs/reference/metrics.md");
    let (intro, _) = before.split_once(MARK).unwrap();
    let mut text =
        format!("{intro}{MARK}\n| metric | kind | labels | meaning |\n| --- | --- | --- | --- |\n");
    for metric in ALL {
        let kind = format!("{:?}", metric.kind).to_lowercase();
        let labels = metric.labels.iter().map(|label| format!("`{label}`"));
        let labels = labels.collect::<Vec<_>>().join(", ");
        let (name, help) = (shown(metric), metric.help);
        writeln!(text, "| `{name}` | {kind} | {labels} | {help} |").unwrap();
    }
    check("docs/reference/metrics.md", &text);
}

/// The query of a panel, and the unit of its values.
fn query(metric: &Metric) -> (String, &'static str) {
    let name = shown(metric);
    let by = [&["instance"], metric.labels].concat().join(", ");
    let unit = if name.contains("_bytes") {
        "bytes"
    } else if name.ends_with("_timestamp_seconds") {
        return (format!("{name} * 1000"), "dateTimeFromNow");
    } else if name.contains("_seconds") && metric.kind != Kind::Counter {
        "s"
    } else if name.ends_with("_ratio") {
        "percentunit"
    } else {
        "short"
    };
    match metric.kind {
        Kind::Gauge => (name, unit),
        Kind::Counter => (
            format!("sum by ({by}) (rate({name}[$__rate_interval]))"),
            unit,
        ),
        Kind::Histogram => {
            let buckets = format!("rate({name}_bucket[$__rate_interval])");
            let by = [metric.labels, &["le"]].concat().join(", ");
            let sum = format!("sum by ({by}) ({buckets})");
            (format!("histogram_quantile(0.99, {sum})"), unit)
        }
    }
}

#[test]
fn the_dashboard_has_a_panel_for_every_metric() {
    let panel = |(number, metric): (usize, &Metric)| {
        let (query, unit) = query(metric);
        let labels = [&["instance"], metric.labels].concat();
        let labels: Vec<_> = labels
            .iter()
            .map(|label| format!("{{{{{label}}}}}"))
            .collect();
        let title = match metric.kind {
            Kind::Counter => format!("{} / s", metric.name),
            Kind::Gauge => metric.name.to_owned(),
            Kind::Histogram => format!("{}, 99th percentile", metric.name),
        };
        json!({
            "id": number + 1,
            "type": "timeseries",
            "title": title.replace("evermind_", "").replace('_', " "),
            "description": metric.help,
            "datasource": { "type": "prometheus", "uid": "${datasource}" },
            "gridPos": { "h": 7, "w": 8, "x": number % 3 * 8, "y": number / 3 * 7 },
            "fieldConfig": { "defaults": { "unit": unit, "min": 0 }, "overrides": [] },
            "targets": [{ "refId": "A", "expr": query, "legendFormat": labels.join(" ") }],
        })
    };
    let panels: Vec<Value> = ALL.iter().enumerate().map(panel).collect();
    let datasource = json!({ "name": "datasource", "type": "datasource", "query": "prometheus" });
    let dashboard = json!({
        "title": "Evermind", "uid": "evermind", "schemaVersion": 39, "refresh": "30s",
        "time": { "from": "now-3h", "to": "now" },
        "templating": { "list": [datasource] }, "panels": panels,
    });
    let text = serde_json::to_string_pretty(&dashboard).unwrap() + "\n";
    check("deploy/observe/dashboard.json", &text);
}

#[test]
fn alerts_use_existing_metrics_and_have_a_runbook() {
    let alerts = read("deploy/observe/alerts.yaml");
    let names = ALL.iter().flat_map(|metric| {
        let name = shown(metric);
        let suffixes: &[_] = if metric.kind == Kind::Histogram {
            &["", "_bucket", "_sum", "_count"]
        } else {
            &[""]
        };
        suffixes.iter().map(move |suffix| format!("{name}{suffix}"))
    });
    let names: BTreeSet<_> = names.collect();
    let is_word = |char: char| char.is_ascii_alphanumeric() || char == '_';
    let words = alerts.split(|char| !is_word(char));
    let used: BTreeSet<_> = words.filter(|word| word.starts_with("evermind_")).collect();
    assert!(used.len() > 10, "{used:?}");
    for name in used {
        assert!(names.contains(name), "{name} does not exist");
    }
    let runbook = read("docs/operate/alerts.md");
    for line in alerts.lines() {
        if let Some((_, alert)) = line.split_once("- alert: ") {
            let title = format!("\n## {alert}\n");
            assert!(
                runbook.contains(&title),
                "docs/operate/alerts.md lacks {alert}"
            );
        }
    }
}
