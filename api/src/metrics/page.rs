//! Writes metrics in the text format of `OpenMetrics`, which Prometheus reads.

use std::fmt;

use evermind_raft::node::{BOUNDS_US, Distribution};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::table::{Kind, Metric};

#[derive(Debug)]
enum Value {
    Count(u64),
    Number(f64),
    Distribution(Distribution),
}

#[derive(Debug)]
struct Sample {
    metric: Metric,
    /// The label values, in the order of the metric's label names.
    labels: Vec<String>,
    value: Value,
}

/// The samples of one scrape. Samples of the same metric must be adjacent.
#[derive(Debug, Default)]
pub(crate) struct Page(Vec<Sample>);

impl Page {
    pub(crate) fn count(&mut self, metric: Metric, labels: &[&str], count: u64) {
        self.add(metric, labels, Value::Count(count));
    }

    pub(crate) fn number(&mut self, metric: Metric, labels: &[&str], number: f64) {
        self.add(metric, labels, Value::Number(number));
    }

    pub(crate) fn distribution(&mut self, metric: Metric, labels: &[&str], read: Distribution) {
        self.add(metric, labels, Value::Distribution(read));
    }

    fn add(&mut self, metric: Metric, labels: &[&str], value: Value) {
        assert_eq!(metric.labels.len(), labels.len(), "{}", metric.name);
        let labels = labels.iter().map(|&label| label.to_owned()).collect();
        self.0.push(Sample {
            metric,
            labels,
            value,
        });
    }

    pub(crate) fn text(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to a String cannot fail");
        text
    }
}

impl Collector for Page {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for samples in (self.0).chunk_by(|one, next| one.metric.name == next.metric.name) {
            let Metric {
                name,
                kind,
                labels,
                help,
            } = samples[0].metric;
            let kind = match kind {
                Kind::Counter => MetricType::Counter,
                Kind::Gauge => MetricType::Gauge,
                Kind::Histogram => MetricType::Histogram,
            };
            let mut metric = encoder.encode_descriptor(name, help, None, kind)?;
            for sample in samples {
                let values = sample.labels.iter().map(String::as_str);
                let labels: Vec<_> = labels.iter().copied().zip(values).collect();
                if labels.is_empty() {
                    write(&mut metric, sample)?;
                } else {
                    write(&mut metric.encode_family(&labels)?, sample)?;
                }
            }
        }
        Ok(())
    }
}

fn write(encoder: &mut MetricEncoder<'_>, sample: &Sample) -> fmt::Result {
    let is_counter = sample.metric.kind == Kind::Counter;
    match &sample.value {
        Value::Count(count) if is_counter => {
            encoder.encode_counter::<NoLabelSet, _, u64>(count, None)
        }
        Value::Number(number) if is_counter => {
            encoder.encode_counter::<NoLabelSet, _, u64>(number, None)
        }
        Value::Count(count) => encoder.encode_gauge(count),
        Value::Number(number) => encoder.encode_gauge(number),
        Value::Distribution(read) => {
            let bounds = BOUNDS_US.iter().map(|&us| seconds(us));
            let counts = read.counts.iter().copied();
            let buckets: Vec<_> = bounds.chain([f64::INFINITY]).zip(counts).collect();
            let count = read.counts.iter().sum();
            let sum = read.sum.as_secs_f64();
            encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
        }
    }
}

#[allow(
    clippy::cast_precision_loss,
    reason = "histogram bounds are far below 2^53 µs"
)]
fn seconds(us: u64) -> f64 {
    us as f64 / 1_000_000.0
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use evermind_raft::node::Histogram;

    use super::super::table;
    use super::*;

    #[test]
    fn a_page_has_the_text_format_of_prometheus() {
        let waits = Histogram::new();
        waits.observe(Duration::from_millis(3));
        waits.observe(Duration::from_hours(1));
        let mut page = Page::default();
        page.count(table::REQUESTS, &["acquire", "ok"], 7);
        page.count(table::REQUESTS, &["release", "ok"], 5);
        page.number(table::LIMIT_USAGE, &["locks"], 0.25);
        page.distribution(table::LOCK_WAIT, &[], waits.read());
        let text = page.text();
        for line in [
            "# TYPE evermind_http_requests counter",
            "evermind_http_requests_total{operation=\"acquire\",outcome=\"ok\"} 7",
            "evermind_http_requests_total{operation=\"release\",outcome=\"ok\"} 5",
            "evermind_limit_usage_ratio{limit=\"locks\"} 0.25",
            "evermind_lock_wait_seconds_sum 3600.003",
            "evermind_lock_wait_seconds_bucket{le=\"0.0025\"} 0",
            "evermind_lock_wait_seconds_bucket{le=\"0.005\"} 1",
            "evermind_lock_wait_seconds_bucket{le=\"600.0\"} 1",
            "evermind_lock_wait_seconds_bucket{le=\"+Inf\"} 2",
            "evermind_lock_wait_seconds_count 2",
            "# EOF",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert_eq!(text.matches("# TYPE evermind_http_requests").count(), 1);
    }
}
